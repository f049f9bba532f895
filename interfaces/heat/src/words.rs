//! Heat's words: states, times and values as text.

use std::time::{Duration, UNIX_EPOCH};

use anneal_proto::{codes, v1};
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
        _ => format!("Resource {action} failed: {reason}"),
    }
}

/// As [`stack_reason`], but with Heat's own text if `code` is a timeout or a pause.
pub(crate) fn coded_stack_reason(state: &State, code: &str, reason: &str) -> String {
    match code {
        codes::STACK_TIMED_OUT if state.has_failed() => TIMED_OUT.to_owned(),
        codes::STACK_PAUSED if state.has_failed() => cancelled(state),
        _ => stack_reason(state, reason),
    }
}

/// Returns the code of the last, most specific part of a reason, or the empty string.
pub(crate) fn last_code(details: &[v1::CodedMessage]) -> &str {
    details.last().map_or("", |detail| &detail.code)
}

/// Why a resource has failed, with its path through nested stacks. `why`: in the cluster's words.
pub(crate) fn because(path: &str, why: &v1::CodedMessage) -> String {
    match why.code == codes::ACTION_RESTRICTED {
        true => exception(why).1,
        false => failure(path, why),
    }
}

/// Returns the exception class and the text with which Heat reports a failure.
fn exception(failure: &v1::CodedMessage) -> (&'static str, String) {
    let argument = |name| failure.argument(name).unwrap_or_default();
    let text = match &*failure.code {
        codes::WAIT_CONDITION_TIMED_OUT => {
            return ("WaitConditionTimeout", argument("reason").into());
        }
        codes::WAIT_CONDITION_FAILED => return ("WaitConditionFailure", argument("reason").into()),
        codes::ACTION_RESTRICTED => format!("{} is restricted for resource.", argument("action")),
        codes::ACTION_ABORTED => format!("{} aborted", argument("action").to_uppercase()),
        _ => failure.text.clone(),
    };
    ("ValueError", text)
}

/// The state of a resource.
pub(crate) fn of_resource(resource: &v1::Resource) -> State {
    if last_code(&resource.reason_details) == codes::ACTION_RESTRICTED {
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
    match (&*resource.failed, &resource.failure_detail) {
        (_, None) => or(&resource.failure, &resource.reason).to_owned(),
        ("", Some(said)) => exception(said).1,
        (name, Some(said)) => failure(name.strip_prefix(path).unwrap_or(name), said),
    }
}

/// A failure with the way to it.
pub(crate) fn failure(name: &str, said: &v1::CodedMessage) -> String {
    let way = name.replace('/', ".resources.");
    let (kind, said) = exception(said);
    format!("{kind}: resources.{way}: {said}")
}

/// What has become of a stack's action that nobody lets go on.
pub(crate) fn cancelled(state: &State) -> String {
    format!("Stack {} cancelled", state.action)
}

/// What has become of one that took too long.
pub(crate) const TIMED_OUT: &str = "Timed out";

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

    /// Builds a message whose text is irrelevant to Heat's answer.
    fn coded(code: &str, name: &str, value: &str) -> v1::CodedMessage {
        v1::CodedMessage {
            code: code.to_owned(),
            arguments: [(name.to_owned(), value.to_owned())].into(),
            text: "no room: full".to_owned(),
        }
    }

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
            because("g/0", &coded("external", "text", "no room: full")),
            "ValueError: resources.g.resources.0: no room: full"
        );
        assert_eq!(
            because(
                "w",
                &coded(codes::WAIT_CONDITION_TIMED_OUT, "reason", "0 of 1 received")
            ),
            "WaitConditionTimeout: resources.w: 0 of 1 received"
        );
        assert_eq!(
            because(
                "w",
                &coded(codes::WAIT_CONDITION_FAILED, "reason", "broken")
            ),
            "WaitConditionFailure: resources.w: broken"
        );
        assert_eq!(
            because("a", &coded(codes::ACTION_ABORTED, "action", "create")),
            "ValueError: resources.a: CREATE aborted"
        );
        let restricted = coded(codes::ACTION_RESTRICTED, "action", "update");
        assert_eq!(
            because("a", &restricted),
            "update is restricted for resource."
        );
        let resource = v1::Resource {
            reason_details: vec![coded(codes::FAILED, "attempts", "1"), restricted],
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
            (codes::STACK_PAUSED, "Stack UPDATE cancelled"),
            (codes::STACK_TIMED_OUT, "Timed out"),
            ("external", "Resource UPDATE failed: no room"),
        ];
        for (code, said) in cases {
            assert_eq!(coded_stack_reason(&failed, code, "no room"), said);
        }
    }

    #[test]
    fn times_are_whole_seconds_in_utc() {
        assert_eq!(time(1_797_535_453_999), "2026-12-17T19:24:13Z");
        assert_eq!(time(0), Value::Null);
    }
}
