//! Changing a stack: create, update, patch, rollback, delete, pause, resume, cancel. A new revision
//! never waits for an old one.

mod check;
mod revise;

use crate::command::{Change, ChangeStack, Difference};
use crate::context::ApplyContext;
use crate::event::EventKind;
use crate::id::{Revision, StackId, Text};
use crate::message::Message;
use crate::outcome::{Outcome, Rejection, StackAnswer};
use crate::row::{End, Pending};
use crate::state::Tally;

/// How a revision came about.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Cause {
    /// A person's declaration.
    Declared,
    /// Back to an earlier revision; automatically, if set.
    Rollback(Revision, bool),
}

impl Cause {
    /// An automatic rollback undoes the failed revision whole, with what that one protected.
    pub(crate) fn undoes(self) -> bool {
        matches!(self, Cause::Rollback(_, true))
    }
}

impl ApplyContext<'_> {
    pub(crate) fn change_stack(&mut self, change: ChangeStack) -> Outcome {
        let ChangeStack {
            request,
            namespace,
            name,
            by,
            change,
        } = change;
        self.by = by;
        self.action = change.action();
        if let Change::Create { difference } = change {
            return match self.check_create(&namespace, &name, &difference) {
                Ok(declared) => self.create(namespace, name, difference, declared),
                Err(rejection) => Outcome::Rejected(rejection),
            };
        }
        let Some(id) = self.state.stack_named(&namespace, &name) else {
            return Outcome::Rejected(Rejection::StackNotFound { name });
        };
        // A difference that has to wait is staged under its request. What somebody else staged under that must not mix with it.
        if let Some(stage) = self.state.stages.get(&request) {
            return Outcome::Rejected(Rejection::StageIncomplete {
                stage: request,
                present: stage.row.parts,
                expected: 0,
            });
        }
        let answer = match change {
            Change::Create { .. } => unreachable!("creates were dealt with above"),
            Change::Update { base, difference } => {
                self.update(id, request, base, difference, Cause::Declared)
            }
            Change::Rollback {
                base,
                to,
                difference,
                failed,
            } => self.roll_back(id, request, base, to, difference, failed),
            Change::Delete { base } => self.delete_stack(id, base, false),
            Change::Abandon { base } => self.delete_stack(id, base, true),
            Change::Pause => Ok(self.pause(id)),
            Change::Resume => Ok(self.resume(id)),
            Change::Cancel { lets_finish } => Ok(self.cancel(id, lets_finish)),
            Change::BeginCheck => Ok(self.begin_check(id)),
            Change::EndCheck { begun, found } => Ok(self.end_check(id, begun, found)),
            Change::TakeSnapshot { name } => Ok(self.take_snapshot(id, request, name)),
            Change::DeleteSnapshot { id: snapshot } => Ok(self.delete_snapshot(id, snapshot)),
        };
        match answer {
            Ok(unchanged) => self.answer(id, unchanged),
            Err(rejection) => Outcome::Rejected(rejection),
        }
    }

    pub(crate) fn answer(&self, id: StackId, unchanged: bool) -> Outcome {
        Outcome::Stack(StackAnswer {
            stack: id,
            revision: self.state.stack(id).row.revision,
            unchanged,
        })
    }

    fn create(
        &mut self,
        namespace: Text,
        name: Text,
        mut difference: Difference,
        declared: Tally,
    ) -> Outcome {
        let id = self.add_stack(namespace, name);
        let revision = self.revise(id, &difference, Cause::Declared, declared);
        self.take_difference(id, revision, &difference);
        self.import_with(id, std::mem::take(&mut difference.imports));
        self.answer(id, false)
    }

    fn update(
        &mut self,
        id: StackId,
        request: crate::id::RequestId,
        base: Revision,
        mut difference: Difference,
        cause: Cause,
    ) -> Result<bool, Rejection> {
        self.check_base(id, base)?;
        if difference == Difference::default()
            && cause == Cause::Declared
            && !self.state.stack(id).row.deleting
        {
            self.take_unchanged(id);
            return Ok(true);
        }
        let declared = self.check_difference(id, &difference, cause)?;
        let waits = self.state.stack(id).takes_in();
        let revision = self.revise(id, &difference, cause, declared);
        if waits {
            self.stage_difference(id, request, revision, &difference);
        } else {
            self.take_difference(id, revision, &difference);
        }
        self.import_with(id, std::mem::take(&mut difference.imports));
        Ok(false)
    }

    /// An unchanged declaration forgets failures. It is no new revision, so a pause stays.
    fn take_unchanged(&mut self, id: StackId) {
        self.begin_action(id, self.action);
        if self.state.stack(id).converged {
            self.end_action(id, End::Complete);
        }
        self.emit(Some(id), EventKind::Unchanged, Message::Unchanged);
        self.give_up_marked(id);
        self.clear_failures(id);
        self.arm_all_hooks(id);
        self.start_timeout(id);
        if self.state.stack(id).row.paused {
            self.hold_timeout(id);
        }
    }

    fn roll_back(
        &mut self,
        id: StackId,
        request: crate::id::RequestId,
        base: Revision,
        to: Revision,
        difference: Difference,
        failed: Option<Revision>,
    ) -> Result<bool, Rejection> {
        self.check_rollback(id, to, failed)?;
        let row = &self.state.stack(id).row;
        let is_told = difference.action.is_some();
        if to == row.revision && !row.deleting && failed.is_none() && !is_told {
            // Nothing is to be done. It is decided here all the same: an answer that nobody remembers would let an earlier
            // attempt that was delayed go back to what is an old revision by then.
            self.check_base(id, base)?;
            return Ok(true);
        }
        self.update(
            id,
            request,
            base,
            difference,
            Cause::Rollback(to, failed.is_some()),
        )
    }

    /// `leaves`: what it has made stays where it is.
    fn delete_stack(
        &mut self,
        id: StackId,
        base: Option<Revision>,
        leaves: bool,
    ) -> Result<bool, Rejection> {
        if let Some(base) = base {
            self.check_base(id, base)?;
        }
        self.check_delete(id)?;
        let row = &self.state.stack(id).row;
        if row.deleting && (row.abandoning || !leaves) {
            self.take_unchanged(id);
            return Ok(true);
        }
        let (nothing, declared) = (Difference::default(), Tally::default());
        let revision = self.revise(id, &nothing, Cause::Declared, declared);
        let row = self.edit_stack(id);
        row.deleting = true;
        row.abandoning = leaves;
        row.queue.push(Pending::Clear {
            revision,
            after: None,
        });
        self.state.queues.insert(id);
        let message = match leaves {
            true => Message::Abandoning,
            false => Message::Deleting,
        };
        self.emit(Some(id), EventKind::Deleting, message);
        self.work_off(id, self.items_per_entry());
        Ok(false)
    }

    fn pause(&mut self, id: StackId) -> bool {
        let row = self.edit_stack(id);
        let unchanged = std::mem::replace(&mut row.paused, true);
        self.hold_timeout(id);
        if !unchanged {
            self.emit(Some(id), EventKind::Paused, Message::ActionsStopped);
        }
        unchanged
    }

    /// `lets_finish`: what runs comes to its own end.
    fn cancel(&mut self, id: StackId, lets_finish: bool) -> bool {
        let row = self.edit_stack(id);
        let unchanged = row.paused && (row.cancelling || lets_finish);
        row.paused = true;
        row.cancelling |= !lets_finish;
        self.hold_timeout(id);
        self.fail_action(id);
        if !unchanged {
            self.emit(Some(id), EventKind::Cancelled, Message::ActionsStopped);
        }
        unchanged
    }

    fn resume(&mut self, id: StackId) -> bool {
        let row = self.edit_stack(id);
        let unchanged = !row.paused;
        row.paused = false;
        row.cancelling = false;
        self.resume_timeout(id);
        self.take_up_action(id);
        if !unchanged {
            self.emit(Some(id), EventKind::Resumed, Message::Resumed);
        }
        unchanged
    }
}
