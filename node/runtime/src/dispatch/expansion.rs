//! Stacks in which a value of a resource says which others there are are compiled again when that is known.
//!
//! Only finds the stacks and keeps at it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use anneal_definition::nested::KNOWN;
use anneal_statemachine::StateMachine;
use anneal_statemachine::event::EventKind;
use anneal_statemachine::id::{ResourceId, StackId};
use anneal_statemachine::view::Phase;
use anneal_store::replica::{Leadership, Replica};
use tokio::sync::broadcast;
use tokio::time::Instant;

use super::Revise;

/// After a failed attempt: a person may have to mend something.
const AGAIN: Duration = Duration::from_secs(5);

/// Has such stacks compiled for as long as the leadership lasts.
pub(super) async fn run(
    replica: Replica,
    leadership: Leadership,
    revisions: Arc<dyn Revise>,
) -> Result<(), String> {
    let mut changes = replica.changes();
    let mut due = all(&replica);
    let mut unsettled: BTreeMap<StackId, Vec<ResourceId>> = BTreeMap::new();
    let mut resting: BTreeMap<StackId, Instant> = BTreeMap::new();
    loop {
        let now = Instant::now();
        resting.retain(|_, until| *until > now);
        for stack in due.clone() {
            if resting.contains_key(&stack) {
                continue;
            }
            // Seen before: what settles meanwhile is found with the next entry.
            let waiting = replica.read(|machine| unsettled_in(machine, stack));
            match revisions.expand(&leadership, stack).await {
                // With the next entry.
                Ok(false) => {}
                Ok(true) => {
                    due.remove(&stack);
                    unsettled.insert(stack, waiting);
                }
                Err(error) => {
                    anneal_telemetry::warn!(%stack, error, "what the stack declares could not be worked out again; trying later");
                    resting.insert(stack, Instant::now() + AGAIN);
                }
            }
        }
        let rested = resting.values().min().copied();
        tokio::select! {
            () = tokio::time::sleep_until(rested.unwrap_or(now)), if rested.is_some() => {}
            seen = changes.recv() => match seen {
                Ok(changes) if !changes.all => {
                    let told = changes.events.iter().filter(|event| tells(event.kind));
                    let stacks: BTreeSet<StackId> = told.filter_map(|event| event.stack).collect();
                    replica.read(|machine| {
                        due.extend(stacks.into_iter().filter(|stack| awaits(machine, *stack)));
                        unsettled.retain(|stack, waiting| {
                            let settled = waiting.iter().any(|id| is_settled(machine, *id));
                            due.extend(settled.then_some(*stack));
                            !settled && !waiting.is_empty()
                        });
                    });
                }
                Ok(_) | Err(broadcast::error::RecvError::Lagged(_)) => due = all(&replica),
                Err(broadcast::error::RecvError::Closed) => return Ok(()),
            }
        }
    }
}

fn all(replica: &Replica) -> BTreeSet<StackId> {
    replica.read(|machine| {
        let stacks = machine.stacks().map(|stack| stack.id);
        stacks.filter(|stack| awaits(machine, *stack)).collect()
    })
}

/// Whether an event may make a deferred value known, or let a scaling signal take effect. Failures
/// count because scaling policies also act in a stack that is blocked by a failure.
fn tells(kind: EventKind) -> bool {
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

/// Those whose values or signals say which others there are, and don't count yet.
fn unsettled_in(machine: &StateMachine, stack: StackId) -> Vec<ResourceId> {
    let users = machine.users_of_parameter(stack, &KNOWN.into());
    users.filter(|id| !is_settled(machine, *id)).collect()
}

/// What is gone doesn't wait either.
fn is_settled(machine: &StateMachine, id: ResourceId) -> bool {
    let resource = machine.resource(id);
    resource.is_none_or(|resource| resource.phase == Some(Phase::Settled))
}

/// Whether a value of a resource says which others there are.
fn awaits(machine: &StateMachine, stack: StackId) -> bool {
    machine
        .users_of_parameter(stack, &KNOWN.into())
        .next()
        .is_some()
}
