//! The reference model's rules for cascading replacement. When an instance is deleted before its
//! replacement, dependents that cannot be updated in place are deleted first.

use anneal_statemachine::command::Hook;
use anneal_statemachine::digest::Digest;
use anneal_statemachine::id::{InstanceId, ResourceId};
use anneal_statemachine::level::Feature;
use anneal_statemachine::row::{Action, ObservedState, Role};

use super::*;

impl ReferenceModel<'_> {
    /// Returns whether a delete is running on the instance.
    pub fn is_deleting(&self, instance: InstanceId) -> bool {
        let assignment = self.instances[&instance].assignment.as_ref();
        assignment.is_some_and(|it| !it.lost && it.action == Action::Delete)
    }

    /// Returns whether the instance's assigned delete can still be cancelled.
    ///
    /// If a user adds the resource back to the stack, the engine can decline to start the delete. A
    /// retried delete, or the delete of a tainted instance, cannot be cancelled.
    pub fn is_delete_revocable(&self, instance: InstanceId) -> bool {
        let row = self.instances[&instance];
        let is_first = row.assignment.as_ref().is_some_and(|it| it.first_delete);
        self.is_deleting(instance) && is_first && !row.tainted
    }

    /// Returns whether the instance must be deleted before other work can proceed.
    ///
    /// This is the case if a plan lists the instance in a `DeleteFirst` step. The same applies if a
    /// dependency is deleted ahead of its replacement, and that deletion cascades to this instance.
    pub fn is_cascade_deleted(&self, instance: InstanceId) -> bool {
        if self.is_deleted_first(instance) {
            return self.is_deleting(instance) || self.is_idle_and_present(instance);
        }
        let upstream = &self.instances[&instance].requires;
        upstream
            .iter()
            .any(|upstream| self.is_deleted_before(instance, *upstream))
    }

    /// Returns whether `instance` must be deleted before its dependency `upstream`.
    pub fn is_deleted_before(&self, instance: InstanceId, upstream: InstanceId) -> bool {
        let row = self.instances[&instance];
        let is_present = matches!(row.observed, ObservedState::Present { .. });
        if !(self.is_deleting(instance) || (is_present && !self.in_flight(instance))) {
            return false;
        }
        // The stack starts no action until the cascade has reached this instance.
        if self.is_deferred(instance) {
            return false;
        }
        if !self.requires_replacement(instance) || !self.deletes_before_create(upstream) {
            return false;
        }
        if self.is_never_deleted(instance) || self.is_never_deleted(upstream) {
            return false;
        }
        let is_in_use =
            row.role == Role::Current && self.is_desired(row.resource) && !row.delete_begun;
        if is_in_use && self.is_left_alone(instance) {
            return false;
        }
        // If `instance` is certain to be deleted anyway, delete it before `upstream`. A deletion
        // that has begun counts as certain, except during its first attempt, which the engine may
        // still decline.
        let can_be_declined =
            self.is_deleting(instance) && row.assignment.as_ref().is_some_and(|it| it.first_delete);
        if row.role != Role::Current
            || !self.is_desired(row.resource)
            || row.tainted
            || (row.delete_begun && !can_be_declined)
        {
            return true;
        }
        self.refers_to(instance, self.instances[&upstream].resource)
            && !self.is_replacement_forbidden(row.resource)
            && !self.is_up_to_date(instance)
    }

    /// Returns the dependents that must be gone before an engine starts the instance's deletion.
    pub fn dependents_blocking_delete(&self, instance: InstanceId) -> BTreeSet<InstanceId> {
        let mut dependents = self.dependents.get(&instance).cloned().unwrap_or_default();
        if self.level >= Feature::EdgeRows.since() && self.deletes_before_create(instance) {
            dependents.retain(|dependent| self.blocks_early_delete(*dependent));
        }
        dependents
    }

    /// Returns whether the instance waits for a later log entry to examine it.
    pub(super) fn is_deferred(&self, instance: InstanceId) -> bool {
        let stack = self.stack_of(self.instances[&instance].resource);
        stack.is_some_and(|stack| stack.deferred_instances.contains_key(&instance))
    }

    /// Returns whether the object is never deleted, because it is retained, external or missing.
    pub(super) fn is_never_deleted(&self, instance: InstanceId) -> bool {
        let row = self.instances[&instance];
        let is_retained = self.policy(row.resource).deletion == DeletionPolicy::Retain;
        let is_set_aside = row.role != Role::Current && row.consent.is_missing;
        (is_retained && (!row.tainted || self.retains_tainted(row.resource)))
            || row.traits.is_reference()
            || is_set_aside
    }

    fn requires_replacement(&self, instance: InstanceId) -> bool {
        let row = self.instances[&instance];
        let type_name = |digest: Digest| self.definition(digest).map(|it| &it.type_name);
        match self.target_definition(row.resource) {
            _ if row.cascade_replace => true,
            Some((definition, traits))
                if row.role == Role::Current
                    && type_name(definition) == type_name(row.definition) =>
            {
                traits.replace_only
            }
            _ => row.traits.replace_only,
        }
    }

    /// Returns whether the instance's current or target definition references a value of
    /// `upstream`.
    fn refers_to(&self, instance: InstanceId, upstream: ResourceId) -> bool {
        let row = self.instances[&instance];
        let name = &self.resources[&upstream].name;
        let goal = self
            .target_definition(row.resource)
            .map(|(definition, _)| definition);
        let definitions = [Some(row.definition), goal].into_iter().flatten();
        let mut definitions = definitions.filter_map(|digest| self.definition(digest));
        definitions.any(|it| it.references.iter().any(|it| it.resource == *name))
    }

    pub fn is_replacement_forbidden(&self, resource: ResourceId) -> bool {
        let policy = self.policy(resource);
        let hooks = self.resources[&resource].hooks.as_ref();
        self.is_protected(resource)
            || policy.restricted.replace
            || hooks
                .is_some_and(|it| it.waiting_at.is_some() || it.pending.contains(Hook::PreUpdate))
    }

    fn is_up_to_date(&self, instance: InstanceId) -> bool {
        let row = self.instances[&instance];
        row.fingerprint.is_some()
            && (row.fingerprint == self.desired_fingerprint(row.resource)
                || self.is_skipped(instance))
            && self.sees_all_as_settled(row.resource)
    }
}
