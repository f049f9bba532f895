//! Records the data that the consent rules of feature level 2 read (see
//! [`permit::legacy`](crate::permit::legacy)). Kept only to replay old logs and to run a cluster
//! until its upgrade. Never change this module.

mod planned;
mod rollback;
mod upgrade;

pub(crate) use rollback::spare_existing_objects;
pub(super) use rollback::{flow_sender, record_loss};
pub(crate) use upgrade::upgrade;

use crate::command::{Approval, Consent, ConsentScope, Policy};
use crate::context::ApplyContext;
use crate::digest::Digest;
use crate::event::EventKind;
use crate::id::{InstanceId, ResourceId, StackId};
use crate::level::Feature;
use crate::message::Message;
use crate::permit::legacy::{
    automatic_trigger, has_automatic_change, is_approved, is_submitted, needs_admission,
    origin_permits, pending_origin,
};
use crate::permit::{GrantUpdate, is_protected};
use crate::row::{Cause, Origin};
use crate::rules::cascade::cascade_source;
use crate::rules::legacy::planned::apply_planned_actions;
use crate::state::State;

/// Takes the place of [`grant`](super::grant) below feature level 3, where no grants exist.
pub(super) fn update_consent(context: &mut ApplyContext<'_>, update: GrantUpdate<'_>) {
    use GrantUpdate::*;
    match update {
        ChangeBegins { stack, .. } => require_consent(context, stack),
        Revised(id, scope, _) => record_revision_cause(context, id, scope),
        StackRemoved(id) => set_cause(context, id, Origin::Submission),
        Approved(stack, approval) => approve_by_consent(context, stack, approval),
        Drifted(id) => record_drift_cause(context, id),
        Vanished { id, had_data } if infers_consent(context.state) => {
            record_drift_cause(context, id);
            let extras = &mut context.state.resource_mut(id).row.extras;
            extras.edit(|extras| extras.automatic.is_recreating |= had_data);
        }
        CascadeEvaluated(id) => update_admission(context, id),
        OutputsChanged(id) => record_output_cause(context, id),
        ReplacementNeeded {
            id,
            definition,
            is_repair,
            is_requested,
        } => {
            if is_repair {
                attribute_to_drift(context, id);
            } else if is_requested {
                attribute_to_submission(context, id, definition);
            }
        }
        Renamed { from, to } if infers_consent(context.state) => {
            move_automatic_changes(context, from, to)
        }
        Applied(id, assigned_at) => finish_action(context, id, assigned_at),
        Settled(id) => finish_automatic_changes(context, id, context.index),
        Converged(stack) => expire_consent(context, stack),
        _ => {}
    }
}

/// The state of a resource just before a user's submission changes it.
pub(crate) struct Submission {
    /// An automatic change of the resource, such as a drift repair, is still unfinished.
    had_trigger: bool,
}

/// Returns `None` unless the change is a submission at feature level 2.
pub(crate) fn submission(state: &State, id: ResourceId, scope: ConsentScope) -> Option<Submission> {
    (scope == ConsentScope::Submission && infers_consent(state)).then(|| Submission {
        had_trigger: automatic_trigger(state, id).is_some(),
    })
}

/// Returns the origin of the change that deletes a current instance. If the instance is deleted
/// because a dependency is being replaced, returns the origin of that replacement.
fn deletion_origin(state: &State, id: InstanceId) -> Option<Origin> {
    let row = &state.instance(id).row;
    match state.resource(row.resource).definition() {
        Some(_) if !row.tainted => pending_origin(state, cascade_source(state, id)?),
        // The resource was removed, or its create failed. Assume an automatic change: if a user had
        // caused the deletion, it would be allowed without checking the origin.
        _ => Some(Origin::Automatic),
    }
}

/// Returns whether the cluster is at the feature level to which this module applies.
fn infers_consent(state: &State) -> bool {
    state.has(Feature::ConsentRequired) && !state.has(Feature::Permits)
}

/// Recomputes `deletion_admitted`, which records whether an indirect deletion is allowed. A
/// deletion is indirect if the cluster removed the resource automatically, or if a dependency
/// is being replaced.
///
/// The flag is cleared once the instance is no longer due for deletion, so that it cannot
/// permit a later, unrelated deletion.
fn update_admission(context: &mut ApplyContext<'_>, id: InstanceId) {
    if context.loading || !infers_consent(context.state) {
        return;
    }
    if context.state.instance(id).cascade_delete && context.state.wanted_unless_cascaded(id) {
        inherit_cascade_origin(context, id);
    }
    let state = &*context.state;
    let row = &state.instance(id).row;
    let is_admitted = !state.wanted(id)
        && needs_admission(state, id)
        && (is_approved(state, id)
            || origin_permits(state, row.resource, deletion_origin(state, id)));
    if row.consent.deletion_admitted != is_admitted {
        context.edit_metadata(id, |row| {
            row.consent
                .extras
                .edit(|extras| extras.deletion_admitted = is_admitted);
        });
    }
}

/// Propagates the origin of a change (a submission or an automatic change) along a cascading
/// delete.
///
/// Instance `id` is being deleted because a dependency is replaced. Copying that replacement's
/// origin to the instance's resource lets further dependents inherit the origin too.
fn inherit_cascade_origin(context: &mut ApplyContext<'_>, id: InstanceId) {
    let owner = context.state.instance(id).row.resource;
    let Some(origin) = deletion_origin(context.state, id) else {
        return;
    };
    let is_new = match origin {
        Origin::Automatic => {
            let started_at = context.state.resource(owner).row.automatic.started_at;
            started_at != context.index && !has_automatic_change(context.state, owner)
        }
        _ => pending_origin(context.state, owner).is_none(),
    };
    if is_new {
        set_cause(context, owner, origin);
        context.wake_cascade_dependents(id);
    }
}

/// Withdraws the approvals of a resource's instances.
fn withdraw_approvals(context: &mut ApplyContext<'_>, id: ResourceId) {
    let has_approval = |id: &InstanceId| context.state.instance(*id).row.consent.approved_at != 0;
    let approved: Vec<InstanceId> = context
        .state
        .instances_of(id)
        .filter(has_approval)
        .collect();
    for id in approved {
        context.edit_metadata(id, |row| {
            row.consent.extras.edit(|extras| extras.approved_at = 0);
        });
    }
}

/// Permits the deletion or replacement of an instance until the stack converges.
fn approve_destruction(context: &mut ApplyContext<'_>, id: InstanceId) {
    if infers_consent(context.state) {
        let owner = context.state.instance(id).row.resource;
        require_consent(context, context.state.resource(owner).row.stack);
        let index = context.index;
        context.edit_metadata(id, |row| {
            row.consent.extras.edit(|extras| extras.approved_at = index);
        });
    }
}

/// Applies the explicit approvals and forced replacements of a plan.
pub(crate) fn apply_plan_consent(
    context: &mut ApplyContext<'_>,
    stack: StackId,
    consent: &Consent,
) {
    if context.state.has(Feature::Permits) {
        return;
    }
    if let Some(actions) = consent.actions() {
        return apply_planned_actions(context, stack, actions);
    }
    let Consent::Plan { approval, replace } = consent else {
        return;
    };
    context.edit_stack(stack).consent.planned_at = context.index;
    context.wake_cascades(stack);
    apply_approval(context, stack, approval);
    for id in replace {
        if context.state.belongs_to(*id, stack) && context.state.wanted(*id) {
            force_replacement(context, *id);
        }
    }
}

/// Applies an operator's approval. Instances that no longer exist are ignored.
fn approve_by_consent(context: &mut ApplyContext<'_>, stack: StackId, approval: &Approval) {
    let held = &context.state.stack(stack).held;
    let is_held = |id: &&InstanceId| held.contains(id);
    let repairs = approval.repair.iter().filter(is_held);
    let repairs = repairs.filter(|id| context.state.instance(**id).row.is_repair_held());
    let released = approval.destroy.iter().filter(is_held).chain(repairs);
    let released: Vec<InstanceId> = released.copied().collect();
    for id in &released {
        context.emit_instance(*id, EventKind::Approved, Message::Approved);
    }
    apply_approval(context, stack, approval);
    if !released.is_empty() {
        context.resume_after_intervention(stack);
        context.resume_action(stack);
    }
}

fn apply_approval(context: &mut ApplyContext<'_>, stack: StackId, approval: &Approval) {
    // Unused approvals must not carry over to a later change. Touch the stack's row, so that
    // the stack is checked at the end of this log entry. If the stack is converged, that check
    // expires the approvals.
    context.edit_stack(stack);
    for id in &approval.destroy {
        if context.state.belongs_to(*id, stack) {
            approve_destruction(context, *id);
            context.release_hold(*id);
        }
    }
    for id in &approval.repair {
        if context.state.belongs_to(*id, stack) && context.state.instance(*id).row.is_repair_held()
        {
            context.release_hold(*id);
        }
    }
}

/// Withdraws a resource's approvals when a user submits a new definition, because they were
/// given for the previous definition.
pub(crate) fn start_submitted_change(
    context: &mut ApplyContext<'_>,
    id: ResourceId,
    submission: Submission,
) {
    if !submission.had_trigger {
        // Ignore all drift from before this submission. Otherwise, adding a reference to a
        // resource that once drifted would make the user's edit look like a drift repair.
        finish_automatic_changes(context, id, context.index - 1);
    }
    withdraw_approvals(context, id);
}

/// Schedules a replacement that a plan requested.
///
/// The replacement cannot start if the instance is protected, has a running action or is in an
/// unknown state. In those cases, this function only records that destroying the instance is
/// approved.
fn force_replacement(context: &mut ApplyContext<'_>, id: InstanceId) {
    let row = &context.state.instance(id).row;
    if row.is_present() && !is_protected(context.state, row.resource) {
        context.schedule_replacement(id)
    } else {
        approve_destruction(context, id)
    }
}

/// Starts requiring consent for destructive actions in a stack, provided that the stack is new
/// or converged.
///
/// Earlier releases recorded no consent. A stack with unfinished work from such a release
/// therefore stays exempt until that work is done.
pub(crate) fn require_consent(context: &mut ApplyContext<'_>, id: StackId) {
    let stack = context.state.stack(id);
    let is_at_rest = stack.converged || stack.row.revision == Default::default();
    if infers_consent(context.state) && stack.row.consent.converged_at == 0 && is_at_rest {
        // Subtract 1, because `converged_at = context.index` would immediately expire any consent
        // that the current command gives.
        context.edit_stack(id).consent.converged_at = context.index - 1;
    }
}

/// Revokes all earlier permission to delete or replace the stack's objects. Called when the
/// stack converges, so that an old submission or unused approval cannot permit an unrelated
/// change later.
fn expire_consent(context: &mut ApplyContext<'_>, id: StackId) {
    if infers_consent(context.state) {
        context.edit_stack(id).consent.converged_at = context.index;
    }
}

/// Records the origin of a change to the resource.
///
/// Automatic changes are stored separately from user changes, because both can be pending at
/// once. A user's edit must not overwrite a pending drift repair, which would make a
/// destructive repair look approved.
fn set_cause(context: &mut ApplyContext<'_>, id: ResourceId, origin: Origin) {
    if !infers_consent(context.state) {
        return;
    }
    require_consent(context, context.state.resource(id).row.stack);
    let row = &mut context.state.resource_mut(id).row;
    match origin {
        Origin::Automatic => row
            .extras
            .edit(|extras| extras.automatic.started_at = context.index),
        _ => row.cause = Some(Cause::new(origin, context.index)),
    }
    context.touch_resource(id);
    context.enqueue(id);
}

/// Records that the resource is changing because of drift or new external data. No user
/// requested this change, so submitting a template does not approve any resulting deletion or
/// replacement.
fn record_drift_cause(context: &mut ApplyContext<'_>, id: ResourceId) {
    if infers_consent(context.state) {
        set_cause(context, id, Origin::Automatic);
        let stack = context.state.resource(id).row.stack;
        context.edit_stack(stack).consent.drifted_at = context.index;
    }
}

/// Treats the resource's pending change as a drift repair. Called when an update discovers
/// drift that no drift check had reported.
///
/// The drift may force a replacement, and the user's submission must not count as approval for
/// that.
fn attribute_to_drift(context: &mut ApplyContext<'_>, id: InstanceId) {
    let owner = context.state.instance(id).row.resource;
    if pending_origin(context.state, owner) == Some(Origin::Submission) {
        set_cause(context, owner, Origin::Automatic);
    }
}

/// Lets a user's edit approve a replacement even though the resource has also drifted.
///
/// Called when the provider reports that the edited `definition` would require the replacement
/// anyway. Marks the drift as handled, so that no separate approval is needed.
fn attribute_to_submission(context: &mut ApplyContext<'_>, id: InstanceId, definition: Digest) {
    let owner = context.state.instance(id).row.resource;
    let resource = context.state.resource(owner);
    let is_edited = |cause: Cause| cause.origin() == Origin::Submission;
    let is_forbidden = |policy: &Policy| policy.protect || policy.restricted.replace;
    if resource.definition() == Some(definition)
        && !resource.policy().is_some_and(is_forbidden)
        && !context.state.stack(resource.row.stack).row.options.protect
        && resource.row.cause.is_some_and(is_edited)
        && is_submitted(context.state, owner, 0)
        && resource.unsettled == 0
    {
        finish_automatic_changes(context, owner, context.index);
    }
}

/// Records why a revision changes or removes the resource, based on the revision's `scope`.
/// Called for each affected resource.
fn record_revision_cause(context: &mut ApplyContext<'_>, id: ResourceId, scope: ConsentScope) {
    let resource = context.state.resource_mut(id);
    resource.row.cause = None;
    let origin = match scope {
        ConsentScope::Submission | ConsentScope::Rollback => Origin::Submission,
        ConsentScope::Plan => Origin::Plan,
        ConsentScope::Removals if resource.definition().is_none() => Origin::Plan,
        ConsentScope::Removals | ConsentScope::Withheld => Origin::Automatic,
    };
    set_cause(context, id, origin);
}

/// Records why the instance's attribute values changed, such as a user's edit or a drift
/// repair. Dependents inherit this cause, which determines whether replacing them needs
/// approval.
fn record_output_cause(context: &mut ApplyContext<'_>, id: InstanceId) {
    if infers_consent(context.state) {
        let origin = pending_origin(context.state, context.state.instance(id).row.resource);
        let cause = origin.map(|origin| Cause::new(origin, context.index));
        context.edit_metadata(id, |row| row.consent.outputs_changed = cause);
    }
}

/// Marks the resource's automatic changes, such as drift repairs, as finished up to log index
/// `through`.
///
/// While such a change is unfinished, a user's submission does not count as approval to replace
/// the object.
fn finish_automatic_changes(context: &mut ApplyContext<'_>, id: ResourceId, through: u64) {
    let started_at = context.state.resource(id).row.automatic.started_at;
    if !context.loading && (started_at != 0 || automatic_trigger(context.state, id).is_some()) {
        set_applied_through(context, id, through);
    }
}

/// Records the success of a create or update that was assigned at log index `assigned_at`.
///
/// The action succeeded without a replacement. Any earlier approval to replace the instance
/// therefore expires, and cannot be used for a later replacement.
fn finish_action(context: &mut ApplyContext<'_>, id: InstanceId, assigned_at: u64) {
    let row = &context.state.instance(id).row;
    match row.consent.approved_at {
        0 => finish_automatic_changes(context, row.resource, assigned_at - 1),
        _ => set_applied_through(context, row.resource, assigned_at - 1),
    }
}

fn set_applied_through(context: &mut ApplyContext<'_>, id: ResourceId, through: u64) {
    if context.state.resource(id).fallback().is_some() {
        // The resource fell back to its previous definition after a failed replacement. The
        // desired change has not been applied, so do not mark it as done.
        return;
    }
    let row = &mut context.state.resource_mut(id).row;
    row.extras.edit(|extras| {
        let automatic = &mut extras.automatic;
        automatic.applied_through = through.max(automatic.applied_through);
        if (1..=through).contains(&automatic.started_at) {
            automatic.started_at = 0;
            automatic.is_recreating = false;
            if let Some(streak) = &mut extras.repairs {
                streak.last_ms = context.stamp.state_ms;
            }
        }
    });
    context.touch_resource(id);
}

/// When resource `from` is renamed to `to`, copies the record of any unfinished automatic
/// change, such as a drift repair, to `to`.
fn move_automatic_changes(context: &mut ApplyContext<'_>, from: ResourceId, to: ResourceId) {
    let moved = context.state.resource(from).row.automatic;
    context.state.resource_mut(to).row.extras.edit(|extras| {
        let automatic = &mut extras.automatic;
        automatic.started_at = automatic.started_at.max(moved.started_at);
        automatic.is_recreating |= moved.is_recreating;
    });
}
