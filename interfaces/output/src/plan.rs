//! Renders a plan as text: the action and values of each resource, the stateful objects that would
//! be destroyed, and a summary line.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use anneal_client::{StackName, v1};

use super::columns::paragraph;
use super::{difference, text};

/// Indentation of the lines below a resource's heading.
const DETAIL_MARGIN: usize = 6;
/// Maximum number of names in a warning or note. The plan itself lists every resource.
const MAX_LISTED_NAMES: usize = 20;

/// The effect of a plan on a resource. An effect is either definite, such as `Replace`, or only
/// possible, such as `MayReplace`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Effect {
    Import,
    NotImportable,
    Create,
    Update,
    Replace,
    Delete,
    Reuse,
    MayReplace,
    MayDelete,
    Unchanged,
    /// An action that this client does not recognize, sent by a server that runs a newer release.
    Other,
}

impl Effect {
    fn of(resource: &v1::PreviewResource) -> Self {
        match resource.action.as_str() {
            "delete" => Self::Delete,
            "create" => Self::Create,
            _ if resource.may_be_replaced => Self::MayReplace,
            "replace" => Self::Replace,
            _ if resource.may_be_deleted => Self::MayDelete,
            "update" => Self::Update,
            "take_back" => Self::Reuse,
            "import" => Self::Import,
            "refuse" => Self::NotImportable,
            "unchanged" => Self::Unchanged,
            _ => Self::Other,
        }
    }

    fn sign(self) -> char {
        match self {
            Self::Import => '=',
            Self::NotImportable => '!',
            Self::Create => '+',
            Self::Update => '~',
            Self::Replace => '±',
            Self::Delete => '-',
            Self::Reuse => '<',
            Self::MayReplace | Self::MayDelete => '?',
            Self::Unchanged | Self::Other => ' ',
        }
    }
}

/// Formats a whole plan. Resources that need no attention are counted but not listed. `name_origin`
/// describes the file or directory from which the stack name was derived, and is `None` if the
/// operator typed the name.
pub fn render(
    stack: &StackName,
    name_origin: Option<&str>,
    summary: &v1::PreviewSummary,
    resources: &[v1::PreviewResource],
) -> String {
    let listed = resources.iter().filter(|it| needs_attention(it));
    let listed: String = listed.map(|it| heading(it) + "\n" + &details(it)).collect();
    let mut sections = Vec::new();
    if !listed.is_empty() {
        let base = match summary.base_revision {
            0 => "new".to_owned(),
            revision => format!("at revision {revision}"),
        };
        let origin = name_origin.map(|it| format!(", named after {}", text::one_line(it)));
        let origin = origin.unwrap_or_default();
        sections.extend([format!("Changes to {stack} ({base}{origin}):\n"), listed]);
    }
    sections.push(notes(summary, resources));
    sections.push(destruction_warnings(resources));
    sections.push(paragraph(&conclusion(summary, resources), 0));
    sections.retain(|section| !section.is_empty());
    sections.join("\n")
}

fn needs_attention(resource: &v1::PreviewResource) -> bool {
    Effect::of(resource) != Effect::Unchanged
        || resource.drifted
        || resource.delete_replaced > 0
        || !resource.because.is_empty()
}

/// Formats the line that names a resource and its action.
pub fn heading(resource: &v1::PreviewResource) -> String {
    let effect = Effect::of(resource);
    let action = match effect {
        Effect::MayReplace => "may be replaced".to_owned(),
        Effect::MayDelete => "may be deleted".to_owned(),
        _ => text::display_name(&resource.action),
    };
    let name = text::one_line(&resource.name);
    let kind = text::one_line(&resource.r#type);
    let drift = if resource.drifted { ", drifted" } else { "" };
    let line = format!("  {} {action:<7}  {name}", effect.sign());
    if kind.is_empty() {
        return line;
    }
    format!("{line}  ({kind}{drift})")
}

/// Formats the reasons for a resource's action and the property values, as indented lines.
pub fn details(resource: &v1::PreviewResource) -> String {
    let remarks = remarks(resource).into_iter();
    let mut details: String = remarks
        .map(|remark| paragraph(&format!("# {remark}"), DETAIL_MARGIN))
        .collect();
    let format_change = match Effect::of(resource) {
        Effect::Create => difference::of_new_value,
        // The plan of an import by id does not contain the object's current values.
        Effect::Import
            if resource
                .changes
                .iter()
                .all(|change| change.before.is_empty()) =>
        {
            difference::of_new_value
        }
        _ => difference::of_change,
    };
    for line in resource.changes.iter().flat_map(format_change) {
        details.push_str(&format!("{:DETAIL_MARGIN$}{line}\n", ""));
    }
    details
}

fn remarks(resource: &v1::PreviewResource) -> Vec<String> {
    let effect = Effect::of(resource);
    let mut remarks = Vec::new();
    if !resource.because.is_empty() {
        // Do not truncate: providers often put the most important detail last.
        remarks.push(text::one_line(&resource.because));
    } else if resource.depends_on_unknown && resource.changes.is_empty() {
        remarks.push("depends on a value known after apply".to_owned());
    }
    if resource.may_be_deleted && effect != Effect::MayDelete {
        remarks.push("may be deleted if its group shrinks".to_owned());
    }
    if resource.delete_replaced > 0 {
        let instances = text::pluralize(resource.delete_replaced, "replaced instance");
        remarks.push(format!("{instances} will be deleted"));
    }
    let has_values = |name: &str| resource.changes.iter().any(|it| it.property == name);
    let properties = resource.properties.iter().map(String::as_str);
    let without_values: Vec<&str> = properties.filter(|name| !has_values(name)).collect();
    if !without_values.is_empty() {
        remarks.push(format!("properties: {}", without_values.join(", ")));
    }
    remarks
}

/// Formats the notes below a plan: the changed options, the groups whose members are known only
/// after apply, the number of drifted resources, and when the unchanged objects were last read.
fn notes(summary: &v1::PreviewSummary, resources: &[v1::PreviewResource]) -> String {
    let options = summary.changed_options.iter();
    let mut notes =
        Vec::from_iter(options.map(|change| format!("Stack option {}", text::one_line(change))));
    if !summary.unknown_groups.is_empty() {
        let groups: Vec<&str> = summary.unknown_groups.iter().map(String::as_str).collect();
        let groups = name_list(&groups);
        notes.push(format!(
            "The resources in {groups} will be known only after apply."
        ));
    }
    if summary.drifted > 0 {
        let verb = if summary.drifted == 1 { "has" } else { "have" };
        let drifted = text::pluralize(summary.drifted, "resource");
        notes.push(format!("{drifted} {verb} drifted from the template."));
    }
    if !summary.refreshed && resources.iter().any(|it| it.action == "unchanged") {
        let age = match summary.observed_ms {
            0 => "Unchanged objects were not read for this plan.".to_owned(),
            at => format!(
                "Unchanged objects were last read {} ago.",
                text::span(elapsed_since(at))
            ),
        };
        notes.push(age);
        notes.push("To check for drift now, use `anneal plan --refresh`.".to_owned());
    }
    notes.iter().map(|note| paragraph(note, 0)).collect()
}

fn elapsed_since(time_ms: u64) -> Duration {
    let now = SystemTime::now().duration_since(UNIX_EPOCH);
    now.unwrap_or_default()
        .saturating_sub(Duration::from_millis(time_ms))
}

pub(super) fn destruction_warnings(resources: &[v1::PreviewResource]) -> String {
    let (mut certain, mut possible) = (Vec::new(), Vec::new());
    for resource in resources.iter().filter(|it| it.stateful) {
        match Effect::of(resource) {
            Effect::Replace | Effect::Delete => certain.push(resource.name.as_str()),
            Effect::MayReplace | Effect::MayDelete => possible.push(resource.name.as_str()),
            _ => {}
        }
    }
    destruction_warning("will", &certain) + &destruction_warning("may", &possible)
}

/// Formats the warning about destroying the stateful objects, such as volumes, of the resources
/// `names`. `modal_verb` is "will" or "may". Returns an empty string if `names` is empty.
pub(super) fn destruction_warning(modal_verb: &str, names: &[&str]) -> String {
    if names.is_empty() {
        return String::new();
    }
    let objects = text::pluralize(names.len() as u64, "stateful object");
    let listed = paragraph(&name_list(names), 2);
    format!("WARNING: {objects} {modal_verb} be DESTROYED:\n{listed}")
}

pub(super) fn name_list(names: &[&str]) -> String {
    let shown = &names[..names.len().min(MAX_LISTED_NAMES)];
    let listed = text::one_line(&shown.join(", "));
    match names.len() - shown.len() {
        0 => listed,
        more => format!("{listed} and {more} more"),
    }
}

fn conclusion(summary: &v1::PreviewSummary, resources: &[v1::PreviewResource]) -> String {
    let acts =
        |it: &v1::PreviewResource| Effect::of(it) != Effect::Unchanged || it.delete_replaced > 0;
    if resources.iter().any(acts) || !summary.unknown_groups.is_empty() {
        return summary_line(resources);
    }
    match (summary.has_changes, summary.drifted) {
        (true, _) => {
            "Plan: only the stack's template, inputs or options change; no objects will be \
             modified."
                .to_owned()
        }
        (false, 0) if !summary.refreshed && !resources.is_empty() => {
            "No changes, based on the last known state of the objects.".to_owned()
        }
        (false, 0) => "No changes. The stack matches the template.".to_owned(),
        (false, _) => "No changes. The drift is reported, but not repaired.".to_owned(),
    }
}

/// Formats the last line of a plan, which has its totals.
fn summary_line(resources: &[v1::PreviewResource]) -> String {
    format!("Plan: {}.", anneal_plan_summary::totals(resources))
}
