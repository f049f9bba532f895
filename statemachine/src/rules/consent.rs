//! Decides whether a stateful object may be deleted or replaced.
//!
//! Destroying such an object needs *consent*. Either an operator or a plan approves the specific
//! instance, or consent is implied, as when a user submits a template (see
//! [`cause`](super::cause)).
//!
//! A replacement is checked when it starts, so the old (deposed) instance may always be deleted.
//!
//! Whether a deletion is allowed can depend on another resource, such as a dependency that is being
//! replaced. That decision is cached in the instance's `deletion_admitted` flag when its resource
//! is evaluated. [`may_delete`] therefore never reads other resources, and a change to them cannot
//! silently invalidate a queued deletion.

use crate::command::{Approval, Consent, DeletionPolicy};
use crate::context::ApplyContext;
use crate::event::EventKind;
use crate::id::{InstanceId, ResourceId, StackId};
use crate::level::Feature;
use crate::message::Message;
use crate::outcome::{Outcome, Rejection};
use crate::row::{Cause, Origin, ReportedDrift};
use crate::rules::cascade::cascade_source;
use crate::rules::cause::{automatic_trigger, has_automatic_change, pending_origin, stack_consent};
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
    // Instances from earlier releases lack the `stateless` flag, so they all look stateful. The
    // next submission sets the flag only on the resource. Use the resource's flag if the type is
    // unchanged.
    let type_name = |digest| &state.catalogue.definition(digest).type_name;
    let is_same_type = |desired| type_name(desired) == type_name(row.definition);
    let is_declared_stateless =
        !resource.traits().is_stateful() && resource.definition().is_some_and(is_same_type);
    row.traits.is_stateful() && !is_declared_stateless
}

/// Returns whether a change from `origin` may delete or replace the objects of resource `id`
/// without a separate approval.
///
/// Always `true` for a user's submission. An automatic change needs `allow_destructive_repair`.
/// Always `false` for a plan, which must list each instance to destroy.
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

/// Returns whether the instance can be destroyed without consent.
fn is_exempt(state: &State, id: InstanceId) -> bool {
    let row = &state.instance(id).row;
    let is_recreating = state.resource(row.resource).row.automatic.is_recreating;
    ((row.tainted || row.consent.failed_create) && !is_recreating) || !is_stateful(state, id)
}

/// Returns whether an operator has approved or requested the destruction of the instance.
///
/// Applying a plan cancels all earlier approvals, because the plan itself lists everything that may
/// be destroyed.
fn is_approved(state: &State, id: InstanceId) -> bool {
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
    let is_live = approved_at > stack.converged_at && approved_at >= stack.planned_at;
    (is_live && (is_removed || !(is_used_up || is_overtaken())))
        || row.drift == Some(ReportedDrift::Replaced)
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
fn needs_admission(state: &State, id: InstanceId) -> bool {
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

impl ApplyContext<'_> {
    /// Returns whether destroying the instance's object needs consent.
    pub(crate) fn needs_consent(&self, id: InstanceId) -> bool {
        self.state.has(Feature::ConsentRequired) && !is_exempt(self.state, id)
    }

    /// Recomputes `deletion_admitted`, which records whether an indirect deletion is allowed. A
    /// deletion is indirect if the cluster removed the resource automatically, or if a dependency
    /// is being replaced.
    ///
    /// The flag is cleared once the instance is no longer due for deletion, so that it cannot
    /// permit a later, unrelated deletion.
    pub(crate) fn update_admission(&mut self, id: InstanceId) {
        if self.loading || !self.state.has(Feature::ConsentRequired) {
            return;
        }
        if self.state.instance(id).cascade_delete && self.state.wanted_unless_cascaded(id) {
            self.inherit_cascade_origin(id);
        }
        let state = &*self.state;
        let row = &state.instance(id).row;
        let is_admitted = !state.wanted(id)
            && needs_admission(state, id)
            && (is_approved(state, id)
                || origin_permits(state, row.resource, deletion_origin(state, id)));
        if row.consent.deletion_admitted != is_admitted {
            self.edit_metadata(id, |row| {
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
    fn inherit_cascade_origin(&mut self, id: InstanceId) {
        let owner = self.state.instance(id).row.resource;
        let Some(origin) = deletion_origin(self.state, id) else {
            return;
        };
        let is_new = match origin {
            Origin::Automatic => {
                let started_at = self.state.resource(owner).row.automatic.started_at;
                started_at != self.index && !has_automatic_change(self.state, owner)
            }
            _ => pending_origin(self.state, owner).is_none(),
        };
        if is_new {
            self.set_cause(owner, origin);
            self.wake_cascade_dependents(id);
        }
    }

    /// Withdraws the approvals of a resource's instances.
    pub(crate) fn withdraw_approvals(&mut self, id: ResourceId) {
        let has_approval = |id: &InstanceId| self.state.instance(*id).row.consent.approved_at != 0;
        let approved: Vec<InstanceId> = self.state.instances_of(id).filter(has_approval).collect();
        for id in approved {
            self.edit_metadata(id, |row| {
                row.consent.extras.edit(|extras| extras.approved_at = 0);
            });
        }
    }

    /// Permits the deletion or replacement of an instance until the stack converges.
    pub(crate) fn approve_destruction(&mut self, id: InstanceId) {
        if self.state.has(Feature::ConsentRequired) {
            let owner = self.state.instance(id).row.resource;
            self.require_consent(self.state.resource(owner).row.stack);
            let index = self.index;
            self.edit_metadata(id, |row| {
                row.consent.extras.edit(|extras| extras.approved_at = index);
            });
        }
    }

    /// Applies the explicit approvals and forced replacements of a plan.
    pub(crate) fn apply_plan_consent(&mut self, stack: StackId, consent: &Consent) {
        if let Some(actions) = consent.actions() {
            return self.apply_planned_actions(stack, actions);
        }
        let Consent::Plan { approval, replace } = consent else {
            return;
        };
        self.edit_stack(stack).consent.planned_at = self.index;
        self.wake_cascades(stack);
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
        let is_held = |id: &&InstanceId| held.contains(id);
        let repairs = approval.repair.iter().filter(is_held);
        let repairs = repairs.filter(|id| self.state.instance(**id).row.is_repair_held());
        let released = approval.destroy.iter().filter(is_held).chain(repairs);
        let released: Vec<InstanceId> = released.copied().collect();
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
        // Unused approvals must not carry over to a later change. Touch the stack's row, so that
        // the stack is checked at the end of this log entry. If the stack is converged, that check
        // expires the approvals.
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

    pub(crate) fn belongs_to(&self, id: InstanceId, stack: StackId) -> bool {
        let instance = self.state.instances.get(&id);
        instance.is_some_and(|it| self.state.resource(it.row.resource).row.stack == stack)
    }
}
