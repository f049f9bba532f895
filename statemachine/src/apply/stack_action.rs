//! Tracks each stack's last operation (such as create or update) and its result, and the list of
//! recently deleted stacks.
//!
//! This information is shown to users, and is used to detect that a stack is still being suspended.
//! The convergence rules never read it.

use crate::command::StackAction;
use crate::context::ApplyContext;
use crate::event::EventKind;
use crate::id::{RequestId, StackId, Text};
use crate::level::Feature;
use crate::message::Message;
use crate::row::{
    DeletedStackRow, LastAction, RowKey, RowValue, Snapshot, StackActionResult, StopReason,
};
use crate::state::Stack;

/// Maximum number of deleted stacks to keep a record of. The oldest record is evicted first.
const MAX_DELETED_STACKS: usize = 1000;

impl ApplyContext<'_> {
    /// Records that a stack-level action starts with the current log entry.
    pub(crate) fn begin_action(&mut self, id: StackId, action: StackAction) {
        self.set_check_credentials(id, None);
        if self.state.has(Feature::StackActionHistory) && action != StackAction::Expand {
            self.edit_stack(id).last_action = Some(LastAction {
                action,
                since: self.index,
                result: None,
                wall_ms: self.stamp.wall_ms,
            });
        }
    }

    pub(crate) fn end_action(&mut self, id: StackId, end: StackActionResult) {
        self.set_check_credentials(id, None);
        if let Some(last) = &mut self.edit_stack(id).last_action {
            last.result = Some(end);
        }
    }

    /// Stops the stack after a failure or timeout. The stack action is marked as failed
    /// immediately, even if provider calls are still running.
    pub(crate) fn stop_stack(&mut self, id: StackId, stop: StopReason, message: Message) {
        self.edit_stack(id).stop = Some(stop);
        self.fail_action(id);
        self.emit(Some(id), EventKind::Halted, message);
    }

    /// Marks the stack's running operation, such as a create or update, as failed. A running drift
    /// check is not affected, because only `EndCheck` ends a drift check.
    pub(crate) fn fail_action(&mut self, id: StackId) {
        let in_progress =
            |last: LastAction| last.result.is_none() && last.action != StackAction::Check;
        if self
            .state
            .stack(id)
            .row
            .last_action
            .is_some_and(in_progress)
        {
            self.end_action(id, StackActionResult::Failed);
        }
    }

    /// If the stack's last operation, such as a create or update, has failed, marks that operation
    /// as in progress again. Does nothing if the stack has converged.
    pub(crate) fn resume_action(&mut self, id: StackId) {
        let stack = self.state.stack(id);
        let has_failed = |last: &LastAction| last.result == Some(StackActionResult::Failed);
        if !stack.converged && stack.row.last_action.as_ref().is_some_and(has_failed) {
            let last = &mut self.edit_stack(id).last_action;
            *last = last.map(|last| LastAction {
                result: None,
                ..last
            });
        }
    }

    /// Ends the stack's current operation, such as a create or update. The operation succeeds if
    /// the stack has converged, and fails if the stack is stuck. Returns `true` on success.
    ///
    /// A running drift check is not affected. Only `EndCheck` ends a drift check.
    pub(crate) fn conclude_action(
        &mut self,
        id: StackId,
        converged: bool,
        was_converged: bool,
    ) -> bool {
        let stack = self.state.stack(id);
        let Some(last) = stack.row.last_action.filter(|_| stack.row.owns_name) else {
            return false;
        };
        let in_progress = last.result.is_none() && last.action != StackAction::Check;
        if converged {
            // The stack has converged, so mark its last operation as complete. This includes an
            // operation that had failed, if the stack has only now recovered.
            let completes =
                in_progress || (last.result == Some(StackActionResult::Failed) && !was_converged);
            if completes {
                self.end_action(id, StackActionResult::Complete);
            }
            return completes;
        }
        let awaits_leader = self.state.is_suspension_step_due(stack) && !stack.row.paused;
        if in_progress && !awaits_leader && is_stuck(stack) {
            self.end_action(id, StackActionResult::Failed);
            self.emit(Some(id), EventKind::Stuck, Message::Stuck);
        }
        false
    }

    /// Starts a drift check. Returns `true` if another operation, such as an update, is already in
    /// progress.
    ///
    /// The check runs in either case, but becomes the stack's `last_action` only if no other
    /// operation is in progress.
    pub(crate) fn begin_check(&mut self, id: StackId, credentials: Option<Text>) -> bool {
        let last = self.state.stack(id).row.last_action;
        let is_busy = last.is_some_and(|last| last.result.is_none());
        if !is_busy {
            self.begin_action(id, StackAction::Check);
            self.set_check_credentials(id, credentials);
        }
        self.emit(Some(id), EventKind::Checking, Message::CheckStarted);
        is_busy
    }

    /// Sets the credentials of a check, unless a deletion still needs its own.
    fn set_check_credentials(&mut self, id: StackId, credentials: Option<Text>) {
        let row = &self.state.stack(id).row;
        if !row.deleting && row.caller_credentials != credentials {
            self.edit_stack(id).caller_credentials = credentials;
        }
    }

    /// Records the result of the drift check that began at the log index `start_index`.
    ///
    /// Returns `true` if the result was ignored. This happens if no such check was requested, or if
    /// another operation on the stack has superseded the check.
    pub(crate) fn end_check(
        &mut self,
        id: StackId,
        start_index: u64,
        findings: Option<Text>,
    ) -> bool {
        let last = self.state.stack(id).row.last_action;
        let in_progress = last.is_some_and(|last| last.result.is_none());
        let is_this_check = last.is_some_and(|action| {
            action.action == StackAction::Check && action.since == start_index
        });
        if in_progress && !is_this_check {
            return true;
        }
        if !in_progress {
            if start_index != 0 {
                return true;
            }
            self.begin_action(id, StackAction::Check);
        }
        self.end_action(
            id,
            findings
                .as_ref()
                .map_or(StackActionResult::Complete, |_| StackActionResult::Failed),
        );
        let message = findings
            .as_ref()
            .map_or(Message::CheckPassed, Message::external);
        self.emit(Some(id), EventKind::Checked, message);
        false
    }

    /// Takes a snapshot of the stack's current revision.
    ///
    /// If the stack's last operation succeeded, `last_action` becomes `Snapshot`. Otherwise
    /// `last_action` keeps showing the failed or running operation.
    pub(crate) fn take_snapshot(
        &mut self,
        id: StackId,
        request: RequestId,
        name: Text,
        has_data: bool,
    ) -> bool {
        let wall_ms = self.stamp.wall_ms;
        let last = self.state.stack(id).row.last_action;
        let is_complete = last.is_some_and(|last| last.result == Some(StackActionResult::Complete));
        if is_complete {
            self.begin_action(id, StackAction::Snapshot);
            self.end_action(id, StackActionResult::Complete);
        }
        self.emit(Some(id), EventKind::SnapshotTaken, Message::SnapshotTaken);
        if !is_complete {
            self.set_event_action(None);
        }
        let row = self.edit_stack(id);
        row.snapshots.push(Snapshot {
            id: request,
            name,
            revision: row.revision,
            wall_ms,
            has_data,
        });
        false
    }

    /// Deletes a snapshot. Returns `true` if the snapshot did not exist.
    pub(crate) fn delete_snapshot(&mut self, id: StackId, snapshot: RequestId) -> bool {
        let snapshots = &mut self.edit_stack(id).snapshots;
        let before = snapshots.len();
        snapshots.retain(|existing| existing.id != snapshot);
        snapshots.len() == before
    }

    /// Adds a stack that is about to be removed to the list of deleted stacks.
    pub(crate) fn record_deleted_stack(&mut self, id: StackId) {
        let row = &self.state.stack(id).row;
        if !row.owns_name || !self.state.has(Feature::StackActionHistory) {
            return;
        }
        let deleted = DeletedStackRow {
            namespace: row.namespace.clone(),
            name: row.name.clone(),
            revision: row.revision,
            tags: row.options.tags.clone(),
            created_wall_ms: row.created_wall_ms,
            deleted_wall_ms: self.stamp.wall_ms,
            abandoned: row.abandoning && self.state.has(Feature::StatePublishing),
        };
        self.put(
            RowKey::DeletedStack(id),
            RowValue::DeletedStack(Box::new(deleted.clone())),
        );
        self.state.deleted_stacks.insert(id, deleted);
        if self.state.deleted_stacks.len() > MAX_DELETED_STACKS {
            let deleted = self.state.deleted_stacks.iter();
            let oldest = deleted.min_by_key(|(id, deleted)| (deleted.deleted_wall_ms, **id));
            let oldest = *oldest
                .expect("the list of deleted stacks is over its limit, so it is not empty")
                .0;
            self.state.deleted_stacks.remove(&oldest);
            self.remove(RowKey::DeletedStack(oldest));
        }
    }
}

/// Returns whether the stack can make no progress: no action is running, and every action that is
/// not blocked has failed. Engine availability is ignored, because an engine may register later.
fn is_stuck(stack: &Stack) -> bool {
    let expires_history = stack.row.deleting && !stack.expired_history.is_empty();
    let is_empty = stack.row.deleting && stack.names.is_empty();
    if stack.running > 0 || stack.has_pending_changes() || expires_history || is_empty {
        return false;
    }
    if stack.row.paused {
        return stack.row.cancelling;
    }
    match stack.row.stop {
        Some(StopReason::RollbackDue) => false,
        Some(StopReason::Halted | StopReason::TimedOut) => true,
        None => stack.lanes.iter().all(|lane| lane.count <= lane.failed),
    }
}
