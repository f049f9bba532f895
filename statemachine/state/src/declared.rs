//! Reads the desired state of a stack's latest revision as if all queued changes had been applied.
//! The results therefore do not depend on how much of the queue has been processed.

use crate::{DeclaredCounts, Stack, Stage, State};
use anneal_model::id::{RequestId, Text};
use anneal_model::row::{DesiredRow, PendingStep};
use std::collections::BTreeSet;
use std::ops::Bound::{Excluded, Unbounded};

impl State {
    /// Returns a resource's desired state in the latest revision.
    pub fn declared<'s>(&'s self, stack: &'s Stack, name: &str) -> Option<&'s DesiredRow> {
        if let Some(declared) = self.queued_desired(stack, name) {
            return declared;
        }
        let id = stack.names.get(name)?;
        self.resource(*id).desired()
    }

    /// Returns a resource's desired state according to the queued changes. Returns `None` if no
    /// queued change affects the resource, and `Some(None)` if one removes it.
    fn queued_desired<'s>(
        &'s self,
        stack: &'s Stack,
        name: &str,
    ) -> Option<Option<&'s DesiredRow>> {
        stack.row.queue.iter().rev().find_map(|step| match step {
            PendingStep::ApplyStage { stage, .. } => {
                let stage = self.stages.get(stage)?;
                let position = stage.names.get(name)?;
                Some(stage.item(*position).desired.as_ref())
            }
            PendingStep::RemoveAll { after, .. } => {
                let done = after.as_ref().is_some_and(|after| name <= &**after);
                (!done).then_some(None)
            }
            PendingStep::ResetFailures
            | PendingStep::Import(_)
            | PendingStep::Review { .. }
            | PendingStep::Renew { .. } => None,
        })
    }

    /// Returns the staged changes in the stack's queue, oldest first.
    pub fn stages_of<'s>(
        &'s self,
        stack: &'s Stack,
    ) -> impl Iterator<Item = (RequestId, &'s Stage)> {
        stack.row.queue.iter().filter_map(|step| match step {
            PendingStep::ApplyStage { stage, .. } => Some((*stage, self.stages.get(stage)?)),
            _ => None,
        })
    }

    /// Iterates over `(name, desired state)` pairs of the latest revision, starting after the name
    /// `after`. The desired state is `None` for removed resources.
    pub fn declared_after<'s>(
        &'s self,
        stack: &'s Stack,
        after: Option<&Text>,
    ) -> impl Iterator<Item = (&'s Text, Option<&'s DesiredRow>)> + use<'s> {
        let from = after.map_or(Unbounded, Excluded);
        let mut present = stack.names.iter_from(from).peekable();
        let mut queued: Vec<_> = self
            .stages_of(stack)
            .map(|(_, stage)| stage.names.iter_from(from).peekable())
            .collect();
        std::iter::from_fn(move || {
            let first = queued.iter_mut().filter_map(|names| names.peek());
            let first = first.map(|(name, _)| *name).min();
            let name = match (first, present.peek()) {
                (Some(first), Some((name, _))) => first.min(name),
                (Some(first), None) => first,
                (None, Some((name, _))) => name,
                (None, None) => return None,
            };
            for names in &mut queued {
                names.next_if(|(next, _)| *next == name);
            }
            let id = present.next_if(|(next, _)| *next == name).map(|(_, id)| id);
            let applied = || id.and_then(|id| self.resource(*id).desired());
            let declared = self.queued_desired(stack, name).unwrap_or_else(applied);
            Some((name, declared))
        })
    }

    /// Computes the resource counts of the latest revision by adding the effect of the queued
    /// changes to `applied`.
    pub fn count_declared(&self, stack: &Stack, applied: DeclaredCounts) -> DeclaredCounts {
        let mut seen = BTreeSet::new();
        let (mut before, mut after) = (DeclaredCounts::default(), DeclaredCounts::default());
        for step in stack.row.queue.iter().rev() {
            match step {
                PendingStep::ResetFailures
                | PendingStep::Import(_)
                | PendingStep::Review { .. }
                | PendingStep::Renew { .. } => {}
                // This step removes all resources, so only the changes queued after it count.
                PendingStep::RemoveAll { .. } => return after,
                PendingStep::ApplyStage { stage, .. } => {
                    let stage = self.stages.get(stage).into_iter();
                    for (_, item) in stage.flat_map(|stage| stage.after(None)) {
                        if seen.insert(&item.name) {
                            let id = stack.names.get(&item.name);
                            before.count_desired(id.and_then(|id| self.resource(*id).desired()));
                            after.count_desired(item.desired.as_ref());
                        }
                    }
                }
            }
        }
        applied.replaced(before, after)
    }

    /// Returns the names of the stack's protected resources, taking queued changes into account.
    /// Names from newer changes come first.
    pub fn protected_in<'s>(&'s self, stack: &'s Stack) -> impl Iterator<Item = &'s Text> {
        let present = stack.protected.iter();
        let present = present.map(|id| &self.resource(*id).row.name);
        let mut stages: Vec<_> = self.stages_of(stack).collect();
        stages.reverse();
        let queued = stages.into_iter().flat_map(|(_, stage)| &stage.protected);
        queued.chain(present).filter(|name| {
            self.declared(stack, name)
                .is_some_and(DesiredRow::is_protected)
        })
    }
}
