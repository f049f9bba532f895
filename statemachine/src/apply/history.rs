//! Removes old history: revisions, events, stored request outcomes and the tombstones of deleted
//! instances. The leader decides how far back to keep history, but data that is still needed is
//! never removed.

use crate::context::ApplyContext;
use crate::id::{InstanceId, RequestId, Revision, StackId};
use crate::outcome::{Outcome, Rejection};
use crate::row::RowKey;

impl ApplyContext<'_> {
    pub(crate) fn expire_history(
        &mut self,
        id: StackId,
        revisions_through: Revision,
        events_before: u64,
    ) -> Outcome {
        let Some(stack) = self.state.stacks.get(&id) else {
            if self.state.deleted_stacks.contains_key(&id) {
                // A deleted stack has no history left except its events.
                return Outcome::Accepted;
            }
            let name = id.to_string().into();
            return Outcome::Rejected(Rejection::StackNotFound { name });
        };
        // Limit how much history is removed. The stack must remain able to roll back to the last
        // revision that converged, and to restore its oldest snapshot.
        let snapshots = stack.row.snapshots.iter();
        let oldest_snapshot = snapshots.map(|snapshot| snapshot.revision).min();
        let through = revisions_through.min(stack.row.settled_revision);
        let through =
            oldest_snapshot.map_or(through, |oldest_snapshot| through.min(oldest_snapshot));
        if events_before > stack.row.events_from {
            self.edit_stack(id).events_from = events_before;
        }
        self.expire_revisions(id, through);
        Outcome::Accepted
    }

    /// Discards the data needed to roll back revisions up to and including `through`. The rows are
    /// deleted in batches, possibly over several log entries. Returns `true` if no rows remain.
    pub(crate) fn expire_revisions(&mut self, id: StackId, through: Revision) -> bool {
        // If an earlier cleanup is still in progress, just add to its queue. Later `Advance`
        // commands delete the queued rows in batches.
        let in_progress = !self.state.stack(id).expired_history.is_empty();
        let history = &mut self.state.stack_mut(id).history;
        let retained = history.split_off(&Revision(through.0.saturating_add(1)));
        let old = std::mem::replace(history, retained);
        for (revision, history) in old {
            for blob in history.row.blobs() {
                self.drop_blob(blob);
            }
            self.remove(RowKey::Revision(id, revision));
            if !history.items.is_empty() {
                let expired = &mut self.state.stack_mut(id).expired_history;
                expired.insert(revision, history.items);
            }
        }
        let mut budget = if in_progress {
            0
        } else {
            self.items_per_entry()
        };
        let done = self.continue_expiring_revisions(id, &mut budget);
        self.update_queue_membership(id);
        done
    }

    /// Deletes the rollback data of expired revisions, one row per unit of `budget`. Returns `true`
    /// if no rows remain. Other work on the stack does not wait for this cleanup.
    pub(crate) fn continue_expiring_revisions(&mut self, id: StackId, budget: &mut usize) -> bool {
        while let Some(mut oldest) = self.state.stack_mut(id).expired_history.first_entry() {
            if *budget == 0 {
                return false;
            }
            *budget -= 1;
            let revision = *oldest.key();
            let item = oldest.get_mut().pop_first();
            if oldest.get().is_empty() {
                oldest.remove();
            }
            // A deleted stack stays in the state until its last history row is gone, so check
            // whether the stack can be removed now.
            self.schedule_stack_check(id);
            if let Some((name, before)) = item {
                if let Some(before) = before {
                    self.drop_desired(&before);
                }
                self.remove(RowKey::Undo(id, revision, name));
            }
        }
        true
    }

    pub(crate) fn expire_requests(&mut self) -> Outcome {
        let window_ms = self.state.cluster.settings.request_window_ms;
        let horizon_ms = self.stamp.wall_ms.saturating_sub(window_ms);
        let requests: Vec<RequestId> = self
            .state
            .requests
            .keys()
            .take_while(|request| request.wall_ms() < horizon_ms)
            .take(self.items_per_entry())
            .copied()
            .collect();
        for request in requests {
            self.state.requests.remove(&request);
            self.touch_request(request);
        }
        let tombstones: Vec<InstanceId> = self
            .state
            .tombstones
            .iter()
            .filter(|(_, tombstone)| tombstone.wall_ms < horizon_ms)
            .take(self.items_per_entry())
            .map(|(id, _)| *id)
            .collect();
        for id in tombstones {
            self.drop_tombstone(id);
        }
        Outcome::Accepted
    }
}
