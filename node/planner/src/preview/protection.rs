//! Rejects changes that would destroy protected objects, before any part of the change is applied.

use std::collections::HashSet;

use anneal_statemachine::{
    StateMachine,
    command::{DeletionPolicy, Difference},
    id::Text,
    row::DesiredRow,
};
use anneal_store::replica::Replica;

use super::{planned_change::PlannedChange, planner::Planner, with_difference};
use crate::submit::{Compiler, CurrentStack, PAGE, PreparedChange, SubmitError};

/// Returns whether the change sets or removes resources in a stack that is protected or has
/// protected resources. Only such a change needs [`check_protected`].
pub(crate) fn affects_protected_stack(replica: &Replica, prepared: &PreparedChange) -> bool {
    let difference = &prepared.difference;
    let has_protection = |current: &CurrentStack| {
        current.options.protect || replica.read(|state| state.protected(current.id)) > 0
    };
    !(difference.set.is_empty() && difference.remove.is_empty())
        && prepared.base.as_ref().is_some_and(has_protection)
}

/// Rejects a change that removes stateful resources from a protected stack, even if the change also
/// lifts the protection. Renaming a resource, or removing a resource whose object is retained, is
/// allowed because no object is deleted.
///
/// # Errors
///
/// Returns [`SubmitError::RemovesStateful`] with the names of the resources.
pub(crate) fn check_removals(
    replica: &Replica,
    current: &CurrentStack,
    difference: &Difference,
) -> Result<(), SubmitError> {
    if !current.options.protect {
        return Ok(());
    }
    let renamed: HashSet<Text> = super::renames(difference).into_values().collect();
    let excluded = difference.set.iter().filter(|it| it.definition.is_none());
    let removed = (difference.remove.iter().chain(excluded.map(|it| &it.name)))
        .filter(|name| !renamed.contains(*name));
    let loses_data = |state: &StateMachine, name: &str| {
        let resource = state.resource(state.resource_named(current.id, name)?)?;
        resource.desired?.definition?;
        let is_retained = (resource.policy).is_some_and(|it| it.deletion == DeletionPolicy::Retain);
        let mut instances = resource
            .current
            .into_iter()
            .chain(state.deposed(resource.id));
        let has_data = instances.any(|it| {
            let is_failed_create = it.row.tainted || it.row.consent.failed_create;
            it.row.may_exist() && !is_failed_create && state.is_stateful(it.id)
        });
        Some(has_data && !is_retained)
    };
    let mut names = Vec::new();
    for page in removed.collect::<Vec<_>>().chunks(PAGE) {
        replica.read(|state| {
            let stateful = page.iter().filter(|it| loses_data(state, it) == Some(true));
            names.extend(stateful.map(|name| name.to_string()));
        });
    }
    names.sort();
    match names.is_empty() {
        true => Ok(()),
        false => Err(SubmitError::RemovesStateful { names }),
    }
}

/// Rejects a change that would remove or replace a protected object. Detects only the replacements
/// that can be predicted at plan time.
///
/// # Errors
///
/// Returns [`SubmitError::Protected`] for the first replaced resource, or the error of
/// [`check_removals`].
pub(crate) fn check_protected(
    compiler: &Compiler,
    replica: &Replica,
    prepared: &PreparedChange,
) -> Result<(), SubmitError> {
    let Some(current) = &prepared.base else {
        return Ok(());
    };
    check_removals(replica, current, &prepared.difference)?;
    let owned = with_difference(prepared, prepared.difference.clone());
    let mut planner = Planner::new(compiler, replica, owned)?;
    // Skip the refresh so that submissions never wait for a cloud API. This can miss a replacement
    // caused by drift, but protection is checked again when the change is applied.
    planner.refreshed = None;
    planner.propagate_towards(Planner::was_protected)?;
    let mut planned = planner.planned.iter();
    match planned.find(|(name, (change, _))| planner.is_rejected(name, change)) {
        Some((name, (change, _))) => Err(SubmitError::Protected {
            name: name.to_string(),
            because: change.reason.clone(),
        }),
        None => Ok(()),
    }
}

impl Planner<'_> {
    /// Returns whether the resource is protected before the change, by itself or through its stack.
    pub(super) fn was_protected(&self, name: &Text) -> bool {
        (self.base.as_ref()).is_some_and(|it| it.options.protect) || self.had_own_protection(name)
    }

    pub(super) fn had_own_protection(&self, name: &Text) -> bool {
        self.stack().is_some_and(|stack| {
            self.replica().read(|state| {
                let declared = state.declared(stack, self.stored_name(name));
                declared.is_some_and(DesiredRow::is_protected)
            })
        })
    }

    fn stays_protected(&self, name: &Text) -> bool {
        self.options.protect || self.policy(name).protect
    }

    /// Returns whether the submission must be rejected because it replaces the protected resource
    /// `name`.
    ///
    /// A certain replacement is always rejected. A possible replacement, which depends on an
    /// unknown value, is normally left to the protection check at apply time.
    ///
    /// That later check would miss two cases, so they are rejected now. In the first, the unknown
    /// value comes from an object that is itself replaced. In the second, the change also removes
    /// the protection.
    fn is_rejected(&self, name: &Text, change: &PlannedChange) -> bool {
        let is_replaced = change.action == "replace"
            || (change.may_be_replaced
                && (change.follows_replacement || !self.stays_protected(name)));
        is_replaced && self.was_protected(name)
    }

    /// Annotates the replacements and deletions that would be rejected because the resource is
    /// protected.
    pub(super) fn annotate_protected(&mut self) {
        let note = |name: &Text, change: &PlannedChange| match change.action {
            "delete" if self.had_own_protection(name) => Some("this change"),
            "replace" if self.stays_protected(name) => Some("this change"),
            _ if self.is_rejected(name, change) => Some("this change"),
            _ if change.may_be_replaced && self.stays_protected(name) => Some("a replacement"),
            _ => None,
        };
        let notes: Vec<(Text, &str)> = (self.planned.iter())
            .filter_map(|(name, (change, _))| Some((note(name, change)?, name)))
            .map(|(subject, name)| (name.clone(), subject))
            .collect();
        for (name, subject) in notes {
            if let Some((change, _)) = self.planned.get_mut(&name) {
                change.add_reason(&format!(
                    "the resource is protected, so {subject} would be rejected"
                ));
            }
        }
    }
}
