//! The stream of JSON lines that `tofu plan -json` and `tofu apply -json` print.
//!
//! Standard output belongs to the process, and so does the stream. After [`enable`], [`Out`]
//! discards its text, so that no other line can break a tool's parser. After [`enable_into`], the
//! stream goes to a file, and the text is printed as usual.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, BufWriter};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::SystemTime;

use anneal_client::v1;
use anneal_tf_modules::address::InstanceAddress;
use serde::Serialize;
use serde_json::{Value, json};

use crate::address::with_addresses;
use crate::exit::{Failure, Outcome};
use crate::{Out, classify};

/// The version of OpenTofu's format for messages.
const UI_VERSION: &str = "1.2";

static IS_ENABLED: AtomicBool = AtomicBool::new(false);
static FILE: OnceLock<Arc<File>> = OnceLock::new();
static STEPS: Mutex<Steps> = Mutex::new(Steps::new());

/// The unfinished steps of the last plan, by resource name.
type Steps = BTreeMap<(String, Action), Step>;

struct Step {
    resource: Value,
    is_started: bool,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "lowercase")]
enum Action {
    Delete,
    Create,
    Update,
    Read,
}

impl Action {
    /// Returns the steps of a planned action, or the step that a running or failed action is.
    fn steps(name: &str) -> &'static [Self] {
        match name {
            "create" => &[Self::Create],
            "update" => &[Self::Update],
            "delete" => &[Self::Delete],
            "replace" => &[Self::Delete, Self::Create],
            "read" => &[Self::Read],
            _ => &[],
        }
    }

    fn verb_and_noun(self) -> (&'static str, &'static str) {
        match self {
            Self::Create => ("Creating", "Creation"),
            Self::Update => ("Modifying", "Modifications"),
            Self::Delete => ("Destroying", "Destruction"),
            Self::Read => ("Refreshing", "Refresh"),
        }
    }
}

fn steps() -> MutexGuard<'static, Steps> {
    STEPS.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Starts the stream with the message that names the version of OpenTofu.
pub fn enable() -> Outcome {
    let version = anneal_tf_modules::LANGUAGE_VERSION.to_string();
    IS_ENABLED.store(true, Ordering::Relaxed);
    let text = format!("OpenTofu {version}");
    emit(json!({"@message": text, "tofu": version, "type": "version", "ui": UI_VERSION}))
}

/// Like [`enable`], but writes the stream to `file`.
pub fn enable_into(file: File) -> Outcome {
    FILE.get_or_init(|| Arc::new(file));
    enable()
}

pub fn is_enabled() -> bool {
    IS_ENABLED.load(Ordering::Relaxed)
}

/// Returns whether the stream takes the place of the command's text.
pub fn replaces_text() -> bool {
    is_enabled() && !is_in_file()
}

pub(crate) fn is_in_file() -> bool {
    FILE.get().is_some()
}

fn emit(message: Value) -> Outcome {
    emit_with(message, "")
}

/// Prints `message`, followed by `fields`, which is empty or JSON text such as `,"a":1`.
fn emit_with(mut message: Value, fields: &str) -> Outcome {
    let mut line = json!({
        "@level": "info",
        "@message": "",
        "@module": "tofu.ui",
        "@timestamp": humantime::format_rfc3339_micros(SystemTime::now()).to_string(),
    });
    for (name, value) in message.as_object_mut().into_iter().flatten() {
        line[name] = value.take();
    }
    let mut line = line.to_string();
    line.insert_str(line.len() - 1, fields);
    let mut out = match FILE.get() {
        Some(file) => Out::of_file(Arc::clone(file)),
        None => Out(BufWriter::new(Box::new(io::stdout()))),
    };
    out.write_escaped_json(&line)?;
    out.bytes(b"\n")?;
    out.finish()
}

/// Prints a diagnostic that has the format of `validate -json`. Write errors are ignored.
pub fn diagnostic(diagnostic: Value) {
    let (level, label) = match diagnostic["severity"].as_str() {
        Some("warning") => ("warn", "Warning"),
        _ => ("error", "Error"),
    };
    let text = format!(
        "{label}: {}",
        diagnostic["summary"].as_str().unwrap_or_default()
    );
    let _ = emit(
        json!({"@level": level, "@message": text, "diagnostic": diagnostic, "type": "diagnostic"}),
    );
}

/// Prints a member's error or warning about a configuration.
pub fn problem(problem: &v1::Problem) {
    // The detail is the last paragraph that `rendered` introduces with an equals sign.
    let context = format!("= in {}", problem.field);
    let lines = problem.rendered.lines().skip(1).map(str::trim);
    let lines = lines.skip_while(|line| !line.starts_with("= ") || *line == context);
    let detail = Vec::from_iter(lines).join("\n");
    let mut json = json!({
        "severity": problem.severity,
        "summary": problem.message,
        "detail": detail.trim_start_matches("= "),
    });
    // OpenTofu has no such severity. The command that a conflict stops ends with an error.
    if let Some(conflict) = anneal_client::conflict::Conflict::of(problem) {
        json["severity"] = "warning".into();
        json["summary"] = conflict.to_string().into();
        json["detail"] = conflict.way_out.into();
    }
    if !problem.field.is_empty() {
        json["address"] = problem.field.as_str().into();
    }
    if problem.line > 0 {
        let position = json!({"line": problem.line, "column": problem.column, "byte": 0});
        json["range"] = json!({"filename": problem.source, "start": position, "end": position});
    }
    diagnostic(json);
}

/// Prints an error whose first line is its summary.
pub(crate) fn error(text: &str, address: Option<&Value>) {
    let text = with_addresses(text.trim_start_matches("error: "));
    let (summary, detail) = text.split_once('\n').unwrap_or((&text, ""));
    let mut json = json!({"severity": "error", "summary": summary, "detail": detail.trim()});
    if let Some(address) = address {
        json["address"] = address.clone();
    }
    diagnostic(json);
}

/// Prints a warning that has only a summary.
pub(crate) fn warning(text: &str) {
    diagnostic(json!({"severity": "warning", "summary": with_addresses(text), "detail": ""}));
}

/// Prints the `messages` of a plan, and expects the events of its steps. Does nothing unless the
/// stream is enabled.
///
/// # Errors
///
/// Returns an error if the plan has no messages, or if they cannot be printed.
pub fn plan(messages: &[u8]) -> Outcome {
    if !is_enabled() {
        return Ok(());
    }
    let messages: Vec<Value> = serde_json::from_slice(messages).map_err(|_| {
        Failure::with_hint(
            "-json is not available for this plan, which an older release of Anneal computed",
            "nothing was changed; omit -json, or plan again",
        )
    })?;
    let mut steps = steps();
    steps.clear();
    for message in messages {
        let (change, resource) = (&message["change"], &message["change"]["resource"]);
        let address = resource["addr"]
            .as_str()
            .and_then(|text| text.parse::<InstanceAddress>().ok());
        if let Some(address) = address.filter(|_| message["type"] == "planned_change") {
            for action in Action::steps(change["action"].as_str().unwrap_or_default()) {
                let step = Step {
                    resource: resource.clone(),
                    is_started: false,
                };
                steps.insert((address.to_resource_name(), *action), step);
            }
        }
        // A closed pipe must not pass for a successful apply.
        emit(message).map_err(|_| Failure::new("cannot write the JSON messages of the plan"))?;
    }
    Ok(())
}

impl Step {
    fn start(&mut self, action: Action) -> Outcome {
        if std::mem::replace(&mut self.is_started, true) {
            return Ok(());
        }
        let text = format!("{}: {}...", self.address(), action.verb_and_noun().0);
        let hook = json!({"resource": self.resource, "action": action});
        emit(json!({"@message": text, "hook": hook, "type": "apply_start"}))
    }

    /// Reports that the step is `complete` or has `errored`. No event reports the start of a short
    /// step, so the start may be reported here too.
    fn end(&mut self, action: Action, result: &str, seconds: u64) -> Outcome {
        self.start(action)?;
        self.is_started = false;
        let noun = action.verb_and_noun().1;
        let text = format!("{}: {noun} {result} after {seconds}s", self.address());
        let hook = json!({"resource": self.resource, "action": action, "elapsed_seconds": seconds});
        emit(json!({"@message": text, "hook": hook, "type": format!("apply_{result}")}))
    }

    fn address(&self) -> &str {
        self.resource["addr"].as_str().unwrap_or_default()
    }
}

/// Reports the start of the planned steps that are running.
pub(crate) fn running(resources: &[v1::Resource]) -> Outcome {
    let mut steps = steps();
    for resource in resources {
        for action in Action::steps(&resource.action) {
            let step = steps.get_mut(&(resource.name.clone(), *action));
            step.map_or(Ok(()), |step| step.start(*action))?;
        }
    }
    Ok(())
}

/// Reports the end of a planned step, or a takeover. Ignores other events.
pub(crate) fn event(event: &v1::Event) -> Outcome {
    if classify::is_takeover(event) {
        warning(&format!("{}: {}", event.resource, event.text));
        return Ok(());
    }
    let actions: &[Action] = match event.kind.as_str() {
        "created" if !classify::is_import(event) => &[Action::Create, Action::Read],
        "updated" => &[Action::Update, Action::Read],
        "instance_deleted" => &[Action::Delete],
        // After a create that leaves a tainted object, the event's action is not the planned one.
        "failed" => {
            let others = [Action::Create, Action::Update, Action::Read];
            &[Action::steps(&event.action), &others].concat()
        }
        _ => return Ok(()),
    };
    let mut steps = steps();
    let mut keys = actions
        .iter()
        .map(|action| (event.resource.clone(), *action));
    let step = keys.find_map(|key| steps.remove_entry(&key));
    let begun_ms = if event.begun_ms > 0 {
        event.begun_ms
    } else {
        event.time_ms
    };
    let seconds = event.time_ms.saturating_sub(begun_ms) / 1000;
    if event.kind != "failed" {
        return step.map_or(Ok(()), |((_, action), mut step)| {
            step.end(action, "complete", seconds)
        });
    }
    if let Some((key, mut step)) = step {
        step.end(key.1, "errored", seconds)?;
        steps.insert(key, step);
    }
    if !event.resource.is_empty() {
        error(
            &event.text,
            Some(&with_addresses(&event.resource).as_ref().into()),
        );
    }
    Ok(())
}

/// Ends the stream of an apply with its `summary`, the counts of its `changes`, and the `outputs`.
pub fn finish(summary: &str, changes: &Value, outputs: &[v1::Output]) -> Outcome {
    // The apply has succeeded, so these steps are complete, although their events were missed.
    for ((_, action), mut step) in std::mem::take(&mut *steps()) {
        step.end(action, "complete", 0)?;
    }
    emit(json!({"@message": summary, "changes": changes, "type": "change_summary"}))?;
    let outputs = outputs
        .iter()
        .filter(|output| output.error.is_empty() && output.json != "null");
    let entries = Vec::from_iter(outputs.map(output_entry));
    let message = json!({"@message": format!("Outputs: {}", entries.len()), "type": "outputs"});
    emit_with(message, &format!(r#","outputs":{{{}}}"#, entries.join(",")))
}

/// Formats an output as text, because parsing its value would round large numbers.
fn output_entry(output: &v1::Output) -> String {
    let is_sensitive = output.sensitive || output.hidden;
    let mut fields = format!(r#""sensitive":{is_sensitive}"#);
    if !output.type_json.is_empty() {
        fields.extend([r#","type":"#, &output.type_json]);
    }
    if !is_sensitive {
        fields.extend([r#","value":"#, &output.json]);
    }
    format!("{}:{{{fields}}}", Value::from(&*output.name))
}
