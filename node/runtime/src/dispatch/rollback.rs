//! Proposes automatic rollbacks.
//!
//! This module only finds the stacks that are marked for rollback, and retries failed attempts.
//! `AutoReviser` computes the rollback, and the state machine checks that it is still needed.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use anneal_statemachine::event::{Event, EventKind};
use anneal_statemachine::id::StackId;
use anneal_statemachine::outcome::StackBlocker;
use anneal_statemachine::row::StopReason;
use anneal_statemachine::view::StackView;
use anneal_store::replica::{Leadership, Replica};
use async_trait::async_trait;
use tokio::sync::broadcast;
use tokio::time::Instant;

use super::failing_stacks::FailingStacks;

/// Delay before a failed rollback is retried. A shorter delay would gain little: the failure may
/// need operator action, and other work continues in the meantime.
const RETRY_DELAY: Duration = Duration::from_secs(1);

/// Computes and proposes the revisions that the cluster creates automatically.
#[async_trait]
pub trait AutoReviser: Send + Sync {
    /// Proposes a rollback to the stack's last settled revision. Returns once the proposal is
    /// committed, whether it was accepted or rejected.
    ///
    /// # Errors
    ///
    /// Returns an error message for logging if the rollback could not be computed or committed.
    async fn roll_back(&self, leadership: &Leadership, stack: StackId) -> Result<(), String>;

    /// Recompiles the stack's template with values that were unknown at submission, such as a
    /// group's `count`. Returns `false` if another change to the stack must finish first.
    ///
    /// # Errors
    ///
    /// Returns an error message for logging if the revision could not be computed or committed.
    async fn expand(&self, leadership: &Leadership, stack: StackId) -> Result<bool, String>;
}

/// Rolls back the stacks that are due for a rollback, until the leadership ends.
pub(super) async fn run(
    replica: Replica,
    leadership: Leadership,
    rollbacks: Arc<dyn AutoReviser>,
) -> Result<(), String> {
    let mut changes = replica.changes();
    let mut due: BTreeSet<StackId> = all_due(&replica);
    let mut failing = FailingStacks::new(replica.alarms(), "rollback_failed");
    let mut backoffs: BTreeMap<StackId, Instant> = BTreeMap::new();
    loop {
        let now = Instant::now();
        backoffs.retain(|stack, until| *until > now && due.contains(stack));
        for stack in ready_for_rollback(&replica, &mut due) {
            if backoffs.contains_key(&stack) {
                continue;
            }
            anneal_telemetry::info!(%stack, "rolling back");
            let result = rollbacks.roll_back(&leadership, stack).await;
            failing.record(stack, result.is_err());
            if let Err(error) = result {
                anneal_telemetry::warn!(%stack, error, "failed to start rollback; retrying");
                backoffs.insert(stack, Instant::now() + RETRY_DELAY);
            }
        }
        failing.report(&due);
        let next_retry = backoffs.values().min().copied();
        tokio::select! {
            () = tokio::time::sleep_until(next_retry.unwrap_or(now)), if next_retry.is_some() => {}
            received = changes.recv() => match received {
                Ok(changes) if !changes.all => {
                    let halted = changes.events.iter().filter(|event| may_trigger_rollback(event));
                    due.extend(halted.filter_map(|event| event.stack));
                }
                Ok(_) | Err(broadcast::error::RecvError::Lagged(_)) => due = all_due(&replica),
                Err(broadcast::error::RecvError::Closed) => return Ok(()),
            }
        }
    }
}

/// Returns the stacks in `due` that can be rolled back now, and removes stacks that are no longer
/// due. A stack that is paused or still has a pending change stays in `due`, to be checked again
/// when more log entries are applied.
fn ready_for_rollback(replica: &Replica, due: &mut BTreeSet<StackId>) -> Vec<StackId> {
    replica.read(|machine| {
        due.retain(|stack| machine.stack(*stack).is_some_and(|stack| is_due(&stack)));
        let can_start = |stack: &&StackId| {
            let stops = machine.stack(**stack).and_then(|stack| stack.blocker);
            stops == Some(StackBlocker::RollbackDue)
        };
        due.iter().filter(can_start).copied().collect()
    })
}

fn may_trigger_rollback(event: &Event) -> bool {
    matches!(event.kind, EventKind::Halted | EventKind::Failed)
}

fn is_due(stack: &StackView<'_>) -> bool {
    stack.row.stop == Some(StopReason::RollbackDue)
}

fn all_due(replica: &Replica) -> BTreeSet<StackId> {
    replica.read(|machine| {
        let due = machine.stacks().filter(is_due);
        due.map(|stack| stack.id).collect()
    })
}
