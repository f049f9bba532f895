//! Converts coded messages (a stable code with arguments) to protobuf, and renders them as
//! human-readable text.

use std::collections::BTreeMap;

use anneal_mask::MASK;
use anneal_proto::v1;
use anneal_statemachine::message::{Message, decode_differences};

/// Separates a resource's wait reason from its causes.
const CAUSE_SEPARATOR: &str = ": ";
/// Separates the entries when a stack's status has several independent reasons.
const LIST_SEPARATOR: &str = "; ";

pub(super) fn arguments(named: Vec<(&str, String)>) -> BTreeMap<String, String> {
    let owned = |(name, value): (&str, String)| (name.to_owned(), value);
    named.into_iter().map(owned).collect()
}

pub(super) fn coded(message: &Message) -> v1::CodedMessage {
    v1::CodedMessage {
        code: message.code().to_owned(),
        arguments: arguments(message.arguments()),
        text: message.to_string(),
    }
}

fn append_message(messages: &[v1::CodedMessage], separator: &str) -> String {
    let texts: Vec<&str> = messages.iter().map(|it| it.text.as_str()).collect();
    texts.join(separator)
}

/// Renders the `reason` of a resource or an instance from its `reason_details`.
pub(super) fn resource_reason(details: &[v1::CodedMessage]) -> String {
    append_message(details, CAUSE_SEPARATOR)
}

/// Renders the `reason` of a stack from its `reason_details`.
pub(super) fn stack_reason(details: &[v1::CodedMessage]) -> String {
    append_message(details, LIST_SEPARATOR)
}

/// Formats one reason why a stack has not converged as human-readable text. The reason concerns
/// either the whole stack or a single resource.
pub(super) fn explained_reason(reason: &v1::Reason) -> String {
    if reason.is_about_stack {
        return stack_reason(&reason.messages);
    }
    let text = resource_reason(&reason.messages);
    match (reason.resource.as_str(), reason.replaced_instance) {
        ("", 0) => text,
        ("", instance) => format!("replaced instance {instance}: {text}"),
        (resource, 0) => format!("{resource}: {text}"),
        (resource, instance) => format!("{resource}: replaced instance {instance}: {text}"),
    }
}

/// Appends a cause to the `reason` and `reason_details` of a resource or an instance.
pub(super) fn add_cause(reason: &mut String, details: &mut Vec<v1::CodedMessage>, cause: &Message) {
    details.push(coded(cause));
    *reason = resource_reason(details);
}

pub(super) fn set_failure(resource: &mut v1::Resource, failure: Option<&Message>) {
    resource.failure = failure.map(Message::to_string).unwrap_or_default();
    resource.failure_detail = failure.map(coded);
}

/// Decodes the property differences from the text of a drift event.
pub(super) fn differences(text: &str) -> Vec<v1::PropertyDifference> {
    let differences = decode_differences(text).into_iter().map(|difference| {
        let (desired, found) = difference.values.unwrap_or((MASK, MASK));
        v1::PropertyDifference {
            path: difference.path.to_owned(),
            desired: desired.to_owned(),
            found: found.to_owned(),
        }
    });
    differences.collect()
}

/// Describes a resource that a drift check could not read.
pub(super) fn check_failure(
    resource: String,
    message: String,
    is_unhealthy: bool,
) -> v1::CheckFailure {
    let class = if is_unhealthy {
        Message::Unhealthy
    } else if message.contains(anneal_provider_core::TIMED_OUT) {
        Message::ReadTimedOut
    } else {
        Message::ReadFailed
    };
    let code = class.code().to_owned();
    v1::CheckFailure {
        resource,
        message,
        code,
    }
}

#[cfg(test)]
mod tests {
    use anneal_proto::codes;

    use super::*;

    #[test]
    fn client_constants_are_codes_of_the_catalog() {
        for code in codes::MESSAGE_CONSTANTS {
            assert!(Message::ALL.iter().any(|it| it.code == *code), "{code}");
        }
    }

    #[test]
    fn explanations_name_their_subject() {
        let messages = [Message::StackPaused, Message::Settled];
        let reason = |is_about_stack, resource: &str, replaced_instance| {
            explained_reason(&v1::Reason {
                messages: messages.iter().map(coded).collect(),
                is_about_stack,
                resource: resource.to_owned(),
                replaced_instance,
            })
        };
        let [first, second] = &messages;
        assert_eq!(reason(true, "", 0), format!("{first}; {second}"));
        assert_eq!(reason(false, "db", 0), format!("db: {first}: {second}"));
        assert_eq!(
            reason(false, "", 4),
            format!("replaced instance 4: {first}: {second}")
        );
    }
}
