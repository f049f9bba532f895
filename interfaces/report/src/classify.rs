//! Classifies events and reasons by their codes.

use anneal_client::{codes, v1};

/// Codes for the reasons why a deletion is stuck. For these reasons, an operator can finish the
/// deletion with `anneal resource resolve --absent`.
const RESOLVABLE_DELETION_CODES: [&str; 5] = [
    codes::FAILED,
    "on_hold",
    "no_worker",
    "type_unavailable",
    "type_unavailable_on_host",
];

/// Codes of actions that start on their own once a suitable engine or worker is running.
const ENGINE_WAIT_CODES: [&str; 5] = [
    "host_unavailable",
    "call_host_unavailable",
    "no_worker",
    "type_unavailable",
    "type_unavailable_on_host",
];

/// Returns whether the reason of a stack or a resource says that an action waits for an engine.
pub fn awaits_engine(reason: &[v1::CodedMessage]) -> bool {
    reason.iter().any(|part| {
        // A stack's reason names a blocked resource, and has that resource's code as an argument.
        let code = part.arguments.get("cause").unwrap_or(&part.code);
        ENGINE_WAIT_CODES.contains(&code.as_str())
    })
}

/// Returns whether a resource of a stuck stack would continue by itself if it had an engine. A delay
/// is reported in place of a missing engine.
pub fn needs_only_engine(resource: &v1::Resource) -> bool {
    let is_delay = |it: &v1::CodedMessage| {
        matches!(
            &*it.code,
            "backing_off" | "waiting_for_late_effect" | "waiting_to_recreate"
        )
    };
    reasons(resource).any(|reason| awaits_engine(reason) || reason.first().is_some_and(is_delay))
}

/// Returns the wait reason of a resource whose call is being taken over from a lost host, or which
/// waits until such a call can no longer be running.
pub fn takeover_wait(resource: &v1::Resource) -> Option<&v1::CodedMessage> {
    let mut parts = reasons(resource).flatten();
    parts.find(|it| {
        matches!(
            &*it.code,
            "takeover_pending" | "lost_call" | "waiting_to_recreate"
        )
    })
}

/// Returns the reasons of a resource and of its deposed instances.
fn reasons(resource: &v1::Resource) -> impl Iterator<Item = &[v1::CodedMessage]> {
    let deposed = resource.deposed.iter().map(|it| &it.reason_details[..]);
    std::iter::once(&resource.reason_details[..]).chain(deposed)
}

/// Whether a `created` event is about an imported object.
pub fn is_import(event: &v1::Event) -> bool {
    event.code == codes::IMPORTED
}

/// Whether the event says that the cluster takes over a lost call, or replaces a lost create.
pub fn is_takeover(event: &v1::Event) -> bool {
    matches!(
        &*event.code,
        "call_taken_over"
            | "lost_create_replaced"
            | "lost_create_not_found"
            | "lost_create_repeated"
            | "late_duplicate"
    )
}

/// Whether a probe after an interrupted call has found the object as intended.
pub fn is_recovery(event: &v1::Event) -> bool {
    event.code == "refreshed_matching"
}

/// Whether the provider added a remark to a successful create or update.
pub fn has_remark(event: &v1::Event) -> bool {
    event.code == codes::APPLIED && event.argument("remark").is_some()
}

/// Returns whether a failed resource's reason text already says that it failed.
pub fn reason_states_failure(resource: &v1::Resource) -> bool {
    let first = resource.reason_details.first();
    resource.phase == "failed" && first.is_some_and(|it| it.code == codes::FAILED)
}

/// Returns whether a deletion is stuck in a way that `anneal resource resolve` can fix. Checks the
/// resource and any old objects left by its replacements.
///
/// A deletion that only waits for an approval or for a dependent resource is not stuck.
pub fn cannot_be_deleted(resource: &v1::Resource) -> bool {
    let is_resolvable = |details: &[v1::CodedMessage]| {
        let mut codes = details.iter().map(|it| it.code.as_str());
        codes.any(|code| RESOLVABLE_DELETION_CODES.contains(&code))
    };
    let details = &resource.reason_details;
    let mut deposed = resource.deposed.iter();
    deposed.any(|instance| is_resolvable(&instance.reason_details))
        || (resource.phase == "unwanted" && (details.is_empty() || is_resolvable(details)))
}

/// Returns the text that explains a stack's status. Omits the lists of resources that have failed
/// or are waiting for an operator.
pub fn reason_without_resources(stack: &v1::Stack) -> String {
    let lists = [
        codes::RESOURCES_FAILED,
        codes::RESOURCES_ON_HOLD,
        codes::APPROVALS_PENDING,
        codes::REPLACED_INSTANCE_BLOCKED,
    ];
    let details = stack.reason_details.iter();
    let others = details.filter(|it| {
        let is_hold = it
            .arguments
            .get("cause")
            .is_some_and(|cause| cause == "on_hold");
        !lists.contains(&it.code.as_str()) && !is_hold
    });
    Vec::from_iter(others.map(|it| it.text.as_str())).join("; ")
}

/// Returns `true` if `reason` says that protection holds an action, so that no approval releases it.
pub fn is_protected(reason: &v1::CodedMessage) -> bool {
    reason.code == "deletion_protected"
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn codes_decide_whatever_the_text_says() {
        let event = |code: &str, text: &str| v1::Event {
            code: code.into(),
            text: text.into(),
            ..Default::default()
        };
        assert!(is_import(&event(codes::IMPORTED, "")));
        assert!(!is_import(&event(codes::APPLIED, "taken over")));
        assert!(!has_remark(&event(codes::APPLIED, "done; slowly")));
        let details = [(codes::STACK_PAUSED, "a"), (codes::RESOURCES_FAILED, "b")];
        let stack = v1::Stack {
            reason_details: details
                .map(|(code, text)| event(code, text).message())
                .into(),
            ..Default::default()
        };
        assert_eq!(reason_without_resources(&stack), "a");
    }
}
