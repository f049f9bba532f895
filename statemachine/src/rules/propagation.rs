//! Spreads the notification of dependents over several log entries.
//!
//! When a resource becomes settled or unsettled, its dependents must be notified, but each log
//! entry may notify only a limited number. This module saves the progress in the stack's row and
//! resumes from there in later entries.

use crate::context::ApplyContext;
use crate::id::{ResourceId, StackId};
use crate::row::{SettleCursor, UnsettleCursor};
use std::collections::{BTreeMap, BTreeSet};

/// The resources of a stack that have undelivered notifications. Each list is processed last in,
/// first out.
#[derive(Default)]
struct PendingNotifications {
    unsettling: Vec<ResourceId>,
    settling: Vec<ResourceId>,
}

impl ApplyContext<'_> {
    /// Continues notifying the dependents of settled or unsettled resources, from where an earlier
    /// log entry stopped. Returns `true` if no notifications remain in the stack.
    pub(crate) fn resume_notifications(&mut self, id: StackId) -> bool {
        let row = &self.state.stack(id).row;
        if row.unsettling.is_empty() && row.settling.is_empty() {
            return true;
        }
        let row = self.edit_stack(id);
        let unsettling = std::mem::take(&mut row.unsettling);
        let settling = std::mem::take(&mut row.settling);
        self.unsettling
            .extend(unsettling.into_iter().map(|pending| pending.resource));
        self.settling
            .extend(settling.into_iter().map(|pending| pending.resource));
        self.apply_rules();
        self.unsettling.is_empty() && self.settling.is_empty()
    }

    /// A log entry can notify only a limited number of dependents. Saves the remaining
    /// notifications in their stacks' rows, so that later entries can deliver them.
    pub(crate) fn defer_notifications(&mut self) {
        let unsettling = std::mem::take(&mut self.unsettling);
        let settling = std::mem::take(&mut self.settling);
        let stale_cursors = std::mem::take(&mut self.stale_cursors);
        let mut by_stack: BTreeMap<StackId, PendingNotifications> = BTreeMap::new();
        for stack in stale_cursors {
            self.pending_for_stack(&mut by_stack, stack);
        }
        for resource in unsettling {
            if let Some(pending) = self.pending_for_resource(&mut by_stack, resource) {
                pending.unsettling.push(resource);
            }
        }
        for resource in settling {
            if let Some(pending) = self.pending_for_resource(&mut by_stack, resource) {
                pending.settling.push(resource);
            }
        }
        for (stack, pending) in by_stack {
            if self.state.stacks.contains_key(&stack) {
                self.save_notifications(stack, pending);
            }
        }
    }

    fn pending_for_resource<'r>(
        &self,
        by_stack: &'r mut BTreeMap<StackId, PendingNotifications>,
        resource: ResourceId,
    ) -> Option<&'r mut PendingNotifications> {
        let stack = self.state.resources.get(&resource)?.row.stack;
        Some(self.pending_for_stack(by_stack, stack))
    }

    /// Returns the entry for `stack` in `by_stack`. A new entry starts with the undelivered
    /// notifications that earlier log entries saved in the stack's row.
    fn pending_for_stack<'r>(
        &self,
        by_stack: &'r mut BTreeMap<StackId, PendingNotifications>,
        stack: StackId,
    ) -> &'r mut PendingNotifications {
        by_stack.entry(stack).or_insert_with(|| {
            let Some(stack) = self.state.stacks.get(&stack) else {
                return PendingNotifications::default();
            };
            let (unsettling, settling) = (&stack.row.unsettling, &stack.row.settling);
            PendingNotifications {
                unsettling: unsettling.iter().map(|pending| pending.resource).collect(),
                settling: settling.iter().map(|pending| pending.resource).collect(),
            }
        })
    }

    fn save_notifications(&mut self, id: StackId, pending: PendingNotifications) {
        let unsettling = last_occurrences(pending.unsettling);
        let unsettling = unsettling.filter_map(|resource| {
            let span = *self.state.unsettling.get(&resource)?;
            Some(UnsettleCursor {
                resource,
                after: span.after,
                through: span.through,
            })
        });
        let mut unsettling: Vec<UnsettleCursor> = unsettling.collect();
        let settling = last_occurrences(pending.settling);
        let settling = settling.filter_map(|resource| {
            let through = *self.state.notified.get(&resource)?;
            Some(SettleCursor { resource, through })
        });
        let mut settling: Vec<SettleCursor> = settling.collect();
        unsettling.reverse();
        settling.reverse();
        let row = self.edit_stack(id);
        row.unsettling = unsettling;
        row.settling = settling;
        self.update_queue_membership(id);
    }
}

/// Reverses the list and removes duplicates, keeping the last occurrence of each resource.
fn last_occurrences(list: Vec<ResourceId>) -> impl Iterator<Item = ResourceId> {
    let mut seen = BTreeSet::new();
    list.into_iter()
        .rev()
        .filter(move |resource| seen.insert(*resource))
}
