//! What agents have signalled: outputs by name, among them how the tool has ended. Knows nothing of what they were told.

use serde_json::{Map, Value};

use super::Kept;
use crate::failure::Failure;
use crate::request::{Signal, Values};
use crate::value::as_text;

const STATUS: &str = "deploy_status_code";
const ALWAYS: [&str; 3] = ["deploy_stdout", "deploy_stderr", STATUS];

/// The attributes of a deployment that is done on all servers. None: not all have signalled.
pub(super) fn judge(
    signals: &[Signal],
    kept: &Kept,
    group: bool,
) -> Result<Option<Values>, Failure> {
    let mut told: Vec<(&String, &Value)> = Vec::new();
    let mut wrong = Vec::new();
    for name in kept.to_do.keys() {
        let Some(signal) = signal_of(signals, kept, name, group) else {
            continue;
        };
        let what = match name.as_str() {
            "" => String::new(),
            name => format!("{name}: "),
        };
        let problems = problems(&signal.said, &kept.outputs).into_iter();
        wrong.extend(problems.map(|problem| format!("{what}{problem}")));
        told.push((name, &signal.said));
    }
    if !wrong.is_empty() {
        return Err(Failure::refused(wrong.join("; ")));
    }
    if told.len() < kept.to_do.len() {
        return Ok(None);
    }
    let declared = kept
        .outputs
        .iter()
        .filter_map(|output| output["name"].as_str());
    let names = ALWAYS.into_iter().chain(declared);
    let mut attributes = Values::new();
    for name in names {
        match group {
            false => {
                let said = told.first().and_then(|(_, said)| said.get(name));
                attributes.insert(name.to_owned(), said.cloned().unwrap_or_default());
            }
            true => {
                let by_server = told.iter().map(|(server, said)| {
                    let value = said.get(name).cloned().unwrap_or_default();
                    ((*server).clone(), value)
                });
                let by_server: Map<String, Value> = by_server.collect();
                let plural = if ALWAYS.contains(&name) { "s" } else { "" };
                attributes.insert(format!("{name}{plural}"), by_server.into());
            }
        }
    }
    Ok(Some(attributes))
}

/// What a server has signalled of what it has to do now.
fn signal_of<'s>(
    signals: &'s [Signal],
    kept: &Kept,
    name: &str,
    group: bool,
) -> Option<&'s Signal> {
    let since = kept.since.get(name).copied().unwrap_or_default();
    let is_of = |signal: &&Signal| signal.number > since && (!group || signal.id == *name);
    // Whoever says something else later has the last word.
    signals
        .iter()
        .filter(is_of)
        .max_by_key(|signal| signal.number)
}

/// Whether a server has signalled that it has failed.
pub(super) fn has_failed(signals: &[Signal], kept: &Kept, name: &str, group: bool) -> bool {
    let signal = signal_of(signals, kept, name, group);
    signal.is_some_and(|signal| !problems(&signal.said, &kept.outputs).is_empty())
}

/// Whether these are the attributes of a deployment that is done on all servers.
pub(super) fn has_ended(attributes: &Values) -> bool {
    attributes.contains_key(STATUS) || attributes.contains_key(&format!("{STATUS}s"))
}

/// What says that the tool has failed: its status, and outputs that are for errors.
fn problems(said: &Value, outputs: &[Value]) -> Vec<String> {
    let mut problems = Vec::new();
    let status = said.get(STATUS).and_then(as_text);
    if let Some(status) = status.filter(|status| !matches!(status.trim(), "" | "0")) {
        let text = "Deployment exited with non-zero status code";
        problems.push(format!("{STATUS} : {text}: {status}"));
    }
    for output in outputs
        .iter()
        .filter(|output| output["error_output"] == true)
    {
        let name = output["name"].as_str().unwrap_or_default();
        let value = said.get(name).and_then(as_text);
        if let Some(value) = value.filter(|value| !value.is_empty()) {
            problems.push(format!("{name} : {value}"));
        }
    }
    problems
}
