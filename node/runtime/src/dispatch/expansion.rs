//! Recompiles a stack when a value that determines its resources, such as a group's size, becomes
//! known. Also triggers the next step for a stack that is being suspended.
//!
//! This module only finds such stacks and retries failed attempts. `AutoReviser` does the
//! compilation.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use anneal_definition::nested::RESOLVED_PREFIX;
use anneal_statemachine::StateMachine;
use anneal_statemachine::event::EventKind;
use anneal_statemachine::id::{ResourceId, StackId};
use anneal_statemachine::view::Phase;
use anneal_store::replica::{Leadership, Replica};
use tokio::sync::broadcast;
use tokio::time::Instant;

use super::AutoReviser;
use super::failing_stacks::FailingStacks;

/// Delay after a failed attempt. The failure may need operator action, so a quick retry is
/// pointless.
const RETRY_DELAY: Duration = Duration::from_secs(5);

/// Recompiles each stack when a value that its template was waiting for, such as a group's size,
/// becomes known. Runs until this member loses leadership.
pub(super) async fn run(
    replica: Replica,
    leadership: Leadership,
    revisions: Arc<dyn AutoReviser>,
) -> Result<(), String> {
    let mut changes = replica.changes();
    let mut due = stacks_with_deferred_values(&replica);
    let mut unsettled: BTreeMap<StackId, Vec<ResourceId>> = BTreeMap::new();
    let mut suspending = suspending_stacks(&replica);
    let mut failing = FailingStacks::new(replica.alarms(), "expansion_failed");
    let mut backoffs: BTreeMap<StackId, Instant> = BTreeMap::new();
    loop {
        let now = Instant::now();
        backoffs.retain(|_, until| *until > now);
        replica.read(|machine| {
            suspending.retain(|stack| machine.is_suspending(*stack));
            let steps = suspending.iter().copied();
            due.extend(steps.filter(|stack| machine.is_suspension_step_due(*stack)));
        });
        for stack in due.clone() {
            if backoffs.contains_key(&stack) {
                continue;
            }
            // Take the snapshot of unfinished resources before recompiling, not afterwards. If a
            // resource finishes during the recompilation, the next comparison with the snapshot
            // still detects the change.
            let waiting = replica.read(|machine| unsettled_in(machine, stack));
            let result = revisions.expand(&leadership, stack).await;
            failing.record(stack, result.is_err());
            match result {
                // The stack cannot be recompiled yet. Leave it in `due`, to retry after the next
                // log entry is applied.
                Ok(false) => {}
                Ok(true) => {
                    due.remove(&stack);
                    unsettled.insert(stack, waiting);
                }
                Err(error) => {
                    anneal_telemetry::warn!(%stack, error,
                        "failed to update stack with values known only after apply; will retry");
                    backoffs.insert(stack, Instant::now() + RETRY_DELAY);
                }
            }
        }
        failing.report(&due);
        let next_retry = backoffs.values().min().copied();
        tokio::select! {
            () = tokio::time::sleep_until(next_retry.unwrap_or(now)), if next_retry.is_some() => {}
            received = changes.recv() => match received {
                Ok(changes) if !changes.all => {
                    let relevant = changes.events.iter().filter(|event| may_trigger_expansion(event.kind));
                    let stacks: BTreeSet<StackId> = relevant.filter_map(|event| event.stack).collect();
                    replica.read(|machine| {
                        suspending.extend(stacks.iter().copied().filter(|stack| machine.is_suspending(*stack)));
                        due.extend(stacks.into_iter().filter(|stack| has_deferred_values(machine, *stack)));
                        unsettled.retain(|stack, waiting| {
                            let settled = waiting.iter().any(|id| is_settled(machine, *id));
                            due.extend(settled.then_some(*stack));
                            !settled && !waiting.is_empty()
                        });
                    });
                }
                Ok(_) | Err(broadcast::error::RecvError::Lagged(_)) => {
                    due = stacks_with_deferred_values(&replica);
                    suspending = suspending_stacks(&replica);
                }
                Err(broadcast::error::RecvError::Closed) => return Ok(()),
            }
        }
    }
}

fn stacks_with_deferred_values(replica: &Replica) -> BTreeSet<StackId> {
    replica.read(|machine| {
        let stacks = machine.stacks().map(|stack| stack.id);
        stacks
            .filter(|stack| has_deferred_values(machine, *stack))
            .collect()
    })
}

fn suspending_stacks(replica: &Replica) -> BTreeSet<StackId> {
    replica.read(|machine| {
        let stacks = machine.stacks().map(|stack| stack.id);
        stacks.filter(|id| machine.is_suspending(*id)).collect()
    })
}

/// Returns whether an event of this kind may require recompiling the stack.
///
/// An event can provide a value that determines a group's size, or let a scaling signal take
/// effect. Failures count too: once a stack is stuck, its scaling policies stop waiting for their
/// groups and handle pending signals.
fn may_trigger_expansion(kind: EventKind) -> bool {
    matches!(
        kind,
        EventKind::Created
            | EventKind::Updated
            | EventKind::InstanceDeleted
            | EventKind::Revised
            | EventKind::Signalled
            | EventKind::Resolved
            | EventKind::Unchanged
            | EventKind::Retrying
            | EventKind::Failed
    )
}

/// Returns the resources that can trigger a recompilation of the stack and have not settled yet.
/// These are scaling policies, and resources that compute values such as a group's size.
fn unsettled_in(machine: &StateMachine, stack: StackId) -> Vec<ResourceId> {
    let users = machine.users_of_parameter(stack, &RESOLVED_PREFIX.into());
    users.filter(|id| !is_settled(machine, *id)).collect()
}

/// Returns whether the resource is settled. A removed resource counts as settled.
fn is_settled(machine: &StateMachine, id: ResourceId) -> bool {
    let resource = machine.resource(id);
    resource.is_none_or(|resource| resource.phase == Some(Phase::Settled))
}

/// Returns whether the stack may need to be recompiled when a value becomes known, for example
/// because a group's `count` comes from another resource.
fn has_deferred_values(machine: &StateMachine, stack: StackId) -> bool {
    machine
        .users_of_parameter(stack, &RESOLVED_PREFIX.into())
        .next()
        .is_some()
}
