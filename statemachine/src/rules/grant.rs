//! Records grants when a request or a drift repair changes a resource, and removes them when they
//! are used. [`permit`](crate::permit) turns grants into decisions.
//!
//! Only this module changes a grant, and [`ApplyContext::update_grants`] is its only entry point.

use crate::command::{Approval, ConsentScope, DriftPolicy};
use crate::context::ApplyContext;
use crate::event::EventKind;
use crate::id::{InstanceId, ResourceId, Revision, StackId};
use crate::level::Feature;
use crate::message::Message;
use crate::outcome::HoldReason;
use crate::permit::inherit::{
    REPLACEMENTS, after_automatic_change, after_drift, after_submission,
    after_submitted_dependency, effective_grant, is_pending_repair, pending_grant, undoable,
};
use crate::permit::{
    GrantUpdate, allows, includes_successor, is_failed_create, is_unproven_leftover, live_grant,
    needs_grant, select,
};
use crate::row::{ActionSet, Cause, Grant, GrantSource, Hold, Origin, PendingStep};
use crate::rules::cascade::cascade_source;
use crate::rules::drift::drift_policy;
use crate::rules::hold::hold_reason;
use crate::rules::legacy;
use crate::rules::repair_limit::{is_recreation_protected, is_recreation_unchosen};
use crate::rules::rollback::{
    Loss, begin_change, had_deletable_object, move_loss, record_loss, spare_existing_objects,
};
use crate::state::State;

type Handler = fn(&mut ApplyContext<'_>, GrantUpdate<'_>);

impl ApplyContext<'_> {
    pub(crate) fn update_grants(&mut self, update: GrantUpdate<'_>) {
        let handle = select::<Handler>(self.state, apply, legacy::update_consent);
        handle(self, update);
    }
}

fn apply(context: &mut ApplyContext<'_>, update: GrantUpdate<'_>) {
    use GrantUpdate::*;
    let index = context.index;
    match update {
        ChangeBegins {
            stack,
            difference,
            is_rollback,
        } => begin_change(context, stack, difference, is_rollback),
        Revised(id, scope, before) => grant_for_revision(context, id, scope, before),
        Resubmitted(id) => grant_unfinished_work(context, id),
        Confirmed(id) => confirm_deletion(context, id),
        Unedited(id) => finish_grant(context, id, index - 1),
        StackRemoved(id) => {
            let grant = Grant::new(GrantSource::Submission, ActionSet::DELETE, index);
            set_grant(context, id, Some(grant));
        }
        Planned(id, actions) => grant_for_plan(context, id, actions),
        Superseded(id, before) => {
            if live_grant(context.state, id).is_some_and(|grant| grant.index() < before) {
                set_grant(context, id, None);
            }
        }
        Approved(stack, approval) => approve(context, stack, approval),
        Requested(id, actions) => grant(context, id, actions),
        Retried(id) => renew_grant(context, id),
        RepairBegins(id) => withhold_unused_permits(context, id),
        Drifted(id) | Vanished { id, .. } => record_drift(context, id),
        Evaluated(id) => inherit_grant(context, id),
        CascadeEvaluated(id) => inherit_cascade_grant(context, id),
        OutputsChanged(id) => record_output_change(context, id),
        ReplacementNeeded {
            id,
            definition,
            is_repair,
            is_requested,
        } => {
            let owner = context.state.instance(id).row.resource;
            if is_repair {
                if !allows(context.state, owner, ActionSet::DESPITE_DRIFT) {
                    record_drift(context, owner);
                }
            } else if is_requested
                && context.state.resource(owner).definition() == Some(definition)
                && allows(context.state, owner, ActionSet::REPLACE_IF_EDITED)
            {
                let grant = after_submission(context.state, owner, None, index);
                set_grant(context, owner, Some(grant));
            }
        }
        Renamed { from, to } => {
            if allows(context.state, from, ActionSet::REPLACE_IF_EDITED) {
                record_drift(context, to);
            }
            move_loss(context, from, to);
            limit_rollback_grant(context, to);
        }
        Restored(id) => limit_rollback_grant(context, id),
        Tainted(id) => {
            limit_rollback_grant(context, id);
            spare_unproven_leftover(context, id);
        }
        Imported(id, is_imported) => set_imported(context, id, is_imported),
        Replacing(id) => grant_successor(context, id),
        Deleting(id) => {
            grant_successor(context, id);
            record_loss(context, id, Loss::Deleted);
        }
        Retaining(id) => record_loss(context, id, Loss::Retained),
        CreateFailed(id, assigned_at) => use_create_permit(context, id, assigned_at),
        Applied(id, assigned_at) => {
            let owner = context.state.instance(id).row.resource;
            finish_grant(context, owner, assigned_at - 1);
        }
        Settled(id) => {
            finish_grant(context, id, index);
            context.set_planned_result(id, None);
        }
        Converged(stack) => expire_grants(context, stack),
        NoLongerSkipped(id) => context.enqueue(id),
        ProtectionChanged(stack) => {
            if !context.state.stack(stack).converged {
                context.wake_unwanted(stack);
                context.review_resources(stack, 0);
            }
        }
        ClusterRebuilt => spare_unfinished_stacks(context),
    }
}

/// Keeps a rollback from destroying the objects of a change that was unfinished in the backup. The
/// change may have succeeded after the backup was taken, so those objects may hold data by now.
fn spare_unfinished_stacks(context: &mut ApplyContext<'_>) {
    if context.state.has(Feature::CompleteRollbacks)
        && !context.state.has(Feature::RollbacksSpareRestoredObjects)
    {
        return;
    }
    let stacks = context.state.stacks.iter();
    let unfinished = stacks.filter(|(_, stack)| !stack.converged);
    let unfinished: Vec<StackId> = unfinished.map(|(id, _)| *id).collect();
    for id in unfinished {
        spare_existing_objects(context, id);
    }
}

/// Grants `actions`, in addition to those that earlier items of the same plan have granted.
fn grant_for_plan(context: &mut ApplyContext<'_>, id: ResourceId, actions: ActionSet) {
    let stack = context.state.resource(id).row.stack;
    let planned_at = context.state.stack(stack).row.consent.planned_at;
    let is_same_plan =
        |grant: &Grant| grant.source() == GrantSource::Plan && grant.index() >= planned_at;
    let earlier = live_grant(context.state, id).filter(is_same_plan);
    let actions = earlier.map_or(ActionSet::NONE, Grant::actions) | actions;
    let grant = Grant::new(GrantSource::Plan, actions, context.index);
    set_grant(context, id, Some(grant));
}

pub(super) fn set_grant(context: &mut ApplyContext<'_>, id: ResourceId, grant: Option<Grant>) {
    if context.state.resource(id).row.grant != grant {
        context.state.resource_mut(id).row.grant = grant;
        context.touch_resource(id);
        context.enqueue(id);
        if grant.is_none_or(|grant| grant.source() != GrantSource::Submission) {
            record_limited_grant(context, id);
        }
    }
}

/// Makes the next whole template look for unfinished work that lacks a permit.
fn record_limited_grant(context: &mut ApplyContext<'_>, id: ResourceId) {
    let stack = context.state.resource(id).row.stack;
    if context.state.stack(stack).row.permits.is_fully_permitted {
        context.edit_stack(stack).permits.is_fully_permitted = false;
    }
}

/// Replaces the grant of a resource that has unfinished work with that of a submission.
fn grant_unfinished_work(context: &mut ApplyContext<'_>, id: ResourceId) {
    let resource = context.state.resource(id);
    let has_instance = resource.current.is_some() || resource.has_deposed();
    // A submission does not permit what a new result of a read-only resource causes.
    let is_read_only = resource.policy().is_some_and(|policy| policy.read_only);
    let actions = match resource.definition() {
        None if has_instance => ActionSet::DELETE,
        Some(_) if !resource.settled && !is_read_only => {
            let current = resource.current.map(|id| &context.state.instance(id).row);
            let hold = current.and_then(|row| row.consent.hold.as_deref());
            let has_drifted = matches!(hold, Some(Hold::Replacement { .. }))
                || live_grant(context.state, id).is_some_and(|grant| {
                    is_pending_repair(grant) || grant.allows(ActionSet::DESPITE_DRIFT)
                });
            let replace = ActionSet::REPLACE | ActionSet::DESPITE_DRIFT.when(has_drifted);
            ActionSet::CREATE | ActionSet::UPDATE | replace
        }
        // A rollback's grant would keep sparing a replaced object.
        Some(_) if resource.settled && resource.has_deposed() => ActionSet::NONE,
        _ => return,
    };
    let grant = Grant::new(GrantSource::Submission, actions, context.index);
    set_grant(context, id, Some(grant));
}

/// Records consent that names the instance itself, and not only its resource.
fn confirm_deletion(context: &mut ApplyContext<'_>, id: InstanceId) {
    let index = context.index;
    context.edit_metadata(id, |row| {
        row.consent.extras.edit(|extras| extras.approved_at = index);
    });
    context.enqueue(context.state.instance(id).row.resource);
}

/// Voids the permits to destroy a new, unproven leftover, which no earlier plan can have shown.
fn spare_unproven_leftover(context: &mut ApplyContext<'_>, id: ResourceId) {
    let state = &*context.state;
    let is_unproven = |current| state.instance(current).row.consent.is_unproven;
    let grant = live_grant(state, id).filter(|grant| grant.source() == GrantSource::Plan);
    if let Some(grant) = grant.filter(|_| state.resource(id).current.is_some_and(is_unproven)) {
        let rest = grant.actions() - REPLACEMENTS - ActionSet::DELETE;
        set_grant(context, id, Some(grant.with_actions(rest)));
    }
}

/// Adds `actions` to the resource's grant, for an operator's request or a drift repair.
fn grant(context: &mut ApplyContext<'_>, id: ResourceId, actions: ActionSet) {
    let before = effective_grant(context.state, id, context.index);
    let actions = before.map_or(ActionSet::NONE, Grant::actions) | actions;
    let source = before.filter(|grant| grant.is_pending()).map(Grant::source);
    let source = source.unwrap_or(GrantSource::Repair);
    set_grant(
        context,
        id,
        Some(Grant::new(source, actions, context.index)),
    );
}

/// Voids the stack's unused grants once it has converged, so that they cannot permit an
/// unrelated change later.
fn expire_grants(context: &mut ApplyContext<'_>, id: StackId) {
    if context.state.stack(id).row.cancelling {
        // The last call finished although it was cancelled. The change can still be undone.
        context.edit_stack(id).permits.expired_at = context.index;
        return;
    }
    reset_permits(
        context,
        id,
        context.index,
        context.state.stack(id).row.revision,
    );
}

pub(super) fn reset_permits(
    context: &mut ApplyContext<'_>,
    id: StackId,
    expired_at: u64,
    undo_to: Revision,
) {
    let last_earlier_instance = InstanceId(context.state.cluster.last_instance);
    context.edit_stack(id).permits = crate::row::StackPermits {
        expired_at,
        undo_to,
        last_earlier_instance,
        ..Default::default()
    };
}

/// Grants what a revision of `scope` permits for a resource that it changes or removes.
/// `before` is the resource's effective grant before the change.
fn grant_for_revision(
    context: &mut ApplyContext<'_>,
    id: ResourceId,
    scope: ConsentScope,
    before: Option<Grant>,
) {
    let (state, index) = (&*context.state, context.index);
    let is_removed = state.resource(id).definition().is_none();
    let grant = match scope {
        // A plan lists its grants separately.
        ConsentScope::Plan => return,
        ConsentScope::Submission | ConsentScope::Removals if is_removed => {
            // If the removal is half of a rename, the new resource must learn of pending drift.
            let has_drift = before.is_some_and(is_pending_repair);
            let actions = ActionSet::DELETE | ActionSet::REPLACE_IF_EDITED.when(has_drift);
            Grant::new(GrantSource::Submission, actions, index)
        }
        ConsentScope::Submission => {
            // An approval applies only to the definition for which it was given.
            let unapproved = |grant: Grant| {
                grant.with_actions(grant.actions() - ActionSet::REPLACE - ActionSet::DELETE)
            };
            after_submission(state, id, before.map(unapproved), index)
        }
        ConsentScope::Rollback => {
            let create = ActionSet::CREATE.when(had_deletable_object(state, id));
            let actions = ActionSet::UPDATE | create | undoable(state, id);
            Grant::new(GrantSource::Rollback, actions, index)
        }
        ConsentScope::Removals | ConsentScope::Withheld => {
            let grant = after_automatic_change(state, id, before, index);
            grant.with_actions(grant.actions() | ActionSet::CREATE)
        }
    };
    set_grant(context, id, Some(grant));
}

/// Limits a rollback's grant to the resource's current instance, after that instance has been
/// exchanged or tainted, or has turned out to be an import.
fn limit_rollback_grant(context: &mut ApplyContext<'_>, id: ResourceId) {
    let grant = live_grant(context.state, id);
    if let Some(grant) = grant.filter(|grant| grant.source() == GrantSource::Rollback) {
        let revoked = (ActionSet::REPLACE | ActionSet::DELETE) - undoable(context.state, id);
        set_grant(
            context,
            id,
            Some(grant.with_actions(grant.actions() - revoked)),
        );
    }
}

/// Records whether the object of a current instance may be older than the instance.
fn set_imported(context: &mut ApplyContext<'_>, id: InstanceId, is_imported: bool) {
    let row = &context.state.instance(id).row;
    if row.consent.is_imported != is_imported {
        let owner = row.resource;
        context.edit_metadata(id, |row| {
            row.consent
                .extras
                .edit(|extras| extras.is_imported = is_imported);
        });
        limit_rollback_grant(context, owner);
    }
}

/// Keeps a drift repair from using the permits of an unfinished plan. A settled resource has such
/// permits only for an expansion that has not come, and they last until the whole stack converges.
fn withhold_unused_permits(context: &mut ApplyContext<'_>, id: ResourceId) {
    let resource = context.state.resource(id);
    let stack = resource.row.stack;
    let is_settled = resource.settled;
    let row = &context.state.stack(stack).row;
    let has_unfinished_plan = row.consent.planned_at > row.permits.expired_at;
    if !has_unfinished_plan || !context.state.has(Feature::RepairsDropUnusedPermits) {
        return;
    }
    // The dependents compare this index with that of the plan, once they inherit the repair.
    context.edit_stack(stack).consent.drifted_at = context.index;
    if is_settled
        && let Some(grant) = live_grant(context.state, id)
        && grant.source() == GrantSource::Plan
    {
        let rest = ActionSet::DELETE.when(grant.allows(ActionSet::DELETE));
        set_grant(context, id, Some(grant.with_actions(rest)));
    }
}

/// Grants the in-place repair of drift, or the reading of new external data.
fn record_drift(context: &mut ApplyContext<'_>, id: ResourceId) {
    let before = pending_grant(context.state, id, context.index);
    set_grant(context, id, Some(after_drift(before, context.index)));
}

/// Stores what the resource inherits from its dependencies, once those have settled.
fn inherit_grant(context: &mut ApplyContext<'_>, id: ResourceId) {
    let resource = context.state.resource(id);
    let is_due = resource.unsettled == 0 && !resource.settled && !context.loading;
    let is_stateful = || {
        let has_data = |current| crate::permit::is_stateful(context.state, current);
        needs_grant(context.state, id) || resource.current.is_some_and(has_data)
    };
    if is_due && is_stateful() {
        let grant = effective_grant(context.state, id, context.index);
        set_grant(context, id, grant.or(context.state.resource(id).row.grant));
    }
}

/// Extends the grant of a dependency that is replaced to an instance that must be deleted first.
fn inherit_cascade_grant(context: &mut ApplyContext<'_>, id: InstanceId) {
    let state = &*context.state;
    if context.loading || !state.instance(id).cascade_delete || !state.wanted_unless_cascaded(id) {
        return;
    }
    let owner = state.instance(id).row.resource;
    let Some(source) = cascade_source(state, id) else {
        return;
    };
    let before = effective_grant(state, owner, context.index);
    let is_submitted = before.is_some_and(|grant| grant.source() == GrantSource::Submission);
    // The source's grant is outdated, and would void the permit that the same template has given.
    if is_submitted && awaits_renewal(state, source) && state.has(Feature::RenewedCascades) {
        return;
    }
    let after = match effective_grant(state, source, 1).map(Grant::source) {
        Some(GrantSource::Submission) => {
            after_submitted_dependency(state, owner, before, context.index)
        }
        Some(GrantSource::Repair | GrantSource::Rollback) => {
            after_automatic_change(state, owner, before, context.index)
        }
        Some(GrantSource::Plan) | None => return,
    };
    let content = |grant: Grant| (grant.source(), grant.actions());
    if live_grant(state, owner).map(content) != Some(content(after)) {
        set_grant(context, owner, Some(after));
        context.wake_caused_deletions(id);
    }
}

/// Returns whether a later log entry will give the resource the grant of a whole template.
fn awaits_renewal(state: &State, id: ResourceId) -> bool {
    let resource = state.resource(id);
    let stack = &state.stack(resource.row.stack).row;
    let is_read_only = resource.policy().is_some_and(|policy| policy.read_only);
    let will_visit = |step: &PendingStep| match step {
        PendingStep::Renew { after } => after.as_ref() < Some(&resource.row.name),
        _ => false,
    };
    !is_read_only && !stack.permits.is_undoing && stack.queue.iter().any(will_visit)
}

/// Records what kind of change altered the instance's attribute values, for its dependents.
fn record_output_change(context: &mut ApplyContext<'_>, id: InstanceId) {
    let owner = context.state.instance(id).row.resource;
    let stack = &context
        .state
        .stack(context.state.resource(owner).row.stack)
        .row;
    let follows_plan =
        stack.semantics().updates_need_plan || stack.consent.planned_at > stack.permits.expired_at;
    let grant = effective_grant(context.state, owner, context.index);
    let origin = match grant.filter(|grant| grant.is_pending()).map(Grant::source) {
        Some(GrantSource::Submission) => Origin::Submission,
        Some(GrantSource::Plan) => Origin::Plan,
        None if follows_plan => Origin::Plan,
        Some(GrantSource::Repair | GrantSource::Rollback) | None => Origin::Automatic,
    };
    let cause = Some(Cause::new(origin, context.index));
    context.edit_metadata(id, |row| row.consent.outputs_changed = cause);
}

/// Permits the create that follows the permitted destruction of a current instance.
fn grant_successor(context: &mut ApplyContext<'_>, id: InstanceId) {
    let owner = context.state.instance(id).row.resource;
    if context.state.wanted_unless_cascaded(id) && includes_successor(context.state, id) {
        grant(context, owner, ActionSet::CREATE | ActionSet::UPDATE);
    }
}

/// Uses up the permit of a create that was assigned at log index `assigned_at`, and that may
/// have had an effect. A newer grant belongs to a later request, and stays.
fn use_create_permit(context: &mut ApplyContext<'_>, id: ResourceId, assigned_at: u64) {
    let used = ActionSet::CREATE | REPLACEMENTS;
    let grant = live_grant(context.state, id).filter(|grant| grant.index() < assigned_at);
    if let Some(grant) = grant.filter(|_| needs_grant(context.state, id)) {
        let rest = Grant::new(grant.source(), grant.actions() - used, context.index);
        set_grant(context, id, Some(rest));
        record_limited_grant(context, id);
    }
}

/// Ends the grants up to log index `through`, because the resource has reached its desired
/// state. A plan's permit to delete a member of a group stays, because the group's size may
/// become known only later.
fn finish_grant(context: &mut ApplyContext<'_>, id: ResourceId, through: u64) {
    if context.loading || context.state.resource(id).fallback().is_some() {
        return;
    }
    // A newer grant belongs to a later request. Inheriting below would backdate it to `through`.
    if live_grant(context.state, id).is_some_and(|grant| grant.index() > through) {
        return;
    }
    let Some(grant) = effective_grant(context.state, id, through) else {
        return;
    };
    // A submission's grant for a stateless resource permits nothing, so avoid rewriting the row.
    let matters = grant.source() != GrantSource::Submission || needs_grant(context.state, id);
    if matters && grant.is_pending() {
        let is_kept = grant.source() == GrantSource::Plan && grant.allows(ActionSet::DELETE);
        let actions = ActionSet::DELETE.when(is_kept);
        set_grant(
            context,
            id,
            Some(Grant::new(grant.source(), actions, through)),
        );
    }
}

/// Permits another attempt at a resource that has failed or is held, at a user's request. The
/// attempt may destroy only an object that was never in use.
fn renew_grant(context: &mut ApplyContext<'_>, id: ResourceId) {
    let resource = context.state.resource(id);
    if !needs_grant(context.state, id) || resource.definition().is_none() || resource.settled {
        return;
    }
    let current = resource.current.map(|id| &context.state.instance(id).row);
    let is_leftover = current.is_some_and(is_failed_create);
    let has_object = current.is_some_and(|row| row.seen_present && !row.consent.is_missing);
    let is_missing = |old| context.state.instance(old).row.consent.is_missing;
    let stack = context.state.stack(resource.row.stack);
    let semantics = stack.row.semantics();
    let may_clean_up = is_leftover
        && !resource.deposed().any(is_missing)
        && !semantics.keeps_tainted_until_plan
        && !resource
            .current
            .is_some_and(|current| is_unproven_leftover(context.state, current));
    let may_create = is_leftover || !has_object;
    // A planned update still has its permit. Any other update of a configuration only stores an
    // object, and must not revert drift that the stack's policy leaves alone.
    let is_healed = |instance| drift_policy(context.state, instance) == DriftPolicy::Heal;
    let may_update =
        !semantics.updates_need_plan || may_create || resource.current.is_some_and(is_healed);
    let actions = ActionSet::UPDATE.when(may_update)
        | ActionSet::CREATE.when(may_create)
        | ActionSet::REPLACE.when(may_clean_up);
    grant(context, id, actions);
}

fn approve(context: &mut ApplyContext<'_>, stack: StackId, approval: &Approval) {
    let destroy = approval.destroy.iter().map(|id| (*id, true));
    let mut has_released = false;
    for (id, may_destroy) in destroy.chain(approval.repair.iter().map(|id| (*id, false))) {
        let reason = context
            .state
            .belongs_to(id, stack)
            .then(|| hold_reason(context.state, id));
        let reason = reason
            .flatten()
            .filter(|reason| *reason != HoldReason::Protected);
        if let Some(reason) = reason.filter(|reason| reason.is_destructive() == may_destroy) {
            context.emit_instance(id, EventKind::Approved, Message::Approved);
            if may_destroy {
                context.void_reads_of_dependents(id);
            }
            approve_held(context, id, &reason);
            has_released = true;
        }
    }
    if has_released {
        context.resume_after_intervention(stack);
        context.resume_action(stack);
    }
}

fn approve_held(context: &mut ApplyContext<'_>, id: InstanceId, reason: &HoldReason) {
    let owner = context.state.instance(id).row.resource;
    context.release_hold(id);
    if context.state.instance(id).row.consent.is_unproven {
        confirm_deletion(context, id);
    }
    match reason {
        _ if !context.state.instance(id).row.is_current() => confirm_deletion(context, id),
        HoldReason::Deletion | HoldReason::Replacement { .. } | HoldReason::Cascade(_) => {
            let is_removed = context.state.resource(owner).definition().is_none();
            let replace = (ActionSet::REPLACE | ActionSet::CREATE).when(!is_removed);
            grant(
                context,
                owner,
                ActionSet::UPDATE | replace | ActionSet::DELETE.when(is_removed),
            );
        }
        HoldReason::Creation => grant(context, owner, ActionSet::CREATE | ActionSet::UPDATE),
        HoldReason::Update { .. } => grant(context, owner, ActionSet::UPDATE),
        HoldReason::Missing | HoldReason::Vanished => {
            // The new id results from drift, so a pending edit must not replace the dependents.
            record_drift(context, owner);
            context.recreate(id);
        }
        HoldReason::MassVanish | HoldReason::RecurringDrift | HoldReason::EditedFile { .. } => {
            // Left to the drift policy, an approved recreation would be held a second time.
            if let Some(drift) = context.state.instance(id).row.drift
                && is_recreation_unchosen(context.state, id, drift)
                && !is_recreation_protected(context.state, id, drift)
            {
                context.repair_drift(id, drift);
            }
        }
        HoldReason::Protected => {}
    }
}
