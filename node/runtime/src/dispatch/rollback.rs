//! Automatic rollback: a stack that is marked as due gets its rollback proposed.
//!
//! Only finds the stacks and keeps at it. How the rollback is computed is not known here; whether it is still
//! wanted is decided in the state machine.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use anneal_statemachine::event::{Event, EventKind};
use anneal_statemachine::id::StackId;
use anneal_statemachine::outcome::StackStops;
use anneal_statemachine::row::Stop;
use anneal_statemachine::view::StackView;
use anneal_store::replica::{Leadership, Replica};
use async_trait::async_trait;
use tokio::sync::broadcast;
use tokio::time::Instant;

/// After a failed attempt: a person may have to mend something, and nothing else waits for it.
const AGAIN: Duration = Duration::from_secs(1);

/// Computes and proposes revisions that nobody asks for by a call.
#[async_trait]
pub trait Revise: Send + Sync {
    /// The rollback to a stack's last settled revision. Returns once it is decided, whatever the decision.
    ///
    /// # Errors
    /// If it could not be computed or decided; in words, for the log.
    async fn roll_back(&self, leadership: &Leadership, stack: StackId) -> Result<(), String>;

    /// The same declaration, if values are known by now that say which resources there are. Whether that is decided: what else
    /// changes the stack may have to come to its end first.
    ///
    /// # Errors
    /// If it could not be computed or decided; in words, for the log.
    async fn expand(&self, leadership: &Leadership, stack: StackId) -> Result<bool, String>;
}

/// Rolls back what is due for as long as the leadership lasts.
pub(super) async fn run(
    replica: Replica,
    leadership: Leadership,
    rollbacks: Arc<dyn Revise>,
) -> Result<(), String> {
    let mut changes = replica.changes();
    let mut due: BTreeSet<StackId> = all_due(&replica);
    let mut resting: BTreeMap<StackId, Instant> = BTreeMap::new();
    loop {
        let now = Instant::now();
        resting.retain(|stack, until| *until > now && due.contains(stack));
        for stack in ready(&replica, &mut due) {
            if resting.contains_key(&stack) {
                continue;
            }
            anneal_telemetry::info!(%stack, "rolling back");
            if let Err(error) = rollbacks.roll_back(&leadership, stack).await {
                anneal_telemetry::warn!(%stack, error, "the rollback was not decided; trying again");
                resting.insert(stack, Instant::now() + AGAIN);
            }
        }
        let rested = resting.values().min().copied();
        tokio::select! {
            () = tokio::time::sleep_until(rested.unwrap_or(now)), if rested.is_some() => {}
            seen = changes.recv() => match seen {
                Ok(changes) if !changes.all => {
                    let halted = changes.events.iter().filter(|event| halts(event));
                    due.extend(halted.filter_map(|event| event.stack));
                }
                Ok(_) | Err(broadcast::error::RecvError::Lagged(_)) => due = all_due(&replica),
                Err(broadcast::error::RecvError::Closed) => return Ok(()),
            }
        }
    }
}

/// Those of the due that may go back now. What is due and paused, or has not been taken in yet, stays in the set: its
/// time comes with some later entry. What is due no more leaves it.
fn ready(replica: &Replica, due: &mut BTreeSet<StackId>) -> Vec<StackId> {
    replica.read(|machine| {
        due.retain(|stack| machine.stack(*stack).is_some_and(|stack| is_due(&stack)));
        let goes = |stack: &&StackId| {
            let stops = machine.stack(**stack).and_then(|stack| stack.stops);
            stops == Some(StackStops::RollbackDue)
        };
        due.iter().filter(goes).copied().collect()
    })
}

fn halts(event: &Event) -> bool {
    matches!(event.kind, EventKind::Halted | EventKind::Failed)
}

fn is_due(stack: &StackView<'_>) -> bool {
    stack.row.stop == Some(Stop::RollbackDue)
}

fn all_due(replica: &Replica) -> BTreeSet<StackId> {
    replica.read(|machine| {
        let due = machine.stacks().filter(is_due);
        due.map(|stack| stack.id).collect()
    })
}
