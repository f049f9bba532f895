//! Brings the state that earlier feature levels left into the form that the new level expects.

use crate::context::ApplyContext;
use crate::id::{InstanceId, ResourceId, RetrySubject, StackId};
use crate::level::Feature;
use crate::permit::legacy::{
    has_approval, is_approved, may_delete, origin_permits, pending_origin,
};
use crate::row::{Action, ActionSet, Grant, GrantSource, InstanceRow, ObservedState, Origin};
use crate::rules::grant::{reset_permits, set_grant};
use crate::state::State;

/// Returns the grant that lets a resource finish the work that the earlier rules allowed.
fn equivalent_grant(state: &State, id: ResourceId, index: u64) -> Option<Grant> {
    let resource = state.resource(id);
    let origin = pending_origin(state, id);
    let is_approved = resource.current.is_some_and(|it| is_approved(state, it));
    let is_deleted =
        (resource.current).is_some_and(|it| !state.wanted(it) && may_delete(state, it));
    let actions = if resource.definition().is_none() {
        ActionSet::DELETE.when(is_deleted)
    } else if resource.settled {
        // A plan may have approved the deletion of a member whose group has not shrunk yet.
        ActionSet::DELETE.when(resource.current.is_some_and(|it| has_approval(state, it)))
    } else {
        let is_tainted = (resource.current).is_some_and(|it| state.instance(it).row.tainted);
        let may_replace = is_approved || is_deleted || origin_permits(state, id, origin);
        ActionSet::CREATE | ActionSet::UPDATE | ActionSet::REPLACE.when(may_replace && !is_tainted)
    };
    let source = match origin {
        Some(Origin::Submission) => GrantSource::Submission,
        Some(Origin::Automatic) => GrantSource::Repair,
        Some(Origin::Plan) | None => GrantSource::Plan,
    };
    (actions != ActionSet::NONE).then(|| Grant::new(source, actions, index))
}

/// Called after the cluster's feature level has been raised from `previous`.
pub(crate) fn upgrade(context: &mut ApplyContext<'_>, previous: u32) {
    let level = context.state.cluster.feature_level;
    let is_new = |feature: Feature| (previous + 1..=level).contains(&feature.since());
    if is_new(Feature::RetryAfterFailure) {
        wake_failed(context);
    }
    if is_new(Feature::DeclinedCallsHaveNoEffect) {
        end_declined_calls(context);
    }
    if is_new(Feature::Permits) {
        convert_consent(context);
    }
    if is_new(Feature::NeededNamesAreFreed) {
        let holders: Vec<_> = context.state.blocked.iter().map(|(id, _)| *id).collect();
        for holder in holders {
            context.wake_holder(holder);
        }
    }
}

/// Queues all failing resources for re-evaluation. Called when the cluster's feature level is
/// raised, because the newly enabled rules may allow a retry.
fn wake_failed(context: &mut ApplyContext<'_>) {
    let stacks = context.state.stacks.values();
    let subjects: Vec<RetrySubject> = stacks
        .flat_map(|stack| stack.retrying.iter().copied())
        .collect();
    for subject in subjects {
        let owner = match subject {
            RetrySubject::Resource(id) => id,
            RetrySubject::Instance(id) => context.state.instance(id).row.resource,
        };
        context.enqueue(owner);
    }
}

/// Shortens the call deadlines that an earlier release stored for `Unknown` instances.
///
/// An `Unknown` instance waits until its last provider call can no longer take effect. Earlier
/// releases waited up to an hour, even if the engine never made the call. This function reduces
/// the wait to a short grace period.
fn end_declined_calls(context: &mut ApplyContext<'_>) {
    let deadline_ms = context.late_effect_deadline_ms();
    let waits = |row: &InstanceRow| {
        let effect = row.effect.as_ref();
        // Shorten the deadline even if a probe is running. If that probe finds no object, the
        // instance resumes waiting for the deadline.
        let flight = row.in_flight();
        let is_idle_or_probing = flight.is_none_or(|flight| flight.action == Action::Probe);
        row.observed == ObservedState::Unknown
            && is_idle_or_probing
            && effect.is_some_and(|effect| effect.not_after_ms > deadline_ms)
    };
    let instances = context.state.instances.iter();
    let waiting: Vec<InstanceId> = instances
        .filter(|(_, instance)| waits(&instance.row))
        .map(|(id, _)| id)
        .collect();
    for id in waiting {
        context.edit(id, |row| {
            if let Some(effect) = &mut row.effect {
                effect.not_after_ms = deadline_ms;
            }
        });
    }
}

/// Gives all unfinished work its grants. Called once, when the cluster enables permits. The
/// cost is proportional to the size of the stacks that have not converged.
fn convert_consent(context: &mut ApplyContext<'_>) {
    let stacks: Vec<StackId> = context.state.stacks.keys().copied().collect();
    for id in stacks {
        let stack = context.state.stack(id);
        let (settled_revision, is_queued) =
            (stack.row.settled_revision, !stack.row.queue.is_empty());
        let resources = (!stack.converged).then(|| stack.names.values().copied());
        for resource in resources.into_iter().flatten().collect::<Vec<_>>() {
            set_grant(
                context,
                resource,
                equivalent_grant(context.state, resource, context.index),
            );
            context.enqueue(resource);
        }
        reset_permits(context, id, context.index - 1, settled_revision);
        context.wake_held(id);
        if is_queued {
            context.review_resources(id, 0);
        }
    }
}
