//! Making a revision: what concerns the stack as a whole, and taking a difference in.

use crate::apply::change::Cause;
use crate::command::{Difference, StackAction};
use crate::context::ApplyContext;
use crate::event::EventKind;
use crate::id::{RequestId, Revision, StackId, Text};
use crate::message::Message;
use crate::row::{Pending, RevisionRow, RowKey, RowValue, StackRow};
use crate::state::stack::Past;
use crate::state::{Stack, Tally};

impl ApplyContext<'_> {
    pub(crate) fn add_stack(&mut self, namespace: Text, name: Text) -> StackId {
        let id = StackId(self.index);
        let wall_ms = self.stamp.wall_ms;
        let row = StackRow::new(namespace.clone(), name.clone(), self.index, wall_ms);
        self.state.stacks.insert(id, Stack::new(row));
        self.state
            .stack_names
            .entry(namespace)
            .or_default()
            .insert(name, id);
        self.edit_stack(id);
        id
    }

    /// Makes the next revision, by which so much is declared, as far as the stack as a whole is concerned.
    pub(crate) fn revise(
        &mut self,
        id: StackId,
        difference: &Difference,
        cause: Cause,
        declared: Tally,
    ) -> Revision {
        self.state.stack_mut(id).declared = declared;
        let row = &self.state.stack(id).row;
        let revision = row.revision.next();
        let rollback_to = match cause {
            Cause::Declared => None,
            Cause::Rollback(to, _) => Some(to),
        };
        let past = RevisionRow {
            head: row.head,
            parameters: row.parameters,
            options: row.options.clone(),
            wall_ms: self.stamp.wall_ms,
            rollback_to,
            by: self.by.clone(),
            trace: self.trace.clone(),
        };
        self.keep_past(id, revision, past);
        self.exchange_texts(id, difference);
        let wall_ms = self.stamp.wall_ms;
        let row = self.edit_stack(id);
        row.revision = revision;
        row.revised_wall_ms = wall_ms;
        row.deleting = false;
        row.abandoning = false;
        row.rolling_back = matches!(cause, Cause::Rollback(_, true));
        row.paused = false;
        row.cancelling = false;
        if let Some(options) = &difference.options {
            let has_changed = row.options.protect != options.protect;
            row.options = options.clone();
            if has_changed {
                self.protection_changes(id);
            }
        }
        self.clear_failures(id);
        if difference.declares() {
            self.arm_all_hooks(id);
        }
        self.start_timeout(id);
        self.wake_drifted(id);
        self.give_up_marked(id);
        self.begin_action(id, self.action);
        let author = self.by.clone();
        let message = match cause {
            Cause::Declared => Message::Revised {
                revision: revision.0,
                author,
            },
            Cause::Rollback(to, _) => Message::RolledBack {
                revision: revision.0,
                target: to.0,
                author,
            },
        };
        self.emit(Some(id), EventKind::Revised, message);
        if self.action == StackAction::Expand {
            self.tell_action(None);
        }
        revision
    }

    /// The past holds the head and parameters that it replaced.
    fn keep_past(&mut self, id: StackId, revision: Revision, row: RevisionRow) {
        for blob in [row.head, row.parameters].into_iter().flatten() {
            self.hold_blob(blob);
        }
        self.put(
            RowKey::Revision(id, revision),
            RowValue::Revision(Box::new(row.clone())),
        );
        let past = Past {
            row,
            items: Default::default(),
        };
        self.state.stack_mut(id).past.insert(revision, past);
    }

    fn exchange_texts(&mut self, id: StackId, difference: &Difference) {
        if let Some(head) = &difference.head {
            let before = self.state.stack(id).row.head;
            self.exchange_blob(before, head);
            self.edit_stack(id).head = Some(head.digest);
        }
        if let Some(parameters) = &difference.parameters {
            let before = self.state.stack(id).row.parameters;
            self.exchange_blob(before, parameters);
            self.edit_stack(id).parameters = Some(parameters.digest);
        }
    }

    /// Forgets failures, and what the stack did about them.
    pub(crate) fn clear_failures(&mut self, id: StackId) {
        self.edit_stack(id).stop = None;
        if !self.forgive(id, self.items_per_entry()) {
            self.edit_stack(id).queue.push(Pending::Forgive);
            self.state.queues.insert(id);
        }
    }

    /// Options may have changed what is done about drift.
    fn wake_drifted(&mut self, id: StackId) {
        let drifted: Vec<_> = self.state.stack(id).drifted.iter().copied().collect();
        for instance in drifted {
            let owner = self.state.instance(instance).row.resource;
            self.enqueue(owner);
        }
    }

    /// Takes a difference in at once: it is bounded by the size of an entry.
    pub(crate) fn take_difference(
        &mut self,
        id: StackId,
        revision: Revision,
        difference: &Difference,
    ) {
        for item in &difference.set {
            let desired = self.take_item(item, revision);
            self.desire(id, &item.name, Some(desired), revision);
        }
        for name in &difference.remove {
            self.desire(id, name, None, revision);
        }
    }

    /// Puts a difference behind those that are still being taken in.
    pub(crate) fn stage_difference(
        &mut self,
        id: StackId,
        request: RequestId,
        revision: Revision,
        difference: &Difference,
    ) {
        if !difference.set.is_empty() || !difference.remove.is_empty() {
            self.stage_items(request, &difference.set, &difference.remove);
            self.commit_stage(id, request, revision);
        }
    }
}
