//! Heat's words: states, times and values as text.

use std::time::{Duration, UNIX_EPOCH};

use anneal_proto::v1;
use serde_json::Value;

/// What was asked of something, and how that stands: `CREATE`, `COMPLETE`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct State {
    pub(crate) action: String,
    pub(crate) status: String,
}

impl State {
    pub(crate) fn new(action: &str, status: &str) -> Self {
        Self {
            action: action.to_uppercase(),
            status: status.to_uppercase(),
        }
    }

    pub(crate) fn text(&self) -> String {
        format!("{}_{}", self.action, self.status)
    }

    pub(crate) fn is_in_progress(&self) -> bool {
        self.status == "IN_PROGRESS"
    }

    pub(crate) fn has_failed(&self) -> bool {
        self.status == "FAILED"
    }
}

/// The state of a stack.
pub(crate) fn of_stack(stack: &v1::Stack) -> State {
    if !stack.action.is_empty() {
        return State::new(&stack.action, &stack.action_status);
    }
    // Its last change was made before the cluster kept what that was.
    let action = match (&*stack.status, stack.revision) {
        ("deleting" | "deleted", _) => "DELETE",
        (_, 1) => "CREATE",
        _ => "UPDATE",
    };
    let status = match &*stack.status {
        "converged" | "deleted" => "COMPLETE",
        "failed" => "FAILED",
        "deleting" if stack.stuck => "FAILED",
        _ => "IN_PROGRESS",
    };
    State::new(action, status)
}

/// Why a stack is in its state, in the words that programs compare.
pub(crate) fn stack_reason(state: &State, reason: &str) -> String {
    let action = &state.action;
    match &*state.status {
        "IN_PROGRESS" => format!("Stack {action} started"),
        "COMPLETE" => format!("Stack {action} completed successfully"),
        _ if reason.ends_with("timeout has passed") => "Timed out".to_owned(),
        _ if reason.ends_with("the stack is paused") => format!("Stack {action} cancelled"),
        _ => format!("Resource {action} failed: {reason}"),
    }
}

/// Why a resource has failed, with its path through nested stacks. `why`: in the cluster's words.
pub(crate) fn because(path: &str, why: &str) -> String {
    // How often something was tried is not said.
    let tried = why
        .strip_prefix("failed after ")
        .and_then(|why| why.split_once(": "));
    let why = tried.map_or(why, |(_, why)| why);
    match is_restricted(why) {
        true => why.to_owned(),
        false => failure(path, why),
    }
}

/// Whether it was refused to change a resource, which then is as it was.
fn is_restricted(why: &str) -> bool {
    why.ends_with("is restricted for resource.")
}

/// The state of a resource.
pub(crate) fn of_resource(resource: &v1::Resource) -> State {
    if is_restricted(&resource.reason) {
        let last = if resource.updated_ms > 0 {
            "update"
        } else {
            "create"
        };
        return State::new(last, "complete");
    }
    if !resource.last_action.is_empty() {
        return State::new(&resource.last_action, &resource.last_action_status);
    }
    let has_object = resource.observed == "present";
    match (&*resource.phase, &*resource.action) {
        (_, action @ ("create" | "update" | "delete")) => State::new(action, "in_progress"),
        ("failed" | "on_hold", _) if has_object => State::new("update", "failed"),
        ("failed" | "on_hold", _) => State::new("create", "failed"),
        ("unwanted", _) => State::new("delete", "in_progress"),
        _ if has_object => State::new("create", "complete"),
        _ => State::new("init", "complete"),
    }
}

/// Why a resource is in its state, as Heat tells it in the stack with this path: the way to what has failed, and the provider's words.
pub(crate) fn resource_reason(path: &str, resource: &v1::Resource) -> String {
    match (&*resource.failed, &*resource.failure) {
        (_, "") => resource.reason.clone(),
        ("", said) => said.to_owned(),
        (name, said) => failure(name.strip_prefix(path).unwrap_or(name), said),
    }
}

/// A failure with the way to it.
pub(crate) fn failure(name: &str, said: &str) -> String {
    let way = name.replace('/', ".resources.");
    let kinds = [
        ("Timed out: ", "WaitConditionTimeout"),
        ("Signalled as failed: ", "WaitConditionFailure"),
    ];
    let known = kinds
        .iter()
        .find_map(|(begin, kind)| Some((kind, said.strip_prefix(begin)?)));
    let (kind, said) = known.unwrap_or((&"ValueError", said));
    format!("{kind}: resources.{way}: {said}")
}

/// What has become of a stack's action that nobody lets go on.
pub(crate) fn cancelled(state: &State) -> String {
    format!("Stack {} cancelled", state.action)
}

/// What has become of one that took too long.
pub(crate) const TIMED_OUT: &str = "Timed out";
/// How the cluster says that.
pub(crate) const TIMEOUT_HAS_PASSED: &str = "the stack's timeout has passed";

/// `2026-12-17T19:24:13Z`; null for a time that is not known.
pub(crate) fn time(ms: u64) -> Value {
    if ms == 0 {
        return Value::Null;
    }
    let time = UNIX_EPOCH + Duration::from_millis(ms);
    humantime::format_rfc3339_seconds(time).to_string().into()
}

/// The value of a parameter as Heat writes it: as text, whatever it is.
pub(crate) fn parameter(json: &str) -> String {
    match serde_json::from_str(json) {
        Ok(Value::String(text)) => text,
        Ok(Value::Bool(flag)) => if flag { "True" } else { "False" }.to_owned(),
        Ok(Value::Array(items)) if items.iter().all(Value::is_string) => {
            let items: Vec<&str> = items.iter().filter_map(Value::as_str).collect();
            items.join(",")
        }
        Ok(Value::Null) => String::new(),
        Ok(value @ (Value::Array(_) | Value::Object(_))) => spaced(&value),
        _ => json.to_owned(),
    }
}

/// JSON as Python writes it, whose programs compare it as text.
fn spaced(value: &Value) -> String {
    match value {
        Value::Array(items) => {
            let items: Vec<String> = items.iter().map(spaced).collect();
            format!("[{}]", items.join(", "))
        }
        Value::Object(entries) => {
            let entry = |(key, value): (&String, &Value)| {
                format!("{}: {}", Value::from(&**key), spaced(value))
            };
            let entries: Vec<String> = entries.iter().map(entry).collect();
            format!("{{{}}}", entries.join(", "))
        }
        other => other.to_string(),
    }
}

/// What an answer has for text that is not there.
pub(crate) fn or<'a>(text: &'a str, other: &'a str) -> &'a str {
    match text {
        "" => other,
        text => text,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parameters_are_text() {
        for (json, text) in [
            ("\"a\"", "a"),
            ("5", "5"),
            ("true", "True"),
            ("[\"a\",\"b\"]", "a,b"),
            ("{\"a\":1,\"b\":[1,\"c\"]}", "{\"a\": 1, \"b\": [1, \"c\"]}"),
        ] {
            assert_eq!(parameter(json), text);
        }
    }

    #[test]
    fn a_failure_is_told_with_its_place_and_not_with_how_often_it_was_tried() {
        assert_eq!(
            because("g/0", "failed after 5 attempts: no room: full"),
            "ValueError: resources.g.resources.0: no room: full"
        );
        assert_eq!(
            because("w", "failed after 1 attempt: Timed out: 0 of 1 received"),
            "WaitConditionTimeout: resources.w: 0 of 1 received"
        );
        assert_eq!(
            because("w", "failed after 1 attempt: Signalled as failed: broken"),
            "WaitConditionFailure: resources.w: broken"
        );
        let restricted = "failed after 1 attempt: update is restricted for resource.";
        assert_eq!(
            because("a", restricted),
            "update is restricted for resource."
        );
        let resource = v1::Resource {
            reason: restricted.to_owned(),
            last_action: "update".to_owned(),
            last_action_status: "failed".to_owned(),
            ..Default::default()
        };
        assert_eq!(of_resource(&resource).text(), "CREATE_COMPLETE");
    }

    #[test]
    fn what_ended_a_stack_is_said_in_heats_words() {
        let failed = State::new("update", "failed");
        let cases = [
            ("the stack is paused", "Stack UPDATE cancelled"),
            ("the stack's timeout has passed", "Timed out"),
            ("no room", "Resource UPDATE failed: no room"),
        ];
        for (reason, said) in cases {
            assert_eq!(stack_reason(&failed, reason), said);
        }
    }

    #[test]
    fn times_are_whole_seconds_in_utc() {
        assert_eq!(time(1_797_535_453_999), "2026-12-17T19:24:13Z");
        assert_eq!(time(0), Value::Null);
    }
}
