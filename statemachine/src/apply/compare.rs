//! Compares a change with the stack's latest revision, to check that the stack stays within its
//! resource limit and loses no protected resource.
//!
//! Used both for changes that fit in one log entry and for changes that are uploaded in parts.

use crate::apply::change::RevisionCause;
use crate::command::{Difference, SetResource};
use crate::id::{StackId, Text};
use crate::outcome::Rejection;
use crate::row::{DesiredRow, StagedRow};
use crate::state::{ChangeComparison, DeclaredCounts, State};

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

/// Compares the items of a change with the stack's latest revision. `stack` is `None` for a new
/// stack.
pub(crate) fn compare<'a>(
    state: &State,
    stack: Option<StackId>,
    items: impl Iterator<Item = ChangeItem<'a>>,
) -> ChangeComparison {
    let stack = stack.map(|id| (id, state.stack(id)));
    let mut comparison = ChangeComparison::base(stack.map(|(id, stack)| (id, stack.row.revision)));
    for next in items {
        let before = stack.and_then(|(_, stack)| state.declared(stack, next.name));
        comparison.before.count_desired(before);
        comparison.after.count(next.declared, next.protects);
        // A protected resource cannot be removed, disabled by a condition, or replaced by
        // changing its type.
        let protects = before.is_some_and(DesiredRow::is_protected);
        if protects && type_of(state, before) != next.type_name {
            comparison.record_protection_violation(next.name);
        }
    }
    comparison
}

pub(crate) fn compare_difference(
    state: &State,
    stack: Option<StackId>,
    difference: &Difference,
) -> ChangeComparison {
    compare(
        state,
        stack,
        ChangeItem::all(&difference.set, &difference.remove),
    )
}

/// Returns the stack's resource counts after the change, or rejects a change that exceeds the
/// resource limit or removes a protected resource.
///
/// A stack that already exceeds a lowered limit accepts any change that does not increase its
/// size.
pub(crate) fn check_compared(
    state: &State,
    comparison: ChangeComparison,
    cause: RevisionCause,
) -> Result<DeclaredCounts, Rejection> {
    let stack = comparison.base.map(|(id, _)| state.stack(id));
    let current_counts = stack.map(|stack| stack.declared).unwrap_or_default();
    let new_counts = current_counts.replaced(comparison.before, comparison.after);
    if new_counts.names > current_counts.names {
        check_size(state, new_counts.names)?;
    }
    match comparison.protection_violation {
        Some(name) if !cause.is_automatic_rollback() => Err(Rejection::ResourceProtected { name }),
        _ => Ok(new_counts),
    }
}

/// Checks `count` against the limit on resources per stack.
pub(crate) fn check_size(state: &State, count: u64) -> Result<(), Rejection> {
    let limit = state.cluster.settings.max_resources;
    if count <= limit {
        Ok(())
    } else {
        Err(Rejection::TooManyResources { count, limit })
    }
}

/// Summarizes one resource of a staged change as a `ChangeItem`, which can be compared with the
/// stack's current resources.
pub(crate) fn staged_change_item<'s>(state: &'s State, item: &'s StagedRow) -> ChangeItem<'s> {
    let desired = item.desired.as_ref();
    ChangeItem {
        name: &item.name,
        declared: desired.is_some(),
        type_name: type_of(state, desired),
        protects: desired.is_some_and(DesiredRow::is_protected),
    }
}

fn type_of<'s>(state: &'s State, desired: Option<&DesiredRow>) -> Option<&'s Text> {
    let definition = desired?.definition?;
    Some(state.type_name(definition))
}
