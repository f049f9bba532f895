//! Timeouts of stacks: deadlines in state time, which stand still while the stack or the cluster is paused.

use crate::command::OnFailure;
use crate::context::ApplyContext;
use crate::id::StackId;
use crate::message::Message;
use crate::row::{Deadline, Stop};

impl ApplyContext<'_> {
    /// A change begins: its timeout runs from now.
    pub(crate) fn start_timeout(&mut self, stack: StackId) {
        let now_ms = self.stamp.state_ms;
        let stands = self.state.cluster.paused;
        let row = self.edit_stack(stack);
        let timeout_ms = row.options.timeout_ms;
        row.deadline = timeout_ms.map(|ms| match stands {
            true => Deadline::Left(ms),
            false => Deadline::At(now_ms.saturating_add(ms)),
        });
    }

    /// Time stands still.
    pub(crate) fn hold_timeout(&mut self, stack: StackId) {
        let now_ms = self.stamp.state_ms;
        let row = self.edit_stack(stack);
        if let Some(Deadline::At(at_ms)) = row.deadline {
            row.deadline = Some(Deadline::Left(at_ms.saturating_sub(now_ms)));
        }
    }

    /// Time goes on, unless the whole cluster is paused.
    pub(crate) fn resume_timeout(&mut self, stack: StackId) {
        if self.state.cluster.paused {
            return;
        }
        let now_ms = self.stamp.state_ms;
        let row = self.edit_stack(stack);
        if let Some(Deadline::Left(left_ms)) = row.deadline {
            row.deadline = Some(Deadline::At(now_ms.saturating_add(left_ms)));
        }
    }

    /// The stack's timeout has passed.
    pub(crate) fn time_out(&mut self, stack: StackId) {
        let row = self.edit_stack(stack);
        row.deadline = None;
        if row.stop.is_some() {
            return;
        }
        let heal = row.settled_revision == row.revision;
        let back = row.options.on_failure == OnFailure::Rollback
            && !row.deleting
            && !row.rolling_back
            && !heal;
        let stop = match back {
            true => Stop::RollbackDue,
            false => Stop::TimedOut,
        };
        self.stop_stack(stack, stop, Message::StackTimedOut);
    }
}
