//! Evaluates the signals from deployment agents, which carry the exit code and the named outputs.
//! Configs are built in the `derive` module.

use serde_json::{Map, Value};

use super::state::Run;
use anneal_provider_core::failure::Failure;
use anneal_provider_core::request::{Signal, Values};
use anneal_provider_core::value::as_text;

const STATUS: &str = "deploy_status_code";
const STANDARD_OUTPUTS: [&str; 3] = ["deploy_stdout", "deploy_stderr", STATUS];

/// Returns the deployment's attributes once all servers have signalled success, or `None` while
/// signals are outstanding. Fails if any server reported a failure.
pub(super) fn evaluate_signals(
    signals: &[Signal],
    run: &Run,
    group: bool,
) -> Result<Option<Values>, Failure> {
    let mut results: Vec<(&String, &Value)> = Vec::new();
    let mut failures = Vec::new();
    for name in run.configs.keys() {
        let Some(signal) = latest_signal(signals, run, name, group) else {
            continue;
        };
        let prefix = match name.as_str() {
            "" => String::new(),
            name => format!("{name}: "),
        };
        let problems = problems(&signal.said, &run.outputs).into_iter();
        failures.extend(problems.map(|problem| format!("{prefix}{problem}")));
        results.push((name, &signal.said));
    }
    if !failures.is_empty() {
        return Err(Failure::refused(failures.join("; ")));
    }
    if results.len() < run.configs.len() {
        return Ok(None);
    }
    let declared = run
        .outputs
        .iter()
        .filter_map(|output| output["name"].as_str());
    let names = STANDARD_OUTPUTS.into_iter().chain(declared);
    let mut attributes = Values::new();
    for name in names {
        if group {
            let by_server = results.iter().map(|(server, payload)| {
                let value = payload.get(name).cloned().unwrap_or_default();
                ((*server).clone(), value)
            });
            let by_server: Map<String, Value> = by_server.collect();
            let plural = if STANDARD_OUTPUTS.contains(&name) {
                "s"
            } else {
                ""
            };
            attributes.insert(format!("{name}{plural}"), by_server.into());
        } else {
            let payload = results.first().and_then(|(_, payload)| payload.get(name));
            attributes.insert(name.to_owned(), payload.cloned().unwrap_or_default());
        }
    }
    Ok(Some(attributes))
}

/// Returns the latest signal that a server sent for its current config.
fn latest_signal<'s>(
    signals: &'s [Signal],
    run: &Run,
    name: &str,
    group: bool,
) -> Option<&'s Signal> {
    let since = run.since.get(name).copied().unwrap_or_default();
    let is_relevant = |signal: &&Signal| signal.number > since && (!group || signal.id == *name);
    // If the server sent several signals for its current config, only the newest counts.
    signals
        .iter()
        .filter(is_relevant)
        .max_by_key(|signal| signal.number)
}

/// Returns `true` if the server's latest signal reports a failure.
pub(super) fn has_failed(signals: &[Signal], run: &Run, name: &str, group: bool) -> bool {
    let signal = latest_signal(signals, run, name, group);
    signal.is_some_and(|signal| !problems(&signal.said, &run.outputs).is_empty())
}

/// Returns `true` if `attributes` belong to a deployment that completed on all servers.
pub(super) fn is_complete(attributes: &Values) -> bool {
    attributes.contains_key(STATUS) || attributes.contains_key(&format!("{STATUS}s"))
}

/// Returns the errors in a signal payload: a non-zero exit code and any non-empty error outputs.
fn problems(payload: &Value, outputs: &[Value]) -> Vec<String> {
    let mut problems = Vec::new();
    let status = payload.get(STATUS).and_then(as_text);
    if let Some(status) = status.filter(|status| !matches!(status.trim(), "" | "0")) {
        let text = "Deployment exited with non-zero status code";
        problems.push(format!("{STATUS} : {text}: {status}"));
    }
    for output in outputs
        .iter()
        .filter(|output| output["error_output"] == true)
    {
        let name = output["name"].as_str().unwrap_or_default();
        let value = payload.get(name).filter(|value| !value.is_null());
        let value = value.map(|value| as_text(value).unwrap_or_else(|| value.to_string()));
        if let Some(value) = value.filter(|value| !matches!(value.as_str(), "" | "[]" | "{}")) {
            problems.push(format!("{name} : {value}"));
        }
    }
    problems
}
