//! The decisions that changed with [`Feature::Permits`]. `permits` makes them from that feature
//! level, and `legacy` makes them as the earlier levels did.

mod legacy;
mod permits;

use crate::command::{Consent, ConsentScope, Difference, Policy, StackOptions};
use crate::id::{InstanceId, ResourceId};
use crate::level::Feature;
use crate::row::{AssignmentRow, InstanceRow, StackRow};
use crate::state::{Stack, State};

/// Returns the rules of the cluster's feature level.
pub(crate) fn rule_set(state: &State) -> &'static dyn RuleSet {
    select::<&dyn RuleSet>(state, &permits::Permits, &legacy::Legacy)
}

/// Chooses between two implementations. A [`RuleSet`] only reads the state, so the two handlers of
/// a [`GrantUpdate`](super::GrantUpdate) are chosen separately.
pub(crate) fn select<T>(state: &State, permits: T, legacy: T) -> T {
    if state.has(Feature::Permits) {
        permits
    } else {
        legacy
    }
}

pub(crate) trait RuleSet {
    // Permits

    /// Returns whether creating or updating the resource's object needs a grant.
    fn needs_grant(&self, state: &State, id: ResourceId) -> bool;

    /// Returns whether the object of a current instance may be given up.
    fn may_depose(&self, state: &State, id: InstanceId) -> bool;

    /// Returns whether an obsolete instance may be deleted.
    fn may_delete(&self, state: &State, id: InstanceId) -> bool;

    /// Returns whether a plan or an operator has explicitly permitted replacing the instance.
    fn is_replacement_approved(&self, state: &State, id: InstanceId) -> bool;

    /// Returns whether drift is pending, so that only a user's edit by itself may cause a
    /// replacement of the resource's object.
    fn has_edit_and_drift(&self, state: &State, id: ResourceId) -> bool;

    /// Returns the resource whose drift or automatic change is the reason for the pending change of
    /// `id`.
    fn automatic_trigger(&self, state: &State, id: ResourceId) -> Option<ResourceId>;

    // Protection

    /// Returns whether the resource is protected by its own policy, and not only by its stack.
    fn is_protected_itself(&self, state: &State, id: ResourceId) -> bool;

    /// Returns whether protection forbids destroying the instance, whatever its grant says.
    /// Protecting a whole stack covers only objects that have held data and would be deleted.
    fn is_shielded(&self, state: &State, id: InstanceId) -> bool;

    /// Returns whether an object that is lost with its host must not be recreated without approval.
    fn protects_lost_object(&self, state: &State, id: InstanceId) -> bool;

    // Changes and plans

    /// Returns whether a change of `scope` lists every action that it permits.
    fn lists_every_action(&self, scope: ConsentScope) -> bool;

    /// Returns whether the options of a stack can change from `old` to `new` without a revision.
    fn needs_no_revision(&self, old: &StackOptions, new: &StackOptions) -> bool;

    /// Returns whether a change may replace every marked object, and not only those in the groups
    /// that it scales.
    fn replaces_all_marked(&self, difference: &Difference) -> bool;

    /// Returns whether a resource with `policy` is placed on the host to which its stack moves.
    fn follows_stack_to_host(&self, policy: Option<&Policy>) -> bool;

    /// Returns whether the deletion of the stack follows the order of its destroy plan.
    fn deletes_in_planned_order(&self, stack: &StackRow) -> bool;

    // Rollbacks

    /// Returns what a rollback without a plan permits, if its command has the consent `requested`.
    fn rollback_consent(&self, requested: &Consent) -> Consent;

    /// Returns whether the stack has pending deletions that a rollback can cancel.
    fn has_undoable_deletions(&self, stack: &Stack) -> bool;

    /// Returns whether an automatic rollback would declare the instance's resource again. Any other
    /// failed deletion would survive the rollback, and so fail every later change.
    ///
    /// A worker's undo function may have run in part, so its step cannot simply be kept.
    fn is_undoable_removal(&self, state: &State, id: InstanceId) -> bool;

    /// Returns whether a marked server stays until its successor exists, as in Heat, so that a
    /// rollback can return to that server. A server hands over its ports, but not its volumes.
    fn is_kept_for_rollback(&self, state: &State, id: InstanceId) -> bool;

    // Failed creates

    /// Returns whether the instance is tainted, and stays until a plan replaces it.
    fn is_tainted_until_plan(&self, state: &State, id: InstanceId) -> bool;

    /// Returns whether an operator can clear the taint of the instance.
    fn is_clearable_taint(&self, state: &State, id: InstanceId) -> bool;

    /// Returns whether an instance that needs a replacement, but has no permit, counts as a failure
    /// instead of being held.
    fn fails_instead_of_holding(&self, row: &InstanceRow) -> bool;

    /// Returns whether the create that left `leftover` behind may have overwritten an older object.
    fn may_have_overwritten(&self, leftover: &InstanceRow) -> bool;

    /// Returns whether a lost create may have made a second object, besides the one that its probe
    /// found in use by another instance.
    fn may_have_duplicated(&self, state: &State, id: InstanceId) -> bool;

    // Deletions

    /// Returns whether an obsolete instance stays without asking for approval.
    fn is_kept_without_hold(&self, state: &State, id: InstanceId) -> bool;

    /// Returns whether a `Retain` policy in the stack also covers tainted objects.
    fn retains_tainted(&self, stack: &StackRow) -> bool;

    /// Returns whether the instance can be forgotten when its stack is abandoned.
    fn can_abandon(&self, row: &InstanceRow) -> bool;

    /// Returns whether an object of the stack counts as intact after the provider refused
    /// `deletion`.
    fn is_intact_after_refusal(&self, stack: &StackRow, deletion: &AssignmentRow) -> bool;

    /// Returns whether the failed deletion of a current instance no longer counts, because the
    /// instance is needed again.
    fn is_refusal_outdated(&self, state: &State, id: InstanceId) -> bool;

    // Imports

    /// Returns whether an import may take the place of the instance's object.
    fn may_import_over(&self, state: &State, id: InstanceId) -> bool;

    /// Returns whether an import of the type must look for the object's owner in all accounts.
    fn searches_all_accounts(&self, type_name: &str) -> bool;
}
