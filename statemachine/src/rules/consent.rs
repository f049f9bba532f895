//! Decides whether a stateful object may be deleted or replaced.
//!
//! Consent is either an *approval* of one instance, or the *cause* of a change. A revision records
//! its origin on each resource that the revision changes, and drift records
//! [`Origin::Automatic`]. When an action changes an instance's attribute values, the instance
//! stores the origin, and its dependents inherit that origin. Consent therefore follows the values
//! that actually changed, and needs no graph traversal.
//!
//! A replacement is checked when it starts, and the replaced instance is approved at that moment.
//! [`may_delete`] can then depend on the instance's and resource's own rows only, which keeps the
//! work lists valid without extra notifications.

use crate::command::{Approval, Consent, ConsentScope, DeletionPolicy};
use crate::context::ApplyContext;
use crate::event::EventKind;
use crate::id::{InstanceId, ResourceId, StackId};
use crate::level::Feature;
use crate::message::Message;
use crate::outcome::{Outcome, Rejection};
use crate::row::{Cause, Origin, StackConsent};
use crate::rules::cascade::refers_to;
use crate::state::State;

/// Returns whether deleting the instance's object could lose data.
pub(crate) fn is_stateful(state: &State, id: InstanceId) -> bool {
    let row = &state.instance(id).row;
    let resource = state.resource(row.resource);
    if row.traits.is_reference() {
        return false;
    }
    if let Some(stateful) = resource.policy().and_then(|policy| policy.stateful) {
        return stateful;
    }
    // An instance created by an earlier release lacks the trait, which its resource gains with the
    // next submission.
    let type_name = |digest| &state.catalogue.definition(digest).type_name;
    let is_same_type = |desired| type_name(desired) == type_name(row.definition);
    let is_declared_stateless =
        !resource.traits().is_stateful() && resource.definition().is_some_and(is_same_type);
    row.traits.is_stateful() && !is_declared_stateless
}

fn stack_consent(state: &State, id: ResourceId) -> &StackConsent {
    &state.stack(state.resource(id).row.stack).row.consent
}

/// Returns the origin of `cause`, unless the cause has expired.
fn live_origin(stack: &StackConsent, cause: Option<Cause>) -> Option<Origin> {
    let cause = cause.filter(|cause| cause.index() > stack.converged_at)?;
    let is_superseded = cause.origin() == Origin::Submission && cause.index() < stack.planned_at;
    (!is_superseded).then(|| cause.origin())
}

/// Returns the origin of the last change to the attribute values of a resource.
fn output_origin(state: &State, stack: &StackConsent, id: ResourceId) -> Option<Origin> {
    let current = state.instance(state.resource(id).current?);
    live_origin(stack, current.row.consent.outputs_changed)
}

/// Returns the resource whose automatic change affects `id`: either `id` itself or a dependency
/// that `id` references.
pub(crate) fn automatic_trigger(state: &State, id: ResourceId) -> Option<ResourceId> {
    let (resource, stack) = (state.resource(id), stack_consent(state, id));
    if live_origin(stack, resource.row.cause) == Some(Origin::Automatic) {
        return Some(id);
    }
    resource.row.requires.iter().copied().find(|required| {
        output_origin(state, stack, *required) == Some(Origin::Automatic)
            && resource
                .current
                .is_none_or(|current| refers_to(state, current, *required))
    })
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
    let (row, stack) = (&state.resource(id).row, stack_consent(state, id));
    let inherited = row.requires.iter();
    let inherited = inherited.map(|required| output_origin(state, stack, *required));
    std::iter::once(live_origin(stack, row.cause))
        .chain(inherited)
        .find(|origin| *origin == Some(Origin::Submission))?
}

/// Returns whether a change of the given origin may destroy the objects of resource `id`.
fn origin_permits(state: &State, id: ResourceId, origin: Option<Origin>) -> bool {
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

/// Returns whether the instance is approved for destruction or needs no approval.
fn is_approved_or_exempt(state: &State, id: InstanceId) -> bool {
    let row = &state.instance(id).row;
    let converged_at = stack_consent(state, row.resource).converged_at;
    converged_at == 0
        || row.consent.approved_at > converged_at
        || row.tainted
        || row.consent.failed_create
        || !is_stateful(state, id)
}

/// Returns whether the replacement of a current instance may start.
pub(crate) fn may_replace(state: &State, id: InstanceId) -> bool {
    let owner = state.instance(id).row.resource;
    is_approved_or_exempt(state, id) || origin_permits(state, owner, pending_origin(state, owner))
}

/// Returns whether an obsolete instance may be deleted.
pub(crate) fn may_delete(state: &State, id: InstanceId) -> bool {
    let row = &state.instance(id).row;
    let resource = state.resource(row.resource);
    let converged_at = stack_consent(state, row.resource).converged_at;
    let is_consented =
        |cause: Cause| cause.index() > converged_at && cause.origin() != Origin::Automatic;
    let is_retained = |deletion| deletion == DeletionPolicy::Retain;
    (resource.definition().is_none() && resource.row.cause.is_some_and(is_consented))
        || row.delete_begun
        || resource.policy().is_some_and(|it| is_retained(it.deletion))
        || is_approved_or_exempt(state, id)
}

impl ApplyContext<'_> {
    /// Starts enforcing consent in a stack that has no work left from an earlier release.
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

    /// Records why the resource is changing.
    pub(crate) fn set_cause(&mut self, id: ResourceId, origin: Origin) {
        if self.state.has(Feature::ConsentRequired) {
            self.require_consent(self.state.resource(id).row.stack);
            self.state.resource_mut(id).row.cause = Some(Cause::new(origin, self.index));
            self.touch_resource(id);
            self.enqueue(id);
        }
    }

    /// Like `set_cause`, but an unfinished automatic change keeps its cause. Otherwise an unrelated
    /// edit of a drifted resource would consent to the consequences of the drift.
    pub(crate) fn add_cause(&mut self, id: ResourceId, origin: Origin) {
        if automatic_trigger(self.state, id) != Some(id) {
            self.set_cause(id, origin);
        }
    }

    /// Records the cause of a resource whose definition a revision has changed or removed.
    pub(crate) fn record_revision_cause(&mut self, id: ResourceId, scope: ConsentScope) {
        let is_removed = self.state.resource(id).definition().is_none();
        let origin = match scope {
            ConsentScope::Submission => Origin::Submission,
            ConsentScope::Plan => Origin::Plan,
            ConsentScope::Removals if is_removed => Origin::Plan,
            _ if is_removed && origin_permits(self.state, id, Some(Origin::Automatic)) => {
                Origin::Plan
            }
            ConsentScope::Removals | ConsentScope::Withheld => Origin::Automatic,
        };
        match is_removed {
            true => self.set_cause(id, origin),
            false => self.add_cause(id, origin),
        }
    }

    /// Records the origin of an instance's new attribute values, for its dependents to inherit.
    pub(crate) fn record_output_change(&mut self, id: InstanceId) {
        if self.state.has(Feature::ConsentRequired) {
            let origin = pending_origin(self.state, self.state.instance(id).row.resource);
            let cause = origin.map(|origin| Cause::new(origin, self.index));
            self.edit_metadata(id, |row| row.consent.outputs_changed = cause);
        }
    }

    /// Ends the resource's automatic change, and the approvals that the finished action did not
    /// need. `started_at` is the log index of the action's assignment.
    pub(crate) fn finish_change(&mut self, id: InstanceId, started_at: u64) {
        let row = &mut self.state.instance_mut(id).row;
        if row.is_current() && row.consent.approved_at < started_at {
            row.consent.approved_at = 0;
        }
        let (owner, now_ms) = (row.resource, self.stamp.state_ms);
        let row = &mut self.state.resource_mut(owner).row;
        let is_finished =
            |cause: &mut Cause| cause.origin() == Origin::Automatic && cause.index() < started_at;
        if row.cause.take_if(is_finished).is_some() {
            if let Some(streak) = &mut row.repairs {
                streak.last_ms = now_ms;
            }
            self.touch_resource(owner);
        }
    }

    /// Permits the deletion or replacement of an instance until the stack converges.
    pub(crate) fn approve_destruction(&mut self, id: InstanceId) {
        if self.state.has(Feature::ConsentRequired) {
            let owner = self.state.instance(id).row.resource;
            self.require_consent(self.state.resource(owner).row.stack);
            let index = self.index;
            self.edit_metadata(id, |row| row.consent.approved_at = index);
        }
    }

    /// Extends the consent for replacing `source` to an instance that must be deleted first.
    pub(crate) fn inherit_cascade_consent(&mut self, id: InstanceId, source: ResourceId) {
        let Some(origin) = pending_origin(self.state, source) else {
            return;
        };
        let owner = self.state.instance(id).row.resource;
        if origin_permits(self.state, owner, Some(origin)) {
            self.approve_destruction(id);
        }
        if self.state.resource(owner).definition().is_some() {
            self.add_cause(owner, origin);
        }
    }

    /// Applies the explicit approvals and forced replacements of a plan.
    pub(crate) fn apply_plan_consent(&mut self, stack: StackId, consent: &Consent) {
        let Consent::Plan { approval, replace } = consent else {
            return;
        };
        self.edit_stack(stack).consent.planned_at = self.index;
        self.apply_approval(stack, approval);
        for id in replace {
            if self.belongs_to(*id, stack) && self.state.wanted(*id) {
                self.force_replacement(*id);
            }
        }
    }

    /// Applies an operator's approval. Instances that no longer exist are ignored.
    pub(crate) fn approve(&mut self, stack: StackId, approval: &Approval) -> Outcome {
        if !self.state.stacks.contains_key(&stack) {
            let name = stack.to_string().into();
            return Outcome::Rejected(Rejection::StackNotFound { name });
        }
        let held = &self.state.stack(stack).held;
        let listed = approval.destroy.iter().chain(&approval.repair);
        let released: Vec<InstanceId> = listed.filter(|id| held.contains(id)).copied().collect();
        for id in &released {
            self.emit_instance(*id, EventKind::Approved, Message::Approved);
        }
        self.apply_approval(stack, approval);
        if !released.is_empty() {
            self.resume_after_intervention(stack);
            self.resume_action(stack);
        }
        Outcome::Accepted
    }

    fn apply_approval(&mut self, stack: StackId, approval: &Approval) {
        // A modified row makes a converged stack expire the approvals at the end of this entry.
        self.edit_stack(stack);
        for id in &approval.destroy {
            if self.belongs_to(*id, stack) {
                self.approve_destruction(*id);
                self.release_hold(*id);
            }
        }
        for id in &approval.repair {
            if self.belongs_to(*id, stack) && self.state.instance(*id).row.is_repair_held() {
                self.release_hold(*id);
            }
        }
    }

    fn belongs_to(&self, id: InstanceId, stack: StackId) -> bool {
        let instance = self.state.instances.get(&id);
        instance.is_some_and(|it| self.state.resource(it.row.resource).row.stack == stack)
    }
}
