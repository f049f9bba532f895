//! Table and JSON output for alarms and audit log entries.

use anneal_client::v1;
use serde::Serialize;

use super::text;

/// Formats an alarm with its full text.
pub fn alarm(alarm: &v1::Alarm) -> String {
    format!(
        "{}, raised by member {} at {}\n    {}\n",
        text::printable(&alarm.name),
        alarm.member,
        text::time(alarm.since_ms),
        text::indented(&text::printable(&alarm.text), 4)
    )
}

/// Describes the unreachable members, whose alarms are unknown. Returns `None` if all members are
/// reachable.
pub fn describe_unreachable(status: &v1::ClusterStatus) -> Option<String> {
    let ids = status.releases.iter().filter(|member| !member.reachable);
    let ids: Vec<String> = ids.map(|member| member.id.to_string()).collect();
    match ids.as_slice() {
        [] => None,
        [id] => Some(format!("member {id} is unreachable")),
        several => Some(format!("members {} are unreachable", several.join(", "))),
    }
}

/// Column headers of the audit log table.
pub const AUDIT_COLUMNS: &[&str] = &["time", "author", "action", "stack", "details"];

/// Formats an audit log entry as a table row.
pub fn audit_row(entry: &v1::AuditEntry) -> Vec<String> {
    let stack = match entry.namespace.as_str() {
        "" | "default" => entry.stack.clone(),
        namespace => format!("{namespace}/{}", entry.stack),
    };
    vec![
        text::time(entry.time_ms),
        entry.by.clone(),
        entry.action.clone(),
        stack,
        entry.about.clone(),
    ]
}

/// JSON representation of an alarm.
#[derive(Debug, Serialize)]
pub struct Alarm {
    member: u64,
    name: String,
    since: String,
    text: String,
}

impl From<v1::Alarm> for Alarm {
    fn from(alarm: v1::Alarm) -> Self {
        Self {
            member: alarm.member,
            name: alarm.name,
            since: text::time(alarm.since_ms),
            text: alarm.text,
        }
    }
}

/// JSON representation of an audit log entry.
#[derive(Debug, Serialize)]
pub struct AuditRecord {
    time: String,
    by: String,
    action: String,
    namespace: Option<String>,
    stack: Option<String>,
    about: Option<String>,
    index: u64,
}

impl From<v1::AuditEntry> for AuditRecord {
    fn from(entry: v1::AuditEntry) -> Self {
        Self {
            time: text::time(entry.time_ms),
            by: entry.by,
            action: entry.action,
            namespace: non_empty(&entry.namespace),
            stack: non_empty(&entry.stack),
            about: non_empty(&entry.about),
            index: entry.index,
        }
    }
}

fn non_empty(text: &str) -> Option<String> {
    (!text.is_empty()).then(|| text.to_owned())
}
