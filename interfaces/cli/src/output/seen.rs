//! What members have noticed, and what people have asked for.

use anneal_client::v1;
use serde::Serialize;

use super::text;

/// All that there is to say of an alarm, for people.
pub(crate) fn alarm(alarm: &v1::Alarm) -> String {
    format!(
        "{}, raised by member {} at {}\n    {}\n",
        text::printable(&alarm.name),
        alarm.member,
        text::time(alarm.since_ms),
        text::indented(&text::printable(&alarm.text), 4)
    )
}

/// Which members don't answer, so that nobody knows what they have noticed.
pub(crate) fn silent(status: &v1::ClusterStatus) -> Option<String> {
    let silent = status.releases.iter().filter(|member| !member.reachable);
    let silent: Vec<String> = silent.map(|member| member.id.to_string()).collect();
    match silent.as_slice() {
        [] => None,
        [one] => Some(format!("member {one} does not answer")),
        more => Some(format!("members {} do not answer", more.join(", "))),
    }
}

/// The columns of a listing of what people asked for.
pub(crate) const ASKED: &[&str] = &["time", "by", "action", "stack", "about"];

/// One row of it.
pub(crate) fn asked_row(entry: &v1::AuditEntry) -> Vec<String> {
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

/// Something to see to.
#[derive(Debug, Serialize)]
pub(crate) struct Alarm {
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

/// What somebody asked for.
#[derive(Debug, Serialize)]
pub(crate) struct Asked {
    time: String,
    by: String,
    action: String,
    namespace: Option<String>,
    stack: Option<String>,
    about: Option<String>,
    index: u64,
}

impl From<v1::AuditEntry> for Asked {
    fn from(entry: v1::AuditEntry) -> Self {
        Self {
            time: text::time(entry.time_ms),
            by: entry.by,
            action: entry.action,
            namespace: some(&entry.namespace),
            stack: some(&entry.stack),
            about: some(&entry.about),
            index: entry.index,
        }
    }
}

fn some(text: &str) -> Option<String> {
    (!text.is_empty()).then(|| text.to_owned())
}
