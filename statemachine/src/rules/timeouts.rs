//! Stack timeouts. Deadlines use the state machine's clock, and are suspended while the stack or
//! the cluster is paused.

use crate::command::OnFailure;
use crate::context::ApplyContext;
use crate::id::StackId;
use crate::message::Message;
use crate::row::{Deadline, StopReason};

impl ApplyContext<'_> {
    /// Starts the stack's timeout for a new change.
    pub(crate) fn start_timeout(&mut self, stack: StackId) {
        let now_ms = self.stamp.state_ms;
        let is_paused = self.state.cluster.paused;
        let row = self.edit_stack(stack);
        let timeout_ms = row.options.timeout_ms;
        row.deadline = timeout_ms.map(|ms| {
            if is_paused {
                Deadline::Remaining(ms)
            } else {
                Deadline::At(now_ms.saturating_add(ms))
            }
        });
    }

    /// Suspends the stack's timeout and stores the remaining time.
    pub(crate) fn suspend_timeout(&mut self, stack: StackId) {
        let now_ms = self.stamp.state_ms;
        let row = self.edit_stack(stack);
        if let Some(Deadline::At(at_ms)) = row.deadline {
            row.deadline = Some(Deadline::Remaining(at_ms.saturating_sub(now_ms)));
        }
    }

    /// Resumes the stack's timeout, unless the cluster is paused.
    pub(crate) fn resume_timeout(&mut self, stack: StackId) {
        if self.state.cluster.paused {
            return;
        }
        let now_ms = self.stamp.state_ms;
        let row = self.edit_stack(stack);
        if let Some(Deadline::Remaining(remaining_ms)) = row.deadline {
            row.deadline = Some(Deadline::At(now_ms.saturating_add(remaining_ms)));
        }
    }

    /// Stops the stack, or schedules a rollback, after its timeout has expired.
    pub(crate) fn time_out(&mut self, stack: StackId) {
        let row = self.edit_stack(stack);
        row.deadline = None;
        if row.stop.is_some() {
            return;
        }
        let should_roll_back = row.options.on_failure == OnFailure::Rollback
            && !row.deleting
            && !row.rolling_back
            && !row.has_gone_live();
        let stop = if should_roll_back {
            StopReason::RollbackDue
        } else {
            StopReason::TimedOut
        };
        self.stop_stack(stack, stop, Message::StackTimedOut);
    }
}
