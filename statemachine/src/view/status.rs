//! Resource phases, per-phase counts and stack statuses.

use crate::StateMachine;
use crate::id::StackId;
use crate::rules::takeover::takeover_ms;
use crate::state::{Stack, State};

/// The overall status of a stack.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Status {
    /// Actions are running or can still start.
    Converging,
    /// All resources are settled, and no instances are left to delete.
    Converged,
    /// The stack cannot make further progress.
    Failed,
    /// The stack is paused and starts no new actions.
    Paused,
    /// The stack is being deleted.
    Deleting,
    /// The stack no longer exists. Only appears in responses about deleted stacks.
    Deleted,
}

impl Status {
    /// Returns the status's name as shown in listings.
    pub fn as_str(self) -> &'static str {
        match self {
            Status::Converging => "converging",
            Status::Converged => "converged",
            Status::Failed => "failed",
            Status::Paused => "paused",
            Status::Deleting => "deleting",
            Status::Deleted => "deleted",
        }
    }
}

impl StateMachine {
    /// Returns whether the stack is partway through being suspended. Suspending can take several
    /// revisions, and this is `true` until the last of them is committed.
    pub fn is_suspending(&self, id: StackId) -> bool {
        let stack = self.state.stacks.get(&id);
        stack.is_some_and(|stack| self.state.is_suspending(stack))
    }

    /// Returns whether the leader must propose the next step of suspending the stack. Each step is
    /// a revision, and is due once the previous revision has settled.
    pub fn is_suspension_step_due(&self, id: StackId) -> bool {
        let stack = self.state.stacks.get(&id);
        stack.is_some_and(|stack| self.state.is_suspension_step_due(stack))
    }
}

/// Computes the status of a stack from the current state alone.
pub(crate) fn status_of(state: &State, stack: &Stack) -> Status {
    // Objects on a host without a live engine cannot be verified, so such a stack is not converged.
    if stack.converged && state.lost_host(stack).is_none() {
        return Status::Converged;
    }
    if stack.row.deleting {
        return Status::Deleting;
    }
    if stack.row.paused {
        return Status::Paused;
    }
    if can_progress(state, stack) {
        Status::Converging
    } else {
        Status::Failed
    }
}

/// Returns whether any action is running or can still start, including retries within the attempt
/// limit.
pub(crate) fn can_progress(state: &State, stack: &Stack) -> bool {
    use crate::outcome::StackBlocker;
    // The last phase of deleting a stack removes its revision history in batches. Count that as
    // progress although no action is running.
    let expires_history = stack.row.deleting && !stack.expired_history.is_empty();
    // An empty stack that is being deleted waits only for the leader to publish the empty state.
    let is_empty = stack.row.deleting && stack.names.is_empty();
    if stack.running > 0 || expires_history || is_empty {
        return true;
    }
    match stack.blocker() {
        // These blockers are temporary: the leader finishes applying the change, or proposes the
        // rollback, without an operator's help.
        Some(StackBlocker::ChangePending | StackBlocker::RollbackDue) => true,
        Some(_) => false,
        None => {
            let reachable = |lane: &crate::state::stack::Lane| {
                let offer = state.offer_in(&stack.row.namespace, &lane.type_name);
                let is_taken_over = |host| takeover_ms(state, stack, offer, host).is_some();
                lane.count > lane.failed
                    && (state.reachable(offer, lane.host.as_deref())
                        || lane.host.as_ref().is_some_and(is_taken_over))
            };
            stack.lanes.iter().any(reachable) || state.is_suspension_step_due(stack)
        }
    }
}
