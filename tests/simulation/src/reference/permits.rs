//! Computes what the stored grants allow.
//!
//! This module assumes that the grants in the state machine's rows are correct. The
//! [oracle](crate::permits) checks them separately, using the commands in the log.

use anneal_statemachine::command::{DeletionPolicy, ErrorClass};
use anneal_statemachine::level::Feature;
use anneal_statemachine::row::{ActionSet, Grant, GrantSource, Hold, ReportedDrift};

use super::*;
use crate::old_levels;

impl ReferenceModel<'_> {
    pub fn has_permits(&self) -> bool {
        self.level >= Feature::Permits.since()
    }

    pub fn has_step_groups(&self) -> bool {
        self.level >= old_levels::STEP_GROUPS
    }

    pub fn has_whole_templates(&self) -> bool {
        self.level >= Feature::WholeTemplates.since()
    }

    /// Returns whether the resource belongs to a Terraform configuration.
    pub fn is_configuration(&self, resource: ResourceId) -> bool {
        let plan = self
            .stack_of(resource)
            .and_then(|stack| stack.consent.plan.as_ref());
        plan.is_some_and(|plan| !plan.is_template)
    }

    /// Returns whether retention also covers the resource's tainted objects.
    pub fn retains_tainted(&self, resource: ResourceId) -> bool {
        self.level >= Feature::Permits.since() && self.is_configuration(resource)
    }

    /// Returns whether the subject's action has failed and waits for a user's request.
    pub fn has_ended(&self, subject: RetrySubject) -> bool {
        (self.retry_state(subject)).is_some_and(|retry| retry.class == ErrorClass::Final)
    }

    /// Returns whether the resource has `protect` or, in a configuration, `prevent_destroy`.
    pub fn is_protected_itself(&self, resource: ResourceId) -> bool {
        let policy = self.policy(resource);
        if !self.has_permits() || !self.is_configuration(resource) {
            return policy.protect;
        }
        self.is_desired(resource)
            && (policy.protect || policy.allow_destructive_repair == Some(false))
    }

    /// Returns whether the resource or its stack sets `allow_destructive_repair`.
    pub fn allows_destructive_repair(&self, resource: ResourceId) -> bool {
        let by_stack =
            (self.stack_of(resource)).is_some_and(|row| row.options.allow_destructive_repair);
        self.policy(resource)
            .allow_destructive_repair
            .unwrap_or(by_stack)
    }

    /// Returns whether creating or updating the resource's object needs a permit.
    pub fn needs_permit(&self, resource: ResourceId) -> bool {
        let traits = self.target_definition(resource).map(|(_, traits)| traits);
        let by_type = traits.unwrap_or_default().is_stateful();
        self.has_permits() && self.policy(resource).stateful.unwrap_or(by_type)
    }

    /// Returns whether the resource has left the template with `deletion_policy: retain`.
    pub fn is_removed_and_retained(&self, resource: ResourceId) -> bool {
        !self.is_desired(resource) && self.policy(resource).deletion == DeletionPolicy::Retain
    }

    fn grant(&self, resource: ResourceId) -> Option<Grant> {
        let expired_at = self.stack_of(resource)?.permits.expired_at;
        (self.resources[&resource].grant).filter(|grant| grant.index() > expired_at)
    }

    fn allows(&self, resource: ResourceId, actions: ActionSet) -> bool {
        self.grant(resource)
            .is_some_and(|grant| grant.allows(actions))
    }

    pub fn may_create(&self, resource: ResourceId) -> bool {
        !self.needs_permit(resource)
            || self.resources[&resource].import.is_some()
            || self.allows(resource, ActionSet::CREATE)
    }

    pub fn may_modify(&self, resource: ResourceId) -> bool {
        !self.needs_permit(resource) || self.allows(resource, ActionSet::UPDATE)
    }

    fn is_failed_create(&self, instance: InstanceId) -> bool {
        let row = self.instances[&instance];
        (row.tainted || row.consent.failed_create) && !row.consent.is_imported
    }

    fn is_shielded(&self, instance: InstanceId) -> bool {
        let id = self.instances[&instance].resource;
        let loses_data = self.holds_data(instance)
            && !self.is_failed_create(instance)
            && !self.is_removed_and_retained(id);
        self.is_protected_itself(id) || (self.is_protected(id) && loses_data)
    }

    fn may_destroy(&self, instance: InstanceId, actions: ActionSet) -> bool {
        let id = self.instances[&instance].resource;
        let (holds_data, is_leftover) =
            (self.holds_data(instance), self.is_failed_create(instance));
        if self.is_shielded(instance) {
            return false;
        }
        let row = self.instances[&instance];
        if holds_data && row.consent.is_unproven {
            let is_planned = (self.grant(id)).is_some_and(|it| it.source() == GrantSource::Plan);
            return row.consent.approved_at > 0 || (is_planned && self.allows(id, actions));
        }
        let is_repairing = self.grant(id).is_some_and(|grant| {
            grant.source() == GrantSource::Repair
                && grant.actions() - ActionSet::DELETE != ActionSet::NONE
        });
        let mut deposed = self.deposed.get(&id).into_iter().flatten();
        let is_recreating = deposed.any(|old| self.instances[old].consent.is_missing);
        let is_undone_import = row.consent.is_imported
            && !row.traits.derived_id
            && !self.is_desired(id)
            && self.is_rolled_back(id);
        // Every simulated type counts as a plugin's, whose failed create may return an older object.
        let is_retained = row.tainted && self.policy(id).deletion == DeletionPolicy::Retain;
        !(holds_data || is_undone_import)
            || self.allows(id, actions)
            || (is_repairing && self.allows_destructive_repair(id))
            || (is_leftover
                && !is_retained
                && !self.is_configuration(id)
                && !self.is_protected(id)
                && !is_recreating)
    }

    fn may_replace(&self, instance: InstanceId) -> bool {
        let includes_successor = self.holds_data(instance) && !self.is_failed_create(instance);
        self.may_destroy(instance, ActionSet::REPLACE)
            && (includes_successor || self.may_create(self.instances[&instance].resource))
    }

    fn is_rolled_back(&self, resource: ResourceId) -> bool {
        (self.grant(resource)).is_some_and(|grant| grant.source() == GrantSource::Rollback)
    }

    /// Returns whether a rollback wants an object back whose deletion has begun.
    fn is_spared_by_rollback(&self, instance: InstanceId) -> bool {
        let row = self.instances[&instance];
        let Some((declared, _)) = self.target_definition(row.resource) else {
            return false;
        };
        let is_unapproved = match row.role {
            Role::Current => !self.allows(row.resource, ActionSet::REPLACE),
            Role::Deposed { .. } => declared == row.definition && row.consent.approved_at == 0,
        };
        row.delete_begun
            && is_unapproved
            && self.is_rolled_back(row.resource)
            && self.holds_data(instance)
            && !self.is_failed_create(instance)
    }

    pub(super) fn has_delete_permit(&self, instance: InstanceId) -> bool {
        let row = self.instances[&instance];
        if self.is_shielded(instance) || self.is_spared_by_rollback(instance) {
            return false;
        }
        if row.role != Role::Current {
            return !row.consent.is_missing;
        }
        let is_desired = self.is_desired(row.resource);
        let actions = ActionSet::REPLACE.when(is_desired)
            | ActionSet::DELETE.when(!is_desired || row.tainted);
        row.delete_begun || self.may_destroy(instance, actions)
    }

    /// Returns whether the instance's next action is held because nothing permits that action.
    pub(super) fn lacks_permit(&self, instance: InstanceId) -> bool {
        let row = self.instances[&instance];
        let id = row.resource;
        if self.is_deletion_postponed(instance) {
            return false;
        }
        if row.role != Role::Current || self.in_flight(instance) {
            return self.is_idle_and_present(instance)
                && !row.consent.is_missing
                && (self.is_shielded(instance) || self.is_spared_by_rollback(instance));
        }
        match row.observed {
            ObservedState::Unknown => false,
            ObservedState::Absent => {
                self.sees_all_as_settled(id)
                    && !self.may_create(id)
                    && !self.has_ended(RetrySubject::Resource(id))
            }
            ObservedState::Present { .. } if self.is_obsolete(instance) => {
                !(self.has_delete_permit(instance) || (row.tainted && self.is_configuration(id)))
            }
            ObservedState::Present { .. } if self.is_left_alone(instance) => false,
            ObservedState::Present { .. } => {
                let is_requested =
                    row.drift == Some(ReportedDrift::Replaced) && !self.is_protected(id);
                self.is_type_change_due(instance)
                    || (is_requested && !self.may_replace(instance))
                    || matches!(
                        row.consent.hold.as_deref(),
                        Some(Hold::Replacement { .. } | Hold::Update { .. } | Hold::Missing)
                    )
            }
        }
    }
}
