//! Table and JSON output for alarms, running plans and audit log entries.

use std::time::Duration;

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

/// Column headers of the table of running and queued plans.
pub const PLAN_COLUMNS: &[&str] = &[
    "id", "stack", "for", "state", "age", "member", "by", "doing",
];

/// Formats a running or queued plan as a table row.
pub fn plan_row(plan: &v1::ActivePlan) -> Vec<String> {
    let progress = plan.progress.clone().unwrap_or_default();
    let doing = match (progress.running.first(), progress.running_count) {
        (None, _) => "computing".to_owned(),
        (Some(first), ..=1) => first.clone(),
        (Some(first), count) => format!("{first}, and {} more", count - 1),
    };
    vec![
        plan.id.clone(),
        qualified(&plan.namespace, &plan.stack),
        plan.purpose.clone(),
        plan.state.clone(),
        text::span(Duration::from_secs(plan.age_ms / 1000)),
        plan.member.to_string(),
        plan.by.clone(),
        doing,
    ]
}

fn qualified(namespace: &str, stack: &str) -> String {
    match namespace {
        "" | "default" => stack.to_owned(),
        namespace => format!("{namespace}/{stack}"),
    }
}

/// JSON representation of a running or queued plan.
#[derive(Debug, Serialize)]
pub struct ActivePlan {
    id: String,
    namespace: String,
    stack: Option<String>,
    purpose: String,
    state: String,
    age_ms: u64,
    member: u64,
    by: String,
    waiting_for: Vec<String>,
}

impl From<v1::ActivePlan> for ActivePlan {
    fn from(plan: v1::ActivePlan) -> Self {
        Self {
            id: plan.id,
            namespace: plan.namespace,
            stack: non_empty(&plan.stack),
            purpose: plan.purpose,
            state: plan.state,
            age_ms: plan.age_ms,
            member: plan.member,
            by: plan.by,
            waiting_for: plan.progress.unwrap_or_default().running,
        }
    }
}

/// Column headers of the audit log table.
pub const AUDIT_COLUMNS: &[&str] = &["time", "author", "action", "stack", "details"];

/// Formats an audit log entry as a table row.
pub fn audit_row(entry: &v1::AuditEntry) -> Vec<String> {
    vec![
        text::time(entry.time_ms),
        entry.by.clone(),
        entry.action.clone(),
        qualified(&entry.namespace, &entry.stack),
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
