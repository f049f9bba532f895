//! Table and JSON output for stack revisions.

use anneal_client::v1;
use serde::Serialize;

use super::plan_json::RecordedPlan;
use super::{plan, text};

/// Number of digits that identify a commit in a table.
const COMMIT_DIGITS: usize = 10;

/// Column headers of the revision table.
pub const REVISION_COLUMNS: &[&str] = &[
    "revision", "time", "author", "change", "status", "commit", "message",
];

/// Formats a revision as a table row.
pub fn row(revision: &v1::Revision) -> Vec<String> {
    let change = match revision.change.as_str() {
        "rollback" => format!("rollback to revision {}", revision.rollback_to),
        other => other.to_owned(),
    };
    let status = match (revision.current, revision.settled) {
        (true, true) => "current, settled",
        (true, false) => "current",
        (false, true) => "last settled",
        (false, false) if revision.is_unfinished => "unfinished",
        (false, false) => "",
    };
    let note = revision.note.clone().unwrap_or_default();
    vec![
        revision.revision.to_string(),
        text::time(revision.time_ms),
        revision.by.clone(),
        change,
        status.to_owned(),
        text::cell(&String::from_iter(note.commit.chars().take(COMMIT_DIGITS))),
        text::cell(note.message.lines().next().unwrap_or_default()),
    ]
}

/// Formats a revision with its note and its plan.
pub fn render(revision: &v1::Revision) -> String {
    let (number, time) = (revision.revision, text::time(revision.time_ms));
    let mut out = format!("Revision {number}, {time}");
    if !revision.by.is_empty() {
        let author = format!(", by {}", text::one_line(&revision.by));
        out += &without_doubled_by(&author);
    }
    out.push('\n');
    let note = revision.note.clone().unwrap_or_default();
    if !note.commit.is_empty() {
        out += &format!("  commit: {}\n", commit(&note.commit, &note.branch));
    }
    for line in note.message.lines() {
        out += &format!("  | {}\n", text::one_line(line));
    }
    if revision.is_unfinished {
        out += "  This revision has not finished, so the changes below may not have been made.\n";
    }
    let absent =
        || "  This revision was submitted without a plan, or by an earlier release.\n".into();
    out + &revision.plan.as_ref().map_or_else(absent, render_plan)
}

/// Corrects ", by AUTHOR" for an applied review, whose author is stored as "planned by …".
pub(crate) fn without_doubled_by(text: &str) -> String {
    text.replacen(", by planned by ", ", planned by ", 1)
}

/// Formats a commit with its branch.
pub(crate) fn commit(commit: &str, branch: &str) -> String {
    match branch {
        "" => text::one_line(commit),
        _ => text::one_line(&format!("{commit} ({branch})")),
    }
}

/// Formats the plan that a revision or a closed review keeps.
pub(crate) fn render_plan(plan: &v1::RecordedPlan) -> String {
    let mut out = String::new();
    for shown in addressed(plan) {
        out += &format!("{}\n{}", plan::heading(&shown), plan::details(&shown));
    }
    if plan.omitted > 0 {
        out += &format!(
            "  and {} more, which exceed the size of a stored plan\n",
            plan.omitted
        );
    } else if plan.resources.is_empty() {
        out += "  The plan changed no resource.\n";
    }
    out
}

/// Returns the resources of `plan`, with Terraform's addresses as their names.
pub(crate) fn addressed(plan: &v1::RecordedPlan) -> Vec<v1::PreviewResource> {
    Vec::from_iter(plan.resources.iter().map(|resource| v1::PreviewResource {
        name: crate::address::with_addresses(&resource.name).into_owned(),
        ..resource.clone()
    }))
}

/// JSON representation of a revision.
#[derive(Debug, Serialize)]
pub struct Revision {
    revision: u64,
    time: String,
    by: Option<String>,
    change: String,
    rollback_to: Option<u64>,
    current: bool,
    settled: bool,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    unfinished: bool,
    #[serde(skip_serializing_if = "String::is_empty")]
    message: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    commit: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    branch: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    plan: Option<RecordedPlan>,
}

impl From<v1::Revision> for Revision {
    fn from(revision: v1::Revision) -> Self {
        let is_rollback = revision.change == "rollback";
        let note = revision.note.unwrap_or_default();
        Self {
            unfinished: revision.is_unfinished,
            message: note.message,
            commit: note.commit,
            branch: note.branch,
            plan: revision.plan.map(Into::into),
            revision: revision.revision,
            time: text::time(revision.time_ms),
            by: Some(revision.by).filter(|by| !by.is_empty()),
            change: revision.change,
            rollback_to: is_rollback.then_some(revision.rollback_to),
            current: revision.current,
            settled: revision.settled,
        }
    }
}
