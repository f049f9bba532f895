//! Table and JSON output for stack revisions.

use anneal_client::v1;
use serde::Serialize;

use super::text;

/// Column headers of the revision table.
pub const REVISION_COLUMNS: &[&str] = &["revision", "time", "author", "change", "status"];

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
        (false, false) => "",
    };
    vec![
        revision.revision.to_string(),
        text::time(revision.time_ms),
        revision.by.clone(),
        change,
        status.to_owned(),
    ]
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
}

impl From<v1::Revision> for Revision {
    fn from(revision: v1::Revision) -> Self {
        let is_rollback = revision.change == "rollback";
        Self {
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
