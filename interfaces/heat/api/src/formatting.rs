//! Formats states, status reasons, timestamps and parameter values as Heat does.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use anneal_proto::{codes, v1};
use serde_json::Value;

/// A Heat action and its status, such as `CREATE` and `COMPLETE`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct HeatState {
    pub(crate) action: String,
    pub(crate) status: String,
}

impl HeatState {
    pub(crate) fn new(action: &str, status: &str) -> Self {
        Self {
            action: action.to_uppercase(),
            status: status.to_uppercase(),
        }
    }

    pub(crate) fn label(&self) -> String {
        format!("{}_{}", self.action, self.status)
    }

    pub(crate) fn is_in_progress(&self) -> bool {
        self.status == "IN_PROGRESS"
    }

    pub(crate) fn has_failed(&self) -> bool {
        self.status == "FAILED"
    }
}

/// How long a new stack without objects pretends to be `CREATE_IN_PROGRESS`.
///
/// Anneal completes such a stack instantly. Heat always reports `CREATE_IN_PROGRESS` first, and a
/// client that waits for that status would otherwise wait forever.
const EMPTY_CREATE_DURATION: Duration = Duration::from_secs(1);

fn is_recent_empty_create(stack: &v1::Stack, now: SystemTime) -> bool {
    let created = UNIX_EPOCH + Duration::from_millis(stack.created_ms);
    // The creation time comes from the leader's clock and may lie in this member's future, so the
    // comparison below uses the absolute difference.
    let age = now.duration_since(created);
    (&*stack.action, &*stack.action_status) == ("create", "complete")
        && stack.counts.is_some_and(|counts| counts.total == 0)
        && age.unwrap_or_else(|ahead| ahead.duration()) < EMPTY_CREATE_DURATION
}

/// Returns the Heat state of a stack.
pub(crate) fn stack_state(stack: &v1::Stack) -> HeatState {
    if is_recent_empty_create(stack, SystemTime::now()) {
        return HeatState::new("create", "in_progress");
    }
    // Scaling and drift repair are not actions, so their failure leaves the last action complete.
    // `CREATE_FAILED` would make some clients delete the stack.
    if (&*stack.status, &*stack.action_status) == ("failed", "complete")
        && stack.counts.is_some_and(|counts| counts.failed > 0)
        && !matches!(&*stack.action, "check" | "suspend" | "delete")
    {
        return HeatState::new("update", "failed");
    }
    if !stack.action.is_empty() {
        return HeatState::new(&stack.action, &stack.action_status);
    }
    // Older releases did not record a stack's last action. Infer the action and its status from the
    // stack's status and revision.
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
    HeatState::new(action, status)
}

/// Formats a stack's status reason with the exact wording that Heat clients match on.
pub(crate) fn stack_reason(state: &HeatState, reason: &str) -> String {
    let action = &state.action;
    match &*state.status {
        "IN_PROGRESS" => format!("Stack {action} started"),
        "COMPLETE" => format!("Stack {action} completed successfully"),
        _ => format!("Resource {action} failed: {reason}"),
    }
}

/// Like [`stack_reason`], but uses Heat's own text if `code` indicates a timeout or a pause.
pub(crate) fn coded_stack_reason(state: &HeatState, code: &str, reason: &str) -> String {
    match code {
        codes::STACK_TIMED_OUT if state.has_failed() => TIMED_OUT.to_owned(),
        codes::STACK_PAUSED if state.has_failed() => cancelled_reason(state),
        _ => stack_reason(state, reason),
    }
}

/// Returns the code of the last entry in `details`, which is the most specific entry. Returns an
/// empty string if `details` is empty.
pub(crate) fn last_code(details: &[v1::CodedMessage]) -> &str {
    details.last().map_or("", |detail| &detail.code)
}

/// Formats the cluster's failure `message` for the resource at `path` as a Heat status reason.
pub(crate) fn failure_reason(path: &str, message: &v1::CodedMessage) -> String {
    if message.code == codes::ACTION_RESTRICTED {
        exception(message).1
    } else {
        format_failure(path, message)
    }
}

/// Returns the exception class and message that Heat would report for a failure.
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
    (client_exception(&text).unwrap_or("ValueError"), text)
}

/// Returns the exception that OpenStack's clients raise for the request that a failure quotes, as in
/// `POST Network /v2.0/ports: 400 Bad Request`. A failure has no field for the status. The result is
/// only a label, on which nothing is decided.
fn client_exception(failure: &str) -> Option<&'static str> {
    let words = Vec::from_iter(failure.split(' '));
    let status = words.windows(4).find_map(|words| match *words {
        ["GET" | "POST" | "PUT" | "PATCH" | "DELETE", _, path, status]
            if path.starts_with('/') && path.ends_with(':') =>
        {
            Some(status)
        }
        _ => None,
    })?;
    Some(match status {
        "400" => "BadRequest",
        "401" => "Unauthorized",
        "403" => "Forbidden",
        "404" => "NotFound",
        "409" => "Conflict",
        _ => return None,
    })
}

/// Returns the Heat state of a resource.
pub(crate) fn resource_state(resource: &v1::Resource) -> HeatState {
    if last_code(&resource.reason_details) == codes::ACTION_RESTRICTED {
        let last = if resource.updated_ms > 0 {
            "update"
        } else {
            "create"
        };
        return HeatState::new(last, "complete");
    }
    // Report an action that awaits approval as failed. Heat has no state for such an action, and
    // its clients would keep polling an action that is reported as in progress.
    match &*resource.held_action {
        // The leftover of a failed create.
        "replace" if resource.last_action == "create" && resource.phase == "failed" => {}
        "replace" => return HeatState::new("update", "failed"),
        "delete" => return HeatState::new("delete", "failed"),
        _ => {}
    }
    if is_retrying(resource) && resource.last_action == "init" {
        return HeatState::new("create", "in_progress");
    }
    if !resource.last_action.is_empty() {
        return HeatState::new(&resource.last_action, &resource.last_action_status);
    }
    let has_object = resource.observed == "present";
    match (&*resource.phase, &*resource.action) {
        (_, action @ ("create" | "update" | "delete")) => HeatState::new(action, "in_progress"),
        ("failed" | "on_hold", _) if has_object => HeatState::new("update", "failed"),
        ("failed" | "on_hold", _) => HeatState::new("create", "failed"),
        ("unwanted", _) => HeatState::new("delete", "in_progress"),
        _ if has_object => HeatState::new("create", "complete"),
        _ => HeatState::new("init", "complete"),
    }
}

/// Returns whether an attempt has failed, and the resource has further attempts.
pub(crate) fn is_retrying(resource: &v1::Resource) -> bool {
    resource.attempts > 0
        && !resource.failure.is_empty()
        && !matches!(&*resource.phase, "failed" | "on_hold" | "settled")
}

/// Returns the status reason of a resource whose last attempt has failed with `error`.
pub(crate) fn retry_reason(error: &str) -> String {
    format!("Retrying after an error: {error}")
}

/// Formats a resource's status reason. A failure includes the provider's message and the failed
/// resource's path, relative to the stack at `path`.
pub(crate) fn resource_reason(path: &str, resource: &v1::Resource) -> String {
    match (&*resource.failed, &resource.failure_detail) {
        (_, None) => non_empty_or(&resource.failure, &resource.reason).to_owned(),
        ("", Some(message)) => exception(message).1,
        (name, Some(message)) => format_failure(name.strip_prefix(path).unwrap_or(name), message),
    }
}

/// Formats a failure as Heat does: exception name, resource path and message.
pub(crate) fn format_failure(name: &str, message: &v1::CodedMessage) -> String {
    let resource_path = name.replace('/', ".resources.");
    let (kind, message) = exception(message);
    format!("{kind}: resources.{resource_path}: {message}")
}

/// Returns the status reason for a cancelled stack action.
pub(crate) fn cancelled_reason(state: &HeatState) -> String {
    format!("Stack {} cancelled", state.action)
}

/// Heat's status reason for a stack that timed out.
pub(crate) const TIMED_OUT: &str = "Timed out";

/// Formats a timestamp such as `2026-12-17T19:24:13Z`. Returns null for 0, which means unknown.
pub(crate) fn format_time(ms: u64) -> Value {
    if ms == 0 {
        return Value::Null;
    }
    let time = UNIX_EPOCH + Duration::from_millis(ms);
    humantime::format_rfc3339_seconds(time).to_string().into()
}

/// Formats a parameter value as Heat does, which is always as a string.
pub(crate) fn format_parameter(json: &str) -> String {
    match serde_json::from_str(json) {
        Ok(Value::String(text)) => text,
        Ok(Value::Bool(flag)) => if flag { "True" } else { "False" }.to_owned(),
        Ok(Value::Array(items)) if items.iter().all(Value::is_string) => {
            let items: Vec<&str> = items.iter().filter_map(Value::as_str).collect();
            items.join(",")
        }
        Ok(Value::Null) => String::new(),
        Ok(value @ (Value::Array(_) | Value::Object(_))) => python_json(&value),
        _ => json.to_owned(),
    }
}

/// Serializes JSON with Python's spacing, because Heat clients compare the result as a string.
fn python_json(value: &Value) -> String {
    match value {
        Value::Array(items) => {
            let items: Vec<String> = items.iter().map(python_json).collect();
            format!("[{}]", items.join(", "))
        }
        Value::Object(entries) => {
            let entry = |(key, value): (&String, &Value)| {
                format!("{}: {}", Value::from(&**key), python_json(value))
            };
            let entries: Vec<String> = entries.iter().map(entry).collect();
            format!("{{{}}}", entries.join(", "))
        }
        other => other.to_string(),
    }
}

/// Returns `text`, or `fallback` if `text` is empty.
pub(crate) fn non_empty_or<'a>(text: &'a str, fallback: &'a str) -> &'a str {
    match text {
        "" => fallback,
        text => text,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn refused_request_is_labelled_as_by_openstack_clients() {
        let label = |text: &str| {
            let failure = v1::CodedMessage {
                text: text.to_owned(),
                ..Default::default()
            };
            exception(&failure).0
        };
        assert_eq!(
            label("POST Network /v2.0/ports: 400 Bad Request: 404 is no address"),
            "BadRequest"
        );
        assert_eq!(
            label("cannot resize: POST Compute /servers/1/action: 409 Conflict"),
            "Conflict"
        );
        assert_eq!(label("the size is 400 Bad Request"), "ValueError");
    }

    /// Builds a coded message for tests in which the message text does not affect the result.
    fn coded(code: &str, name: &str, value: &str) -> v1::CodedMessage {
        v1::CodedMessage {
            code: code.to_owned(),
            arguments: [(name.to_owned(), value.to_owned())].into(),
            text: "no room: full".to_owned(),
        }
    }

    #[test]
    fn parameter_values_are_formatted_as_strings() {
        for (json, text) in [
            ("\"a\"", "a"),
            ("5", "5"),
            ("true", "True"),
            ("[\"a\",\"b\"]", "a,b"),
            ("{\"a\":1,\"b\":[1,\"c\"]}", "{\"a\": 1, \"b\": [1, \"c\"]}"),
        ] {
            assert_eq!(format_parameter(json), text);
        }
    }

    #[test]
    fn failure_reason_has_resource_path_but_no_attempt_count() {
        assert_eq!(
            failure_reason("g/0", &coded("external", "text", "no room: full")),
            "ValueError: resources.g.resources.0: no room: full"
        );
        assert_eq!(
            failure_reason(
                "w",
                &coded(codes::WAIT_CONDITION_TIMED_OUT, "reason", "0 of 1 received")
            ),
            "WaitConditionTimeout: resources.w: 0 of 1 received"
        );
        assert_eq!(
            failure_reason(
                "w",
                &coded(codes::WAIT_CONDITION_FAILED, "reason", "broken")
            ),
            "WaitConditionFailure: resources.w: broken"
        );
        assert_eq!(
            failure_reason("a", &coded(codes::ACTION_ABORTED, "action", "create")),
            "ValueError: resources.a: CREATE aborted"
        );
        let restricted = coded(codes::ACTION_RESTRICTED, "action", "update");
        assert_eq!(
            failure_reason("a", &restricted),
            "update is restricted for resource."
        );
        let resource = v1::Resource {
            reason_details: vec![coded(codes::FAILED, "attempts", "1"), restricted],
            last_action: "update".to_owned(),
            last_action_status: "failed".to_owned(),
            ..Default::default()
        };
        assert_eq!(resource_state(&resource).label(), "CREATE_COMPLETE");
    }

    #[test]
    fn stack_failure_reasons_use_heats_wording() {
        let failed = HeatState::new("update", "failed");
        let cases = [
            (codes::STACK_PAUSED, "Stack UPDATE cancelled"),
            (codes::STACK_TIMED_OUT, "Timed out"),
            ("external", "Resource UPDATE failed: no room"),
        ];
        for (code, expected) in cases {
            assert_eq!(coded_stack_reason(&failed, code, "no room"), expected);
        }
    }

    #[test]
    fn only_a_new_stack_without_objects_is_reported_as_in_progress() {
        let stack = |total| v1::Stack {
            action: "create".to_owned(),
            action_status: "complete".to_owned(),
            created_ms: 50_000,
            counts: Some(v1::Counts {
                total,
                ..Default::default()
            }),
            ..Default::default()
        };
        let at = |ms| UNIX_EPOCH + Duration::from_millis(ms);
        assert!(is_recent_empty_create(&stack(0), at(50_999)));
        assert!(!is_recent_empty_create(&stack(0), at(51_000)));
        assert!(!is_recent_empty_create(&stack(0), at(40_000)));
        assert!(!is_recent_empty_create(&stack(1), at(50_000)));
    }

    #[test]
    fn times_are_whole_seconds_in_utc() {
        assert_eq!(format_time(1_797_535_453_999), "2026-12-17T19:24:13Z");
        assert_eq!(format_time(0), Value::Null);
    }
}
