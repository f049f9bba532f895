//! Rejects changes that would destroy protected objects, before any part of the change is applied.

use std::collections::HashSet;

use crate::submission::{Compiler, CurrentStack, PAGE, PreparedChange, SubmitError};
use anneal_statemachine::{
    StateMachine,
    command::{DeletionPolicy, Difference},
    id::{InstanceId, Text},
    outcome::Rejection,
};
use anneal_store::replica::Replica;

use super::{planned_change::PlannedChange, planner::Planner, with_difference};

/// Returns whether the change sets or removes resources in a stack that has any protection before
/// or after the change. Only such a change needs [`check_protected`].
pub(crate) fn affects_protected_stack(replica: &Replica, prepared: &PreparedChange) -> bool {
    let difference = &prepared.difference;
    let has_protection = |current: &CurrentStack| {
        let mut definitions = difference.set.iter().flat_map(|set| &set.definition);
        current.options.protect
            || replica.read(|state| state.protected(current.id)) > 0
            || difference.options.iter().any(|options| options.protect)
            || definitions.any(|definition| definition.policy.protect)
            // A removed resource can still be protected, in which case its deletion is held.
            || replica.read(|state| state.held_after(current.id, InstanceId(0)).next().is_some())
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
    let names = deleted_resources(replica, current, difference);
    if names.is_empty() {
        Ok(())
    } else {
        Err(SubmitError::RemovesStateful { names })
    }
}

/// Returns the sorted names of the resources whose removal by `difference` deletes a stateful
/// object. Ignores the leftovers of failed creates.
fn deleted_resources(
    replica: &Replica,
    current: &CurrentStack,
    difference: &Difference,
) -> Vec<String> {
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
            let guarded = page.iter().filter(|it| loses_data(state, it) == Some(true));
            names.extend(guarded.map(|name| name.to_string()));
        });
    }
    names.sort();
    names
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
    planner.propagate_towards(Planner::is_protected)?;
    planner.annotate_protected().map_or(Ok(()), Err)
}

impl Planner<'_> {
    /// Returns whether the resource is protected before the change, by itself or through its stack.
    pub(super) fn was_protected(&self, name: &Text) -> bool {
        (self.base.as_ref()).is_some_and(|it| it.options.protect) || self.had_own_protection(name)
    }

    /// Returns whether the resource sets `protect` or, if it was removed, last did so.
    pub(super) fn had_own_protection(&self, name: &Text) -> bool {
        let name = self.stored_name(name);
        let is_protected = |state: &StateMachine| {
            let stack = self.stack()?;
            if let Some(declared) = state
                .declared(stack, name)
                .filter(|it| it.definition.is_some())
            {
                return Some(declared.is_protected());
            }
            let resource = state.resource(state.resource_named(stack, name)?)?;
            Some(resource.policy?.protect && resource.current?.row.may_exist())
        };
        self.replica().read(is_protected).unwrap_or_default()
    }

    fn stays_protected(&self, name: &Text) -> bool {
        self.options.protect || self.policy(name).protect
    }

    /// Returns whether the resource is protected before or after the change.
    fn is_protected(&self, name: &Text) -> bool {
        self.was_protected(name) || self.stays_protected(name)
    }

    /// Returns the error that rejects the submission if `change` destroys the protected resource
    /// `name`.
    ///
    /// A certain replacement is always rejected. A possible replacement, which depends on an
    /// unknown value, is normally left to the protection check at apply time.
    ///
    /// That later check would miss two cases, so they are rejected now. In the first, the unknown
    /// value comes from an object that is itself replaced. In the second, the change also removes
    /// the protection.
    ///
    /// A replacement that was already pending never rejects a submission. Otherwise no submission
    /// could lift the protection.
    fn rejection(&self, name: &Text, change: &PlannedChange) -> Option<SubmitError> {
        if change.was_removed_earlier && self.had_own_protection(name) {
            return Some(SubmitError::Argument(format!(
                "{name} is no longer declared, but its object is protected: declare the resource \
                 again, or rename it with `moved`; to delete the object, apply the declaration \
                 without `protect` first"
            )));
        }
        if change.action == "delete" && self.had_own_protection(name) {
            return Some(Rejection::ResourceProtected { name: name.clone() }.into());
        }
        let is_replaced = change.action == "replace"
            || (change.may_be_replaced
                && (change.follows_replacement || !self.stays_protected(name)));
        let is_rejected = is_replaced && change.is_submitted && self.is_protected(name);
        is_rejected.then(|| SubmitError::Protected {
            name: name.to_string(),
            because: change.reason.clone(),
        })
    }

    /// Annotates the replacements and deletions that would be rejected because the resource is
    /// protected. Returns the error that rejects the whole submission, if any.
    pub(super) fn annotate_protected(&mut self) -> Option<SubmitError> {
        let (mut planned, mut first) = (std::mem::take(&mut self.planned), None);
        for (name, (change, _)) in &mut planned {
            let may_replace = change.action == "replace" || change.may_be_replaced;
            if let Some(rejection) = self.rejection(name, change) {
                first.get_or_insert(rejection);
                change.add_reason("the resource is protected, so this change would be rejected");
            } else if may_replace && self.stays_protected(name) {
                change.add_reason("the resource is protected, so a replacement would be rejected");
            }
        }
        self.planned = planned;
        first
    }
}
