//! Computes which actions are waiting for an operator's approval.
//!
//! This module assumes that the approvals stored in the state machine's rows are correct. The
//! [oracle](crate::consent) checks consent separately, using the commands in the log.

use anneal_statemachine::row::Hold;

use super::*;

impl ReferenceModel<'_> {
    /// Returns whether an action on the instance, other than a drift repair, waits for an approval.
    pub fn is_held(&self, instance: InstanceId) -> bool {
        if self.has_permits() {
            return self.lacks_permit(instance);
        }
        let row = self.instances[&instance];
        if !self.is_idle_and_present(instance) || row.role != Role::Current {
            return false;
        }
        if self.is_obsolete(instance) {
            !self.may_delete(instance)
        } else {
            matches!(row.consent.hold.as_deref(), Some(Hold::Replacement { .. }))
                || self.is_type_change_due(instance)
        }
    }

    /// Returns whether repairing the instance's drift needs an operator's approval. Automatic
    /// repair stops when many objects vanish at once, or when the drift keeps recurring.
    pub fn is_repair_held(&self, instance: InstanceId) -> bool {
        let hold = self.instances[&instance].consent.hold.as_deref();
        matches!(
            hold,
            Some(Hold::MassVanish | Hold::RecurringDrift | Hold::EditedFile { .. })
        ) && self.is_idle_and_present(instance)
            && !self.is_obsolete(instance)
            && !self.is_left_alone(instance)
            && !self.is_held(instance)
    }

    pub fn is_idle_and_present(&self, instance: InstanceId) -> bool {
        let observed = self.instances[&instance].observed;
        matches!(observed, ObservedState::Present { .. }) && !self.in_flight(instance)
    }

    /// Returns whether the resource's type has changed and all its dependencies are settled, so
    /// that the instance is due for replacement.
    ///
    /// With consent, the state machine would already have started the replacement. A replacement
    /// that is still due must therefore be waiting for approval.
    pub(super) fn is_type_change_due(&self, instance: InstanceId) -> bool {
        let id = self.instances[&instance].resource;
        !self.has_desired_type(instance)
            && self.unsettling(id).is_none()
            && self.sees_all_as_settled(id)
    }

    /// Returns whether all dependencies of the resource are settled, according to the notifications
    /// that the resource has received so far.
    pub fn sees_all_as_settled(&self, resource: ResourceId) -> bool {
        let mut upstream = self.resources[&resource].requires.iter();
        upstream.all(|upstream| self.sees_as_settled(resource, *upstream))
    }

    fn has_desired_type(&self, instance: InstanceId) -> bool {
        let row = self.instances[&instance];
        let type_name = |digest| self.definition(digest).map(|it| &it.type_name);
        self.target_definition(row.resource)
            .is_some_and(|(desired, _)| type_name(desired) == type_name(row.definition))
    }

    /// Returns whether destroying the instance's object could lose data.
    pub fn holds_data(&self, instance: InstanceId) -> bool {
        let row = self.instances[&instance];
        let desired = self.target_definition(row.resource);
        let is_declared_stateless =
            self.has_desired_type(instance) && desired.is_some_and(|(_, it)| !it.is_stateful());
        let by_type = row.traits.is_stateful() && !is_declared_stateless;
        self.policy(row.resource).stateful.unwrap_or(by_type)
    }

    fn may_delete(&self, instance: InstanceId) -> bool {
        let row = self.instances[&instance];
        let (resource, policy) = (self.resources[&row.resource], self.policy(row.resource));
        let converged_at = self.stacks[&resource.stack].consent.converged_at;
        let desired = self.target_definition(row.resource);
        row.consent.deletion_admitted
            || row.delete_begun
            || ((row.tainted || row.consent.failed_create) && !resource.automatic.is_recreating)
            || !self.holds_data(instance)
            || (policy.deletion == DeletionPolicy::Retain && !row.tainted)
            || (desired.is_none() && resource.cause.is_some_and(|it| it.index() > converged_at))
            || (converged_at == 0
                && resource.automatic.started_at == 0
                && (desired.is_none() || self.stacks[&resource.stack].consent.planned_at == 0))
    }
}
