//! Compares a change with the stack's latest revision, to check that the stack stays within its
//! resource limit and loses no protected resource.
//!
//! Used both for changes that fit in one log entry and for changes that are uploaded in parts.

use crate::apply::change::RevisionCause;
use crate::command::{Difference, SetResource};
use crate::context::ApplyContext;
use crate::id::{StackId, Text};
use crate::outcome::Rejection;
use crate::row::{DesiredRow, StagedRow};
use crate::state::{ChangeComparison, DeclaredCounts};

/// Describes how a change affects a single resource.
pub(crate) struct ChangeItem<'a> {
    name: &'a Text,
    /// `true` if the change sets the resource, `false` if the change removes it.
    declared: bool,
    /// The resource type, if the resource has a definition.
    type_name: Option<&'a Text>,
    protects: bool,
}

impl<'a> ChangeItem<'a> {
    fn set(item: &'a SetResource) -> Self {
        let definition = item.definition.as_ref();
        ChangeItem {
            name: &item.name,
            declared: true,
            type_name: definition.map(|definition| &definition.type_name),
            protects: definition.is_some_and(|definition| definition.policy.protect),
        }
    }

    fn removed(name: &'a Text) -> Self {
        ChangeItem {
            name,
            declared: false,
            type_name: None,
            protects: false,
        }
    }

    /// Iterates over the resources that a change sets, then over the resources that it removes.
    pub(crate) fn all(
        set: &'a [SetResource],
        remove: &'a [Text],
    ) -> impl Iterator<Item = Self> + use<'a> {
        let removed = remove.iter().map(ChangeItem::removed);
        set.iter().map(ChangeItem::set).chain(removed)
    }
}

impl ApplyContext<'_> {
    /// Compares the items of a change with the stack's latest revision. `stack` is `None` for a new
    /// stack.
    pub(crate) fn compare<'a>(
        &self,
        stack: Option<StackId>,
        items: impl Iterator<Item = ChangeItem<'a>>,
    ) -> ChangeComparison {
        let stack = stack.map(|id| (id, self.state.stack(id)));
        let mut comparison =
            ChangeComparison::base(stack.map(|(id, stack)| (id, stack.row.revision)));
        for next in items {
            let before = stack.and_then(|(_, stack)| self.state.declared(stack, next.name));
            comparison.before.count_desired(before);
            comparison.after.count(next.declared, next.protects);
            // A protected resource cannot be removed, disabled by a condition, or replaced by
            // changing its type.
            let protects = before.is_some_and(DesiredRow::is_protected);
            if protects && self.type_of(before) != next.type_name {
                comparison.record_protection_violation(next.name);
            }
        }
        comparison
    }

    pub(crate) fn compare_difference(
        &self,
        stack: Option<StackId>,
        difference: &Difference,
    ) -> ChangeComparison {
        self.compare(stack, ChangeItem::all(&difference.set, &difference.remove))
    }

    /// Returns the stack's resource counts after the change, or rejects a change that exceeds the
    /// resource limit or removes a protected resource.
    ///
    /// A stack that already exceeds a lowered limit accepts any change that does not increase its
    /// size.
    pub(crate) fn check_compared(
        &self,
        comparison: ChangeComparison,
        cause: RevisionCause,
    ) -> Result<DeclaredCounts, Rejection> {
        let stack = comparison.base.map(|(id, _)| self.state.stack(id));
        let current_counts = stack.map(|stack| stack.declared).unwrap_or_default();
        let new_counts = current_counts.replaced(comparison.before, comparison.after);
        if new_counts.names > current_counts.names {
            self.check_size(new_counts.names)?;
        }
        match comparison.protection_violation {
            Some(name) if !cause.is_automatic_rollback() => {
                Err(Rejection::ResourceProtected { name })
            }
            _ => Ok(new_counts),
        }
    }

    /// Checks `count` against the limit on resources per stack.
    pub(crate) fn check_size(&self, count: u64) -> Result<(), Rejection> {
        let limit = self.state.cluster.settings.max_resources;
        if count <= limit {
            Ok(())
        } else {
            Err(Rejection::TooManyResources { count, limit })
        }
    }

    /// Summarizes one resource of a staged change as a `ChangeItem`, which can be compared with the
    /// stack's current resources.
    pub(crate) fn staged_change_item<'s>(&'s self, item: &'s StagedRow) -> ChangeItem<'s> {
        let desired = item.desired.as_ref();
        ChangeItem {
            name: &item.name,
            declared: desired.is_some(),
            type_name: self.type_of(desired),
            protects: desired.is_some_and(DesiredRow::is_protected),
        }
    }

    fn type_of(&self, desired: Option<&DesiredRow>) -> Option<&Text> {
        let definition = desired?.definition?;
        Some(&self.state.catalogue.definition(definition).type_name)
    }
}
