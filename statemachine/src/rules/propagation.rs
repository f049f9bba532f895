//! Spreads the notification of dependents over several log entries.
//!
//! When a resource reaches or leaves its desired state, its dependents must be notified. The number
//! of notifications per log entry is limited. This module saves the progress in the stack's row and
//! resumes in later entries.

use crate::context::ApplyContext;
use crate::id::{ResourceId, StackId};
use crate::row::{SettleCursor, UnsettleCursor};
use crate::state::State;
use std::collections::{BTreeMap, BTreeSet};

/// The resources of a stack that still have dependents to notify. Both vectors are processed last
/// in, first out.
#[derive(Default)]
struct PendingNotifications {
    unsettling: Vec<ResourceId>,
    settling: Vec<ResourceId>,
}

impl ApplyContext<'_> {
    /// Delivers notifications left over from earlier log entries. Each informs a dependent that a
    /// resource has reached or left its desired state. Returns `true` if none remain for the stack.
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

    /// Saves the notifications that exceeded this log entry's limit, so that later log entries can
    /// deliver them. Each stack's notifications are stored in that stack's row.
    pub(crate) fn defer_notifications(&mut self) {
        let unsettling = std::mem::take(&mut self.unsettling);
        let settling = std::mem::take(&mut self.settling);
        let stale_cursors = std::mem::take(&mut self.stale_cursors);
        let mut by_stack: BTreeMap<StackId, PendingNotifications> = BTreeMap::new();
        for stack in stale_cursors {
            pending_for_stack(self.state, &mut by_stack, stack);
        }
        for resource in unsettling {
            if let Some(pending) = pending_for_resource(self.state, &mut by_stack, resource) {
                pending.unsettling.push(resource);
            }
        }
        for resource in settling {
            if let Some(pending) = pending_for_resource(self.state, &mut by_stack, resource) {
                pending.settling.push(resource);
            }
        }
        for (stack, pending) in by_stack {
            if self.state.stacks.contains_key(&stack) {
                self.save_notifications(stack, pending);
            }
        }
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

/// Iterates over `list` in reverse, skipping duplicates. For example, `[a, b, a, c]` yields `c, a,
/// b`.
fn last_occurrences(list: Vec<ResourceId>) -> impl Iterator<Item = ResourceId> {
    let mut seen = BTreeSet::new();
    list.into_iter()
        .rev()
        .filter(move |resource| seen.insert(*resource))
}

fn pending_for_resource<'r>(
    state: &State,
    by_stack: &'r mut BTreeMap<StackId, PendingNotifications>,
    resource: ResourceId,
) -> Option<&'r mut PendingNotifications> {
    let stack = state.resources.get(&resource)?.row.stack;
    Some(pending_for_stack(state, by_stack, stack))
}

/// Returns `by_stack[stack]`. On first access, initializes the value with the undelivered
/// notifications saved in the stack's row.
fn pending_for_stack<'r>(
    state: &State,
    by_stack: &'r mut BTreeMap<StackId, PendingNotifications>,
    stack: StackId,
) -> &'r mut PendingNotifications {
    by_stack.entry(stack).or_insert_with(|| {
        let Some(stack) = state.stacks.get(&stack) else {
            return PendingNotifications::default();
        };
        let (unsettling, settling) = (&stack.row.unsettling, &stack.row.settling);
        PendingNotifications {
            unsettling: unsettling.iter().map(|pending| pending.resource).collect(),
            settling: settling.iter().map(|pending| pending.resource).collect(),
        }
    })
}
