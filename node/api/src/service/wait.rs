//! Determines and formats the reasons why a resource is waiting. Deadlines are shown as remaining
//! durations, because the state machine's clock means nothing to a user.

use anneal_changes::configuration::publication::blocking_outcome;
use anneal_policy::Policy;
use anneal_proto::v1;
use anneal_statemachine::{
    StateMachine,
    id::{InstanceId, ResourceId},
    message::{Message, stored::decode_failure},
    outcome::WaitReason,
    row::LeaseState,
    view::{ResourceView, Work},
};

use super::coded::coded;

/// Returns the reason why a resource is waiting. An action that is queued on an engine counts as
/// waiting, not as running.
pub(super) fn resource_wait(state: &StateMachine, view: &ResourceView<'_>) -> Option<WaitReason> {
    let queued = view.current.and_then(|it| state.queued_behind(it.id));
    queued.or_else(|| state.explain(view.id))
}

/// Like [`resource_wait`], but for the deletion of a replaced instance.
pub(super) fn instance_wait(state: &StateMachine, id: InstanceId) -> Option<WaitReason> {
    let queued = state.queued_behind(id);
    queued.or_else(|| state.explain_instance(id))
}

/// Returns whether the resource has failed or awaits an operator's decision. Only an operator or a
/// successful retry can end such a wait.
pub(super) fn is_blocked(wait: &WaitReason) -> bool {
    matches!(
        wait,
        WaitReason::Failed { .. } | WaitReason::OnHold(_) | WaitReason::Held(_)
    )
}

/// Returns whether `wait` was caused by a failed attempt. If so, the provider's error message gives
/// the details.
pub(super) fn follows_error(wait: &WaitReason) -> bool {
    matches!(
        wait,
        WaitReason::Failed { .. } | WaitReason::BackingOff { .. }
    )
}

/// Picks a replaced instance of resource `id` that is still waiting, and returns the reason for the
/// wait. Prefers an instance that is blocked, then an instance that has had an error.
pub(super) fn replaced_instance(
    state: &StateMachine,
    id: ResourceId,
) -> Option<(InstanceId, WaitReason)> {
    let deposed = state.deposed(id);
    let waits = deposed.filter_map(|it| Some((it.id, instance_wait(state, it.id)?)));
    waits
        .filter(|(_, wait)| *wait != WaitReason::Settled)
        .min_by_key(|(_, wait)| (!is_blocked(wait), !follows_error(wait)))
}

/// Converts the wait reason of a resource, or of one of its instances, to a message.
pub(super) fn wait_message(
    state: &StateMachine,
    view: &ResourceView<'_>,
    wait: &WaitReason,
    now_ms: u64,
) -> Message {
    match (wait, state.stack(view.stack)) {
        (WaitReason::OutOfService, Some(stack)) => out_of_service(state, &stack.row.name),
        (WaitReason::Ready, Some(stack)) if blocking_outcome(state, stack.id).is_some() => {
            let stack = stack.row.name.clone();
            Message::WaitingForBackendLock { stack }
        }
        (WaitReason::Ready, _) => {
            let policy = Policy::of_stack(state, view.stack);
            let reason =
                missing_pool(state, &policy, view).or_else(|| action_limit(state, &policy));
            reason.unwrap_or_else(|| wait.message(now_ms))
        }
        _ => wait.message(now_ms),
    }
}

/// Returns a message if the resource has a pending action that no engine can run. Applies only if
/// the namespace's policy restricts actions to an engine pool.
pub(super) fn missing_pool(
    state: &StateMachine,
    policy: &Policy,
    view: &ResourceView<'_>,
) -> Option<Message> {
    let pool = policy.pool.as_deref()?;
    let instances = view.current.into_iter().chain(state.deposed(view.id));
    let works = instances.flat_map(|it| [Work::Probe(it.id), Work::Delete(it.id)]);
    let work = (works.chain([Work::Apply(view.id)])).find_map(|work| state.work(work))?;
    let has_engine = state.engines().map(|it| it.row).any(|engine| {
        engine.lease == LeaseState::Live
            && policy.allows_engine(&engine.labels)
            && engine.offers(&work.type_name)
            && work.host.as_ref().is_none_or(|host| *host == engine.host)
            && work.labels.iter().all(|it| engine.labels.contains(it))
    });
    (!has_engine).then(|| Message::PoolUnavailable { pool: pool.into() })
}

/// Returns a message if the namespace has reached its limit on concurrent actions.
pub(super) fn action_limit(state: &StateMachine, policy: &Policy) -> Option<Message> {
    let limit = policy.max_concurrent_actions?;
    let stacks = state.stacks_after(policy.namespace(), "");
    let running: u64 = stacks.map(|stack| state.running_in(stack)).sum();
    (running >= limit).then_some(Message::NamespaceActionLimit { limit })
}

/// Explains why no engine accepts work: the engines are either drained or stopped. The messages
/// differ, because undraining does not help an engine whose member is shutting down.
pub(super) fn out_of_service(state: &StateMachine, stack: &str) -> Message {
    if state.drained().is_empty() {
        Message::EnginesStopped {
            stack: stack.into(),
        }
    } else {
        Message::EnginesDrained
    }
}

/// Formats a resource's wait reason. If the old object is being restored after a failed
/// replacement, also includes the replacement's error.
pub(super) fn format_resource_wait(
    wait: Message,
    view: &ResourceView<'_>,
) -> Vec<v1::CodedMessage> {
    with_fallback(wait, view.fallback_reason.map(|failure| &**failure))
}

fn with_fallback(wait: Message, failure: Option<&str>) -> Vec<v1::CodedMessage> {
    let mut messages = vec![wait];
    if let Some(failure) = failure {
        messages.extend([Message::Restoring, decode_failure(failure)]);
    }
    messages.iter().map(coded).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::service::coded::resource_reason;

    fn format_wait_reason(wait: &WaitReason, now_ms: u64) -> String {
        resource_reason(&with_fallback(wait.message(now_ms), None))
    }

    #[test]
    fn wait_reason_includes_the_remaining_time() {
        let backing_off = WaitReason::BackingOff {
            attempts: 2,
            not_before_ms: 4_501,
        };
        let format_at = |now_ms| format_wait_reason(&backing_off, now_ms);
        assert_eq!(format_at(1_000), "retrying in 4 s, after attempt 2");
        assert_eq!(format_at(9_000), "retrying in 1 s, after attempt 2");
        let late_effect = WaitReason::LateEffect { until_ms: 600_000 };
        assert_eq!(
            format_wait_reason(&late_effect, 0),
            "waiting 10 min, because an interrupted call may still take effect"
        );
        assert_eq!(
            resource_reason(&with_fallback(backing_off.message(1_000), Some("no room"))),
            "retrying in 4 s, after attempt 2: restoring the previous definition: no room"
        );
        assert_eq!(format_wait_reason(&WaitReason::Settled, 0), "settled");
    }
}
