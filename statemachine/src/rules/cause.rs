//! Tracks why a resource is changing, which determines the consent that the change has.
//!
//! A revision records its origin on each resource that the revision changes, and drift records an
//! automatic change. When an action changes an instance's attribute values, the instance stores the
//! origin, and the dependents that reference the instance inherit that origin. Consent therefore
//! follows the values that actually changed, and needs no graph traversal.

use crate::command::{ConsentScope, Policy};
use crate::context::ApplyContext;
use crate::digest::Digest;
use crate::id::{InstanceId, ResourceId, StackId};
use crate::level::Feature;
use crate::row::{Cause, Origin, StackConsent};
use crate::state::State;
use std::cell::LazyCell;

pub(crate) fn stack_consent(state: &State, id: ResourceId) -> &StackConsent {
    &state.stack(state.resource(id).row.stack).row.consent
}

/// Returns the dependencies that the resource references and whose attribute values last changed
/// after log index `since`, for a cause of the given origin.
fn changed_inputs(
    state: &State,
    id: ResourceId,
    origin: Origin,
    since: u64,
) -> impl Iterator<Item = ResourceId> {
    let resource = state.resource(id);
    // An ordering-only dependency is not an input, not even while the resource is being replaced.
    let inputs = LazyCell::new(move || {
        let replaced = resource.deposed().filter(|_| resource.current.is_none());
        let instances = resource.current.into_iter().chain(replaced);
        let applied = instances.map(|id| state.instance(id).row.definition);
        state.referenced_names(applied.chain(resource.definition()))
    });
    resource.row.requires.iter().filter_map(move |required| {
        let instance = state.instance(state.resource(*required).current?);
        let cause = instance.row.consent.outputs_changed?;
        (cause.origin() == origin
            && cause.index() > since
            && inputs.contains(&state.resource(*required).row.name))
        .then_some(*required)
    })
}

/// Returns whether a submission that is still in effect has changed the resource or its inputs
/// after log index `since`.
fn is_submitted(state: &State, id: ResourceId, since: u64) -> bool {
    let stack = stack_consent(state, id);
    let since = since
        .max(stack.converged_at)
        .max(stack.planned_at.saturating_sub(1));
    let is_live = |cause: Cause| cause.origin() == Origin::Submission && cause.index() > since;
    let mut inputs = changed_inputs(state, id, Origin::Submission, since);
    state.resource(id).row.cause.is_some_and(is_live) || inputs.next().is_some()
}

/// Returns whether an automatic change of the resource itself is unfinished.
pub(crate) fn has_automatic_change(state: &State, id: ResourceId) -> bool {
    let resource = state.resource(id);
    let started_at = resource.row.automatic.started_at;
    // If a submission changes what a read-only resource reads, the new result belongs to that
    // submission.
    let is_read_only = || resource.policy().is_some_and(|policy| policy.read_only);
    started_at > stack_consent(state, id).converged_at
        && !(is_read_only() && is_submitted(state, id, started_at - 1))
}

/// Returns the resource whose automatic change `id` has not caught up with: a dependency that
/// `id` references, or otherwise `id` itself.
pub(crate) fn automatic_trigger(state: &State, id: ResourceId) -> Option<ResourceId> {
    let applied_through = state.resource(id).row.automatic.applied_through;
    let since = applied_through.max(stack_consent(state, id).converged_at);
    let dependency = changed_inputs(state, id, Origin::Automatic, since).next();
    dependency.or_else(|| has_automatic_change(state, id).then_some(id))
}

/// Returns the origin of the resource's pending change, or `None` if only an approval can permit a
/// replacement.
///
/// If both a submission and an automatic change affect the resource, either might be the reason for
/// a replacement, so the automatic change takes precedence.
pub(crate) fn pending_origin(state: &State, id: ResourceId) -> Option<Origin> {
    if automatic_trigger(state, id).is_some() {
        return Some(Origin::Automatic);
    }
    // A change that an earlier release started has no recorded causes, and counts as a submission.
    let stack = stack_consent(state, id);
    let is_untracked = stack.converged_at == 0 && stack.planned_at == 0;
    (is_untracked || is_submitted(state, id, 0)).then_some(Origin::Submission)
}

impl ApplyContext<'_> {
    /// Ends the implicit consent of a stack that has no work left from an earlier release.
    pub(crate) fn require_consent(&mut self, id: StackId) {
        let stack = self.state.stack(id);
        let is_at_rest = stack.converged || stack.row.revision == Default::default();
        if self.state.has(Feature::ConsentRequired)
            && stack.row.consent.converged_at == 0
            && is_at_rest
        {
            // The causes that the current entry records must not count as expired.
            self.edit_stack(id).consent.converged_at = self.index - 1;
        }
    }

    /// Expires all causes and unused approvals of a converged stack.
    pub(crate) fn expire_consent(&mut self, id: StackId) {
        if self.state.has(Feature::ConsentRequired) {
            self.edit_stack(id).consent.converged_at = self.index;
        }
    }

    /// Records why the resource is changing. A user's change does not end an unfinished automatic
    /// change, or an unrelated edit of a drifted resource would consent to the effects of the drift.
    pub(crate) fn set_cause(&mut self, id: ResourceId, origin: Origin) {
        if !self.state.has(Feature::ConsentRequired) {
            return;
        }
        self.require_consent(self.state.resource(id).row.stack);
        let row = &mut self.state.resource_mut(id).row;
        match origin {
            Origin::Automatic => row
                .extras
                .edit(|extras| extras.automatic.started_at = self.index),
            _ => row.cause = Some(Cause::new(origin, self.index)),
        }
        self.touch_resource(id);
        self.enqueue(id);
    }

    /// Records that the resource is changing because of an event outside the cluster.
    pub(crate) fn record_drift(&mut self, id: ResourceId) {
        if self.state.has(Feature::ConsentRequired) {
            self.set_cause(id, Origin::Automatic);
            let stack = self.state.resource(id).row.stack;
            self.edit_stack(stack).consent.drifted_at = self.index;
        }
    }

    /// Records that an update has found drift that no check had reported. The drift then takes
    /// precedence over the submission that caused the update.
    pub(crate) fn attribute_to_drift(&mut self, id: InstanceId) {
        let owner = self.state.instance(id).row.resource;
        if pending_origin(self.state, owner) == Some(Origin::Submission) {
            self.set_cause(owner, Origin::Automatic);
        }
    }

    /// Records that an edit in `definition` requires the replacement of the instance. If a user
    /// submitted the edit, the submission then takes precedence over any pending drift.
    pub(crate) fn attribute_to_submission(&mut self, id: InstanceId, definition: Digest) {
        let owner = self.state.instance(id).row.resource;
        let resource = self.state.resource(owner);
        let is_edited = |cause: Cause| cause.origin() == Origin::Submission;
        let is_forbidden = |policy: &Policy| policy.protect || policy.restricted.replace;
        if resource.definition() == Some(definition)
            && !resource.policy().is_some_and(is_forbidden)
            && !self.state.stack(resource.row.stack).row.options.protect
            && resource.row.cause.is_some_and(is_edited)
            && is_submitted(self.state, owner, 0)
            && resource.unsettled == 0
        {
            self.finish_automatic_changes(owner, self.index);
        }
    }

    /// Records the cause of a resource whose definition a revision has changed or removed.
    pub(crate) fn record_revision_cause(&mut self, id: ResourceId, scope: ConsentScope) {
        let resource = self.state.resource_mut(id);
        resource.row.cause = None;
        let origin = match scope {
            ConsentScope::Submission => Origin::Submission,
            ConsentScope::Plan => Origin::Plan,
            ConsentScope::Removals if resource.definition().is_none() => Origin::Plan,
            ConsentScope::Removals | ConsentScope::Withheld => Origin::Automatic,
        };
        self.set_cause(id, origin);
    }

    /// Records the origin of an instance's new attribute values, for its dependents to inherit.
    pub(crate) fn record_output_change(&mut self, id: InstanceId) {
        if self.state.has(Feature::ConsentRequired) {
            let origin = pending_origin(self.state, self.state.instance(id).row.resource);
            let cause = origin.map(|origin| Cause::new(origin, self.index));
            self.edit_metadata(id, |row| row.consent.outputs_changed = cause);
        }
    }

    /// Ends the automatic changes up to log index `through`, which the resource has caught up with.
    /// They then no longer take precedence over a submission.
    pub(crate) fn finish_automatic_changes(&mut self, id: ResourceId, through: u64) {
        let started_at = self.state.resource(id).row.automatic.started_at;
        if !self.loading && (started_at != 0 || automatic_trigger(self.state, id).is_some()) {
            self.set_applied_through(id, through);
        }
    }

    /// Records that a create or update, which was assigned at log index `assigned_at`, has succeeded.
    /// An approval that the action did not need then no longer permits a replacement.
    pub(crate) fn finish_action(&mut self, id: InstanceId, assigned_at: u64) {
        let row = &self.state.instance(id).row;
        match row.consent.approved_at {
            0 => self.finish_automatic_changes(row.resource, assigned_at - 1),
            _ => self.set_applied_through(row.resource, assigned_at - 1),
        }
    }

    fn set_applied_through(&mut self, id: ResourceId, through: u64) {
        if self.state.resource(id).fallback().is_some() {
            // The resource has the previous definition, so its change is unfinished.
            return;
        }
        let row = &mut self.state.resource_mut(id).row;
        row.extras.edit(|extras| {
            let automatic = &mut extras.automatic;
            automatic.applied_through = through.max(automatic.applied_through);
            if (1..=through).contains(&automatic.started_at) {
                automatic.started_at = 0;
                automatic.is_recreating = false;
                if let Some(streak) = &mut extras.repairs {
                    streak.last_ms = self.stamp.state_ms;
                }
            }
        });
        self.touch_resource(id);
    }

    /// Passes the unfinished automatic changes of a renamed resource on to its new name.
    pub(crate) fn move_automatic_changes(&mut self, from: ResourceId, to: ResourceId) {
        let moved = self.state.resource(from).row.automatic;
        self.state.resource_mut(to).row.extras.edit(|extras| {
            let automatic = &mut extras.automatic;
            automatic.started_at = automatic.started_at.max(moved.started_at);
            automatic.is_recreating |= moved.is_recreating;
        });
    }
}
