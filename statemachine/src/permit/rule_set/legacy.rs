//! The decisions below feature level 3, which are kept only to replay old logs and to run a cluster
//! until its upgrade. Never change them.

use super::RuleSet;
use crate::command::{Consent, ConsentScope, Difference, Policy, StackOptions};
use crate::id::{InstanceId, ResourceId};
use crate::permit::legacy;
use crate::row::{AssignmentRow, InstanceRow, StackRow};
use crate::state::{Stack, State};

pub(super) struct Legacy;

impl RuleSet for Legacy {
    fn needs_grant(&self, _: &State, _: ResourceId) -> bool {
        false
    }

    fn may_depose(&self, state: &State, id: InstanceId) -> bool {
        legacy::may_replace(state, id)
    }

    fn may_delete(&self, state: &State, id: InstanceId) -> bool {
        legacy::may_delete(state, id)
    }

    fn is_replacement_approved(&self, state: &State, id: InstanceId) -> bool {
        let row = &state.instance(id).row;
        row.consent.approved_at > legacy::stack_consent(state, row.resource).converged_at
    }

    fn has_edit_and_drift(&self, state: &State, id: ResourceId) -> bool {
        let consent = legacy::stack_consent(state, id);
        consent.drifted_at > consent.converged_at
    }

    fn automatic_trigger(&self, state: &State, id: ResourceId) -> Option<ResourceId> {
        legacy::automatic_trigger(state, id)
    }

    fn is_protected_itself(&self, state: &State, id: ResourceId) -> bool {
        state.resource(id).policy().is_some_and(|it| it.protect)
    }

    fn is_shielded(&self, _: &State, _: InstanceId) -> bool {
        false
    }

    fn protects_lost_object(&self, _: &State, _: InstanceId) -> bool {
        false
    }

    fn lists_every_action(&self, _: ConsentScope) -> bool {
        false
    }

    fn needs_no_revision(&self, _: &StackOptions, _: &StackOptions) -> bool {
        false
    }

    fn replaces_all_marked(&self, _: &Difference) -> bool {
        true
    }

    fn follows_stack_to_host(&self, policy: Option<&Policy>) -> bool {
        policy.is_some_and(|policy| policy.placement.host.is_some())
    }

    fn deletes_in_planned_order(&self, _: &StackRow) -> bool {
        false
    }

    fn rollback_consent(&self, requested: &Consent) -> Consent {
        requested.clone()
    }

    fn has_undoable_deletions(&self, _: &Stack) -> bool {
        false
    }

    fn is_undoable_removal(&self, _: &State, _: InstanceId) -> bool {
        false
    }

    fn is_kept_for_rollback(&self, _: &State, _: InstanceId) -> bool {
        false
    }

    fn is_tainted_until_plan(&self, _: &State, _: InstanceId) -> bool {
        false
    }

    fn is_clearable_taint(&self, _: &State, _: InstanceId) -> bool {
        false
    }

    fn fails_instead_of_holding(&self, _: &InstanceRow) -> bool {
        false
    }

    fn may_have_overwritten(&self, _: &InstanceRow) -> bool {
        false
    }

    fn may_have_duplicated(&self, _: &State, _: InstanceId) -> bool {
        false
    }

    fn is_kept_without_hold(&self, _: &State, _: InstanceId) -> bool {
        false
    }

    fn retains_tainted(&self, _: &StackRow) -> bool {
        false
    }

    fn can_abandon(&self, row: &InstanceRow) -> bool {
        row.is_present()
    }

    fn is_intact_after_refusal(&self, _: &StackRow, _: &AssignmentRow) -> bool {
        false
    }

    fn is_refusal_outdated(&self, _: &State, _: InstanceId) -> bool {
        false
    }

    fn may_import_over(&self, _: &State, _: InstanceId) -> bool {
        false
    }

    fn searches_all_accounts(&self, _: &str) -> bool {
        true
    }
}
