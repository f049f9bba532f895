//! The decisions from feature level 3, where every change to a stateful object needs a permit.

use super::RuleSet;
use crate::command::{
    Consent, ConsentScope, DeletionPolicy, Difference, OnFailure, Policy, StackOptions,
};
use crate::id::{InstanceId, ResourceId};
use crate::permit::inherit::repair_trigger;
use crate::permit::{
    allows, includes_successor, is_failed_create, is_protected, is_spared_by_rollback,
    is_untracked_create, live_grant, may_destroy,
};
use crate::row::{ActionSet, AssignmentRow, GrantSource, InstanceRow, ReportedDrift, StackRow};
use crate::state::{Stack, State};

/// Prefix of the types whose `IdScope` names the user or project that owns the object. Other types
/// derive the account from credentials, several of which may reach the same object.
const EXACT_ACCOUNT_PREFIX: &str = "OS::";

pub(super) struct Permits;

impl RuleSet for Permits {
    fn needs_grant(&self, state: &State, id: ResourceId) -> bool {
        let resource = state.resource(id);
        let (traits, policy) = (resource.traits(), resource.policy());
        let is_stateful = policy.and_then(|policy| policy.stateful);
        is_stateful.unwrap_or(traits.is_stateful())
            && !traits.is_reference()
            && !policy.is_some_and(|policy| policy.read_only)
    }

    fn may_depose(&self, state: &State, id: InstanceId) -> bool {
        may_destroy(state, id, ActionSet::REPLACE)
    }

    fn may_delete(&self, state: &State, id: InstanceId) -> bool {
        let row = &state.instance(id).row;
        if state.is_deletion_postponed(id) || is_spared_by_rollback(state, id) {
            false
        } else if !row.is_current() || row.delete_begun {
            (row.is_current() || !row.consent.is_missing) && !self.is_shielded(state, id)
        } else if state.resource(row.resource).definition().is_none() {
            may_destroy(state, id, ActionSet::DELETE)
        } else {
            let actions = ActionSet::REPLACE | ActionSet::DELETE.when(row.tainted);
            may_destroy(state, id, actions)
        }
    }

    fn is_replacement_approved(&self, state: &State, id: InstanceId) -> bool {
        live_grant(state, state.instance(id).row.resource).is_some_and(|grant| {
            grant.source() != GrantSource::Submission && grant.allows(ActionSet::REPLACE)
        })
    }

    fn has_edit_and_drift(&self, state: &State, id: ResourceId) -> bool {
        allows(state, id, ActionSet::REPLACE_IF_EDITED)
    }

    fn automatic_trigger(&self, state: &State, id: ResourceId) -> Option<ResourceId> {
        repair_trigger(state, id)
    }

    fn is_protected_itself(&self, state: &State, id: ResourceId) -> bool {
        let resource = state.resource(id);
        let Some(policy) = resource.policy() else {
            return false;
        };
        let semantics = state.stack(resource.row.stack).row.semantics();
        if !semantics.has_prevent_destroy {
            return policy.protect;
        }
        // `prevent_destroy` is stored as `allow_destructive_repair: false`. As in Terraform, the
        // setting ends with the removal of its block.
        resource.definition().is_some()
            && (policy.protect || policy.allow_destructive_repair == Some(false))
    }

    fn is_shielded(&self, state: &State, id: InstanceId) -> bool {
        let row = &state.instance(id).row;
        let resource = state.resource(row.resource);
        let deletion = resource.policy().map(|policy| policy.deletion);
        let is_retained =
            resource.definition().is_none() && deletion == Some(DeletionPolicy::Retain);
        let loses_data = || includes_successor(state, id) && !is_retained;
        self.is_protected_itself(state, row.resource)
            || (state.stack(resource.row.stack).row.options.protect && loses_data())
    }

    fn protects_lost_object(&self, state: &State, id: InstanceId) -> bool {
        let row = &state.instance(id).row;
        row.seen_present && is_protected(state, row.resource)
    }

    fn lists_every_action(&self, scope: ConsentScope) -> bool {
        scope == ConsentScope::Plan
    }

    fn needs_no_revision(&self, old: &StackOptions, new: &StackOptions) -> bool {
        // A stored source matters only to later plans, which check their own inputs.
        let mut same_source = new.clone();
        same_source.source = old.source;
        new.only_adds_link(old) || (new != old && same_source == *old)
    }

    fn replaces_all_marked(&self, difference: &Difference) -> bool {
        difference.is_user_submission()
            && !matches!(difference.consent, Consent::Rollback | Consent::Withheld)
    }

    fn follows_stack_to_host(&self, _: Option<&Policy>) -> bool {
        true
    }

    fn deletes_in_planned_order(&self, stack: &StackRow) -> bool {
        stack.semantics().plan_orders_actions
    }

    fn rollback_consent(&self, _: &Consent) -> Consent {
        Consent::Rollback
    }

    fn has_undoable_deletions(&self, stack: &Stack) -> bool {
        stack.row.semantics().rolls_back_without_plan && stack.unwanted > 0
    }

    fn is_undoable_removal(&self, state: &State, id: InstanceId) -> bool {
        let row = &state.instance(id).row;
        let resource = state.resource(row.resource);
        let stack = state.stack(resource.row.stack);
        let mut undone = stack.history.range(stack.row.undo_target().next()..);
        stack.row.options.on_failure == OnFailure::Rollback
            && row.is_current()
            && resource.definition().is_none()
            && !state.is_worker_call(id)
            && (undone.find_map(|(_, record)| record.items.get(&resource.row.name)))
                .and_then(Option::as_deref)
                .is_some_and(|before| before.definition.is_some())
    }

    fn is_kept_for_rollback(&self, state: &State, id: InstanceId) -> bool {
        let row = &state.instance(id).row;
        let has_type = |id: InstanceId, name: &str| **state.type_name_of(id) == *name;
        let required = state.resource(row.resource).row.requires.iter();
        state.stack(state.stack_of(id)).row.options.on_failure == OnFailure::Rollback
            && !row.has_planned_replacement()
            && has_type(id, "OS::Nova::Server")
            && !required
                .filter_map(|id| state.resource(*id).current)
                .any(|id| has_type(id, "OS::Cinder::Volume"))
    }

    fn is_tainted_until_plan(&self, state: &State, id: InstanceId) -> bool {
        let semantics = state.stack(state.stack_of(id)).row.semantics();
        state.instance(id).row.tainted && semantics.keeps_tainted_until_plan
    }

    fn is_clearable_taint(&self, state: &State, id: InstanceId) -> bool {
        let row = &state.instance(id).row;
        // After a failed provisioner, only the provider's private data records the taint.
        let stack = state.resource(row.resource).row.stack;
        let is_unfinished = state.stack(stack).row.semantics().provider_records_taint
            && row.fingerprint.is_none()
            && row.drift.is_none();
        (row.tainted || row.consent.failed_create || is_unfinished) && !row.delete_begun
    }

    fn fails_instead_of_holding(&self, row: &InstanceRow) -> bool {
        is_failed_create(row)
    }

    fn may_have_overwritten(&self, leftover: &InstanceRow) -> bool {
        leftover.tainted
    }

    fn may_have_duplicated(&self, state: &State, id: InstanceId) -> bool {
        is_untracked_create(&state.instance(id).row) && !state.is_importing_by_id(id)
    }

    fn is_kept_without_hold(&self, state: &State, id: InstanceId) -> bool {
        let row = &state.instance(id).row;
        // A tainted object of a Terraform configuration waits for the next plan, and a missing
        // object waits for its successor.
        if row.is_current() {
            self.is_tainted_until_plan(state, id)
        } else {
            row.consent.is_missing
        }
    }

    fn retains_tainted(&self, stack: &StackRow) -> bool {
        stack.semantics().retains_tainted
    }

    fn can_abandon(&self, row: &InstanceRow) -> bool {
        row.is_present() || row.is_unknown()
    }

    fn is_intact_after_refusal(&self, stack: &StackRow, deletion: &AssignmentRow) -> bool {
        deletion.first_delete && stack.semantics().keeps_object_after_refused_delete
    }

    fn is_refusal_outdated(&self, state: &State, id: InstanceId) -> bool {
        state.instance(id).row.is_present() && state.wanted(id)
    }

    fn may_import_over(&self, state: &State, id: InstanceId) -> bool {
        let row = &state.instance(id).row;
        let semantics = state.stack(state.stack_of(id)).row.semantics();
        row.drift == Some(ReportedDrift::Vanished)
            && row.is_present()
            && state.wanted(id)
            && semantics.imports_over_vanished
    }

    fn searches_all_accounts(&self, type_name: &str) -> bool {
        !type_name.starts_with(EXACT_ACCOUNT_PREFIX)
    }
}
