//! Renders the stacks that read the outputs which a plan changes, and their downstream plans.

#[cfg(test)]
mod tests;

use anneal_client::{StackName, v1};

use super::address::with_addresses;
use super::columns::paragraph;
use super::{history, plan, text};

pub(crate) const TITLE: &str = "Stacks that read the changed outputs";

/// Maximum number of warnings for each reader. The JSON form and the reader's own plan have all.
const MAX_WARNINGS: usize = 3;
/// Maximum length of such a warning, in characters.
const WARNING_CHARACTERS: usize = 300;

/// Formats the section that follows the plan of `stack`, starting with an empty line. Returns an
/// empty string if there are no readers, and the user did not ask for them.
pub fn render(stack: &StackName, summary: &v1::PreviewSummary) -> String {
    if summary.readers.is_empty() && summary.hidden_readers == 0 {
        let none = "\nDownstream: no other stack reads an output that this plan changes.\n";
        return if summary.is_downstream { none } else { "" }.to_owned();
    }
    let mut out = format!("\n{TITLE}:\n");
    if !summary.is_downstream {
        out.extend(names(stack, summary).iter().map(|line| paragraph(line, 2)));
        return out + &hint(summary);
    }
    for reader in &summary.readers {
        out += &format!("\n{}", section(stack, reader));
    }
    out + "\n" + &paragraph(&total(summary), 0) + &commands(stack, summary)
}

/// Formats a line for each reader, and for each object that a downstream plan may destroy.
pub(crate) fn overview(stack: &StackName, summary: &v1::PreviewSummary) -> String {
    if !summary.is_downstream {
        let lines = names(stack, summary).into_iter();
        return String::from_iter(lines.map(|line| line + "\n")) + &hint(summary);
    }
    // The total comes first, because a long overview is cut.
    let mut out = total(summary) + "\n";
    for reader in &summary.readers {
        out += &format!("{}: {}\n", name(stack, reader), verdict(reader));
        let resources = reader.plan.iter().flat_map(|plan| &plan.resources);
        out.extend((resources.filter_map(destruction)).map(|line| format!("  {line}")));
        let deferred = reader.deferred.iter().map(|block| text::one_line(block));
        out.extend(deferred.map(|block| format!("  {block} (its objects may be deleted)\n")));
        let unrelated = reader.unrelated.iter().flat_map(|plan| &plan.resources);
        let unrelated = unrelated.filter_map(destruction);
        out.extend(unrelated.map(|line| format!("  unrelated: {line}")));
    }
    out
}

/// Returns a line for `resource` if the plan may destroy one of its objects.
pub(crate) fn destruction(resource: &v1::PreviewResource) -> Option<String> {
    let effect = match resource.action.as_str() {
        _ if resource.nests => return None,
        "delete" => "deleted",
        _ if resource.may_be_replaced => "may be replaced",
        "replace" => "replaced",
        _ if resource.may_be_deleted => "may be deleted",
        _ if resource.delete_replaced > 0 => "its replaced object is deleted",
        _ => return None,
    };
    let name = text::one_line(&with_addresses(&resource.name));
    Some(format!("{name} ({effect})\n"))
}

/// Returns the name of a stack, with its `namespace` unless that is `home`.
pub(crate) fn relative_name(home: &str, namespace: &str, name: &str) -> String {
    if namespace == home {
        text::one_line(name)
    } else {
        text::one_line(&format!("{namespace}/{name}"))
    }
}

fn name(stack: &StackName, reader: &v1::Reader) -> String {
    relative_name(&stack.namespace, &reader.namespace, &reader.name)
}

fn names(stack: &StackName, summary: &v1::PreviewSummary) -> Vec<String> {
    let line = |reader| format!("{} {}", name(stack, reader), reads(stack, reader));
    let hidden = text::pluralize(summary.hidden_readers, "stack") + " that you may not view";
    let hidden = (summary.hidden_readers > 0).then_some(hidden);
    summary.readers.iter().map(line).chain(hidden).collect()
}

fn hint(summary: &v1::PreviewSummary) -> String {
    if summary.readers.is_empty() {
        return String::new();
    }
    "To see what would change there, run `anneal plan` with --downstream.\n".to_owned()
}

/// Says which changed outputs `reader` reads. Names their stack unless it is the planned `stack`.
fn reads(stack: &StackName, reader: &v1::Reader) -> String {
    let describe = |source: &v1::ChangedSource| {
        let name = relative_name(&stack.namespace, &source.namespace, &source.name);
        let owner = if name == stack.name {
            String::new()
        } else {
            format!(" of {name}")
        };
        let outputs = Vec::from_iter(source.outputs.iter().map(String::as_str));
        match (source.change.as_str(), outputs.len()) {
            ("changed", 0) => format!("all outputs{owner}, including new ones"),
            ("changed", 1) => format!("the output {}{owner}", plan::name_list(&outputs)),
            ("changed", _) => format!("the outputs {}{owner}", plan::name_list(&outputs)),
            (change, _) => format!("stack {name}, which is {}", text::one_line(change)),
        }
    };
    let sources = Vec::from_iter(reader.sources.iter().map(describe));
    format!("reads {}", sources.join(" and "))
}

fn has_actions(plan: &&v1::RecordedPlan) -> bool {
    !plan.resources.is_empty() || plan.omitted > 0
}

/// Returns whether the reader's plan is its whole story. An unknown status counts as a failure.
fn is_planned(reader: &v1::Reader) -> bool {
    matches!(reader.status.as_str(), "changed" | "unchanged")
}

fn verdict(reader: &v1::Reader) -> String {
    let counts = reader.plan.as_ref().filter(has_actions);
    let counts = counts.map(|plan| text::one_line(&plan.changes));
    match (reader.status.as_str(), counts) {
        ("unchanged", _) => "no resource changes".to_owned(),
        ("changed", Some(counts)) if reader.deferred.is_empty() => counts,
        ("changed", Some(counts)) => format!("{counts}, and more that is not known yet"),
        ("changed", None) => "its changes are not known yet".to_owned(),
        ("cycle", Some(counts)) => format!("INCOMPLETE because of a cycle; so far {counts}"),
        ("cycle", None) => "INCOMPLETE because of a cycle".to_owned(),
        _ => "COULD NOT BE PLANNED".to_owned(),
    }
}

fn section(stack: &StackName, reader: &v1::Reader) -> String {
    let mut out = paragraph(&format!("{}: {}", name(stack, reader), verdict(reader)), 0);
    if !reader.sources.is_empty() {
        out += &paragraph(&reads(stack, reader), 2);
    }
    if !reader.problem.is_empty() {
        let problem = text::one_line(&with_addresses(&reader.problem));
        out += &paragraph(&format!("problem: {problem}"), 2);
    }
    if let Some(plan) = reader.plan.as_ref().filter(has_actions) {
        out += &history::render_plan(plan);
        out += &indent(&plan::destruction_warnings(&history::addressed(plan)));
    }
    if !reader.deferred.is_empty() {
        let blocks = Vec::from_iter(reader.deferred.iter().map(String::as_str));
        let blocks = plan::name_list(&blocks);
        out += &paragraph(
            &format!("Planned only once the outputs are known: {blocks}"),
            2,
        );
        out += "  Their existing objects may then be replaced or DESTROYED.\n";
    }
    if let Some(plan) = reader.unrelated.as_ref().filter(has_actions) {
        let counts = text::one_line(&plan.changes);
        out += &paragraph(
            &format!("Unrelated to this plan, it also needs {counts}:"),
            2,
        );
        out += &indent(&history::render_plan(plan));
        out += &indent(&indent(&plan::destruction_warnings(&history::addressed(
            plan,
        ))));
    }
    out + &warnings(reader)
}

fn indent(lines: &str) -> String {
    lines.lines().map(|line| format!("  {line}\n")).collect()
}

/// Formats the first of the reader's problems, with the errors first.
fn warnings(reader: &v1::Reader) -> String {
    let mut problems = Vec::from_iter(&reader.warnings);
    problems.sort_by_key(|problem| problem.severity != "error");
    // `reader.problem` already has the first error.
    if (problems.first())
        .is_some_and(|it| it.severity == "error" && reader.problem.contains(&it.message))
    {
        problems.remove(0);
    }
    let mut out = String::new();
    for problem in problems.iter().take(MAX_WARNINGS) {
        let place = match (problem.source.as_str(), problem.line) {
            ("", _) | (_, 0) => String::new(),
            (file, line) => format!("{file}:{line}: "),
        };
        let line = format!(
            "{}: {place}{}",
            problem.severity,
            super::problems::headline(problem)
        );
        out += &paragraph(&text::truncated(&line, WARNING_CHARACTERS), 2);
    }
    if problems.len() > MAX_WARNINGS {
        let more = problems.len() - MAX_WARNINGS;
        out += &format!("  and {more} more, which -o json lists\n");
    }
    out
}

fn total(summary: &v1::PreviewSummary) -> String {
    let count = |status: &str| {
        summary
            .readers
            .iter()
            .filter(|it| it.status == status)
            .count()
    };
    let (changed, unchanged, cycles) = (count("changed"), count("unchanged"), count("cycle"));
    let failed = summary.readers.len() - changed - unchanged - cycles;
    let parts = [
        (unchanged as u64, "without changes"),
        (cycles as u64, "in a cycle"),
        (failed as u64, "not planned"),
        (summary.hidden_readers, "that you may not view"),
    ];
    let parts = parts.iter().filter(|(count, _)| *count > 0);
    let parts = String::from_iter(parts.map(|(count, label)| format!(", {count} {label}")));
    let changed = text::pluralize(changed as u64, "stack");
    format!("Downstream: {changed} to change{parts}.")
}

/// Formats the commands that bring the planned readers up to date, in the order of the readers.
fn commands(stack: &StackName, summary: &v1::PreviewSummary) -> String {
    let command = |reader: &v1::Reader| {
        if reader.needs_checkout {
            return format!(
                "  anneal apply  # in a checkout of {}\n",
                name(stack, reader)
            );
        }
        let mut arguments = reader.name.clone();
        if reader.namespace != "default" || stack.namespace != "default" {
            arguments += &format!(" --namespace {}", reader.namespace);
        }
        format!(
            "  anneal apply --stored --stack {}\n",
            text::one_line(&arguments)
        )
    };
    let planned = summary.readers.iter().filter(|it| is_planned(it));
    match String::from_iter(planned.map(command)) {
        none if none.is_empty() => none,
        commands => format!("After applying this plan, bring them up to date with:\n{commands}"),
    }
}
