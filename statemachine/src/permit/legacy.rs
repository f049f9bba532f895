//! The consent rules of feature level 2, which are kept only to replay old logs and to run a cluster
//! until its upgrade. Never change them.
//!
//! These rules cover only deletion and replacement. They infer consent from the *origin* of a change,
//! and from the log indexes at which the stack last converged, drifted and applied a plan.

use crate::command::DeletionPolicy;
use crate::id::{InstanceId, ResourceId};
use crate::permit::inherit::changed_inputs;
use crate::permit::is_stateful;
use crate::row::{Cause, Origin, ReportedDrift, StackConsent};
use crate::state::State;

pub(crate) fn stack_consent(state: &State, id: ResourceId) -> &StackConsent {
    &state.stack(state.resource(id).row.stack).row.consent
}

/// Returns whether a change from `origin` may delete or replace the objects of resource `id`
/// without a separate approval.
///
/// Always `true` for a user's submission. An automatic change needs `allow_destructive_repair`.
/// Always `false` for a plan, which must list each instance to destroy.
pub(crate) fn origin_permits(state: &State, id: ResourceId, origin: Option<Origin>) -> bool {
    let resource = state.resource(id);
    let stack = &state.stack(resource.row.stack).row;
    match origin {
        Some(Origin::Submission) => true,
        Some(Origin::Automatic) => resource
            .policy()
            .and_then(|policy| policy.allow_destructive_repair)
            .unwrap_or(stack.options.allow_destructive_repair),
        Some(Origin::Plan) | None => false,
    }
}

/// Returns whether the instance can be destroyed without consent.
pub(crate) fn is_exempt(state: &State, id: InstanceId) -> bool {
    let row = &state.instance(id).row;
    let is_recreating = state.resource(row.resource).row.automatic.is_recreating;
    ((row.tainted || row.consent.failed_create) && !is_recreating) || !is_stateful(state, id)
}

/// Returns whether an operator has approved or requested the destruction of the instance.
///
/// Applying a plan cancels all earlier approvals, because the plan itself lists everything that may
/// be destroyed.
pub(crate) fn is_approved(state: &State, id: InstanceId) -> bool {
    let row = &state.instance(id).row;
    let (stack, approved_at) = (stack_consent(state, row.resource), row.consent.approved_at);
    // A successful update normally makes an approval expire, but not for a resource that is then
    // removed. When a plan shrinks a group, a member may be updated before the new size is known.
    // The approval to delete that member must survive the update.
    let resource = state.resource(row.resource);
    let is_removed = resource.definition().is_none();
    let is_used_up = approved_at <= resource.row.automatic.applied_through;
    // An approval must not cover drift that was found later. The state does not record which drift
    // caused this change, so require the approval to be no older than the stack's latest drift.
    let is_overtaken =
        || approved_at < stack.drifted_at && automatic_trigger(state, row.resource).is_some();
    (has_approval(state, id) && (is_removed || !(is_used_up || is_overtaken())))
        || row.drift == Some(ReportedDrift::Replaced)
}

/// Returns whether the instance has an approval that is newer than its stack's last convergence,
/// and no older than its last plan.
pub(crate) fn has_approval(state: &State, id: InstanceId) -> bool {
    let row = &state.instance(id).row;
    let (stack, approved_at) = (stack_consent(state, row.resource), row.consent.approved_at);
    approved_at > stack.converged_at && approved_at >= stack.planned_at
}

/// Returns whether the replacement of a current instance may start.
pub(crate) fn may_replace(state: &State, id: InstanceId) -> bool {
    let owner = state.instance(id).row.resource;
    is_exempt(state, id)
        || is_approved(state, id)
        || origin_permits(state, owner, pending_origin(state, owner))
}

/// Returns whether an obsolete instance may be deleted.
pub(crate) fn may_delete(state: &State, id: InstanceId) -> bool {
    state.instance(id).row.consent.deletion_admitted || !needs_admission(state, id)
}

/// Returns whether the instance can be deleted only if its `deletion_admitted` flag is set.
///
/// The flag is not needed if, for example, the object is stateless or a user removed the resource.
pub(crate) fn needs_admission(state: &State, id: InstanceId) -> bool {
    let row = &state.instance(id).row;
    let resource = state.resource(row.resource);
    let stack = stack_consent(state, row.resource);
    let is_live = |cause: Cause| cause.index() > stack.converged_at;
    let is_removed = resource.definition().is_none() && resource.row.cause.is_some_and(is_live);
    // Allow deletions that are left over from an earlier release, which did not record consent.
    let is_untracked = stack.converged_at == 0
        && resource.row.automatic.started_at == 0
        && (stack.planned_at == 0 || resource.definition().is_none());
    let deletion = resource.policy().map(|policy| policy.deletion);
    row.is_current()
        && !row.delete_begun
        && !is_removed
        && !is_untracked
        && (row.tainted || deletion != Some(DeletionPolicy::Retain))
        && !is_exempt(state, id)
}

/// Returns whether a user's submission changed the resource or its inputs after log index `since`.
///
/// Ignores submissions from before the stack last converged or last applied a plan.
pub(crate) fn is_submitted(state: &State, id: ResourceId, since: u64) -> bool {
    let stack = stack_consent(state, id);
    let since = since
        .max(stack.converged_at)
        .max(stack.planned_at.saturating_sub(1));
    let is_live = |cause: Cause| cause.origin() == Origin::Submission && cause.index() > since;
    let mut inputs = changed_inputs(state, id, Origin::Submission, since);
    state.resource(id).row.cause.is_some_and(is_live) || inputs.next().is_some()
}

/// Returns whether the resource has an unfinished change that no user requested, such as a drift
/// repair. Ignores changes inherited from dependencies.
pub(crate) fn has_automatic_change(state: &State, id: ResourceId) -> bool {
    let resource = state.resource(id);
    let started_at = resource.row.automatic.started_at;
    // Refreshing a read-only resource, such as a data source, normally counts as an automatic
    // change. The exception is a refresh after a user changed the resource or its inputs, which
    // counts as that user's change.
    let is_read_only = || resource.policy().is_some_and(|policy| policy.read_only);
    started_at > stack_consent(state, id).converged_at
        && !(is_read_only() && is_submitted(state, id, started_at - 1))
}

/// Returns the resource that caused a pending automatic change of `id`, such as a drift repair.
/// Returns `None` if no such change is pending.
///
/// The cause is either a dependency whose values changed or, failing that, `id` itself.
pub(crate) fn automatic_trigger(state: &State, id: ResourceId) -> Option<ResourceId> {
    let applied_through = state.resource(id).row.automatic.applied_through;
    let since = applied_through.max(stack_consent(state, id).converged_at);
    let dependency = changed_inputs(state, id, Origin::Automatic, since).next();
    dependency.or_else(|| has_automatic_change(state, id).then_some(id))
}

/// Returns the origin of the resource's pending change: `Submission` for a user's edit, `Automatic`
/// for a change such as a drift repair, and otherwise `None`. With `None`, a replacement needs
/// explicit approval.
///
/// `Automatic` takes precedence, so that a user's edit does not permit a replacement that drift
/// caused.
pub(crate) fn pending_origin(state: &State, id: ResourceId) -> Option<Origin> {
    if automatic_trigger(state, id).is_some() {
        return Some(Origin::Automatic);
    }
    // If both indexes are 0, the change was started by an earlier release that did not record
    // origins. Treat the change as a user's submission.
    let stack = stack_consent(state, id);
    let is_untracked = stack.converged_at == 0 && stack.planned_at == 0;
    (is_untracked || is_submitted(state, id, 0)).then_some(Origin::Submission)
}
