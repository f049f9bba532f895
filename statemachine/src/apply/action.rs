//! What was last done to a stack as a whole, and how that stands; and which stacks are gone. All of it is for people and their
//! tools: no rule looks at it.

use crate::command::StackAction;
use crate::context::ApplyContext;
use crate::event::EventKind;
use crate::id::{RequestId, StackId, Text};
use crate::level::Feature;
use crate::message::Message;
use crate::row::{End, GoneRow, LastAction, RowKey, RowValue, Snapshot, Stop};
use crate::state::Stack;

/// Stacks that are remembered after they are gone. Those that went first are forgotten first.
const GONE_KEPT: usize = 1000;

impl ApplyContext<'_> {
    /// An action of the whole stack begins with this entry.
    pub(crate) fn begin_action(&mut self, id: StackId, action: StackAction) {
        if self.state.has(Feature::ActionsAreKept) && action != StackAction::Expand {
            self.edit_stack(id).last_action = Some(LastAction {
                action,
                since: self.index,
                end: None,
                wall_ms: self.stamp.wall_ms,
            });
        }
    }

    pub(crate) fn end_action(&mut self, id: StackId, end: End) {
        if let Some(last) = &mut self.edit_stack(id).last_action {
            last.end = Some(end);
        }
    }

    /// A failure or the timeout stops the stack. Its action has failed from here on, also while what runs comes to its end.
    pub(crate) fn stop_stack(&mut self, id: StackId, stop: Stop, message: Message) {
        self.edit_stack(id).stop = Some(stop);
        self.fail_action(id);
        self.emit(Some(id), EventKind::Halted, message);
    }

    /// Nothing can make a success of the action any more. A check ends when it says so.
    pub(crate) fn fail_action(&mut self, id: StackId) {
        let is_open = |last: LastAction| last.end.is_none() && last.action != StackAction::Check;
        if self.state.stack(id).row.last_action.is_some_and(is_open) {
            self.end_action(id, End::Failed);
        }
    }

    /// An action that had failed goes on.
    pub(crate) fn take_up_action(&mut self, id: StackId) {
        let stack = self.state.stack(id);
        let has_failed = |last: &LastAction| last.end == Some(End::Failed);
        if !stack.converged && stack.row.last_action.as_ref().is_some_and(has_failed) {
            let last = &mut self.edit_stack(id).last_action;
            *last = last.map(|last| LastAction { end: None, ..last });
        }
    }

    /// Ends the action if this entry has brought it to its end. True: it is complete. A check ends when it says so.
    pub(crate) fn conclude_action(&mut self, id: StackId, converged: bool, was: bool) -> bool {
        let stack = self.state.stack(id);
        let Some(last) = stack.row.last_action.filter(|_| stack.row.named) else {
            return false;
        };
        let is_open = last.end.is_none() && last.action != StackAction::Check;
        if converged {
            // What had failed was mended.
            let completes = is_open || (last.end == Some(End::Failed) && !was);
            if completes {
                self.end_action(id, End::Complete);
            }
            return completes;
        }
        if is_open && is_stuck(stack) {
            self.end_action(id, End::Failed);
            self.emit(Some(id), EventKind::Stuck, Message::Stuck);
        }
        false
    }

    /// A check of a stack that is busy otherwise is made all the same, and not told as what was last done to it.
    pub(crate) fn begin_check(&mut self, id: StackId) -> bool {
        let last = self.state.stack(id).row.last_action;
        let is_busy = last.is_some_and(|last| last.end.is_none());
        if !is_busy {
            self.begin_action(id, StackAction::Check);
        }
        self.emit(Some(id), EventKind::Checking, Message::CheckStarted);
        is_busy
    }

    /// True: nobody asked for it, or something else was done to the stack since.
    pub(crate) fn end_check(&mut self, id: StackId, begun: u64, found: Option<Text>) -> bool {
        let last = self.state.stack(id).row.last_action;
        let is_open = last.is_some_and(|last| last.end.is_none());
        let is_its_own =
            last.is_some_and(|it| it.action == StackAction::Check && it.since == begun);
        if is_open && !is_its_own {
            return true;
        }
        if !is_open {
            if begun != 0 {
                return true;
            }
            self.begin_action(id, StackAction::Check);
        }
        self.end_action(id, found.as_ref().map_or(End::Complete, |_| End::Failed));
        let message = found
            .as_ref()
            .map_or(Message::CheckPassed, Message::external);
        self.emit(Some(id), EventKind::Checked, message);
        false
    }

    /// It is told as what was last done to the stack, unless that is still to come to a good end.
    pub(crate) fn take_snapshot(&mut self, id: StackId, request: RequestId, name: Text) -> bool {
        let wall_ms = self.stamp.wall_ms;
        let last = self.state.stack(id).row.last_action;
        let is_over = last.is_some_and(|last| last.end == Some(End::Complete));
        if is_over {
            self.begin_action(id, StackAction::Snapshot);
            self.end_action(id, End::Complete);
        }
        self.emit(Some(id), EventKind::SnapshotTaken, Message::SnapshotTaken);
        if !is_over {
            self.tell_action(None);
        }
        let row = self.edit_stack(id);
        row.snapshots.push(Snapshot {
            id: request,
            name,
            revision: row.revision,
            wall_ms,
        });
        false
    }

    /// True: there was none of this id.
    pub(crate) fn delete_snapshot(&mut self, id: StackId, snapshot: RequestId) -> bool {
        let snapshots = &mut self.edit_stack(id).snapshots;
        let before = snapshots.len();
        snapshots.retain(|known| known.id != snapshot);
        snapshots.len() == before
    }

    /// Remembers a stack that is about to go.
    pub(crate) fn remember_gone(&mut self, id: StackId) {
        let row = &self.state.stack(id).row;
        if !row.named || !self.state.has(Feature::ActionsAreKept) {
            return;
        }
        let gone = GoneRow {
            namespace: row.namespace.clone(),
            name: row.name.clone(),
            revision: row.revision,
            tags: row.options.tags.clone(),
            created_wall_ms: row.created_wall_ms,
            deleted_wall_ms: self.stamp.wall_ms,
        };
        self.put(RowKey::Gone(id), RowValue::Gone(Box::new(gone.clone())));
        self.state.gone.insert(id, gone);
        if self.state.gone.len() > GONE_KEPT {
            let gone = self.state.gone.iter();
            let first = gone.min_by_key(|(id, gone)| (gone.deleted_wall_ms, **id));
            let first = *first.expect("there are many").0;
            self.state.gone.remove(&first);
            self.remove(RowKey::Gone(first));
        }
    }
}

/// Nothing runs, and nothing starts that has not failed before. Whether engines are there does not matter: they may come.
fn is_stuck(stack: &Stack) -> bool {
    let forgets = stack.row.deleting && !stack.forgotten_past.is_empty();
    let is_gone = stack.row.deleting && stack.names.is_empty();
    if stack.running > 0 || stack.takes_in() || forgets || is_gone {
        return false;
    }
    if stack.row.paused {
        return stack.row.cancelling;
    }
    match stack.row.stop {
        Some(Stop::RollbackDue) => false,
        Some(Stop::Halted | Stop::TimedOut) => true,
        None => stack.lanes.iter().all(|lane| lane.count <= lane.behind),
    }
}
