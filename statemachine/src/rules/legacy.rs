//! Records the data that the consent rules of feature level 2 read (see
//! [`permit::legacy`](crate::permit::legacy)). Kept only to replay old logs and to run a cluster
//! until its upgrade. Never change this module.

mod planned;
mod upgrade;

use crate::command::{Approval, Consent, ConsentScope, Policy};
use crate::context::ApplyContext;
use crate::digest::Digest;
use crate::event::EventKind;
use crate::id::{InstanceId, ResourceId, StackId};
use crate::level::Feature;
use crate::message::Message;
use crate::outcome::Outcome;
use crate::permit::is_protected;
use crate::permit::legacy::{
    automatic_trigger, has_automatic_change, is_approved, is_submitted, needs_admission,
    origin_permits, pending_origin,
};
use crate::row::{Cause, Origin};
use crate::rules::cascade::cascade_source;
use crate::state::State;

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
    /// Returns whether the cluster is at the feature level to which this module applies.
    pub(crate) fn infers_consent(&self) -> bool {
        self.state.has(Feature::ConsentRequired) && !self.state.has(Feature::Permits)
    }

    /// Recomputes `deletion_admitted`, which records whether an indirect deletion is allowed. A
    /// deletion is indirect if the cluster removed the resource automatically, or if a dependency
    /// is being replaced.
    ///
    /// The flag is cleared once the instance is no longer due for deletion, so that it cannot
    /// permit a later, unrelated deletion.
    pub(crate) fn update_admission(&mut self, id: InstanceId) {
        if self.loading || !self.infers_consent() {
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
        if self.infers_consent() {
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
    pub(crate) fn approve_by_consent(&mut self, stack: StackId, approval: &Approval) -> Outcome {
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

    /// Withdraws a resource's approvals when a user submits a new definition, because they were
    /// given for the previous definition.
    ///
    /// `had_trigger` is `true` if an automatic change of the resource, such as a drift repair, is
    /// still unfinished.
    pub(crate) fn start_submitted_change(&mut self, id: ResourceId, had_trigger: bool) {
        if !had_trigger {
            // Ignore all drift from before this submission. Otherwise, adding a reference to a
            // resource that once drifted would make the user's edit look like a drift repair.
            self.finish_automatic_changes(id, self.index - 1);
        }
        self.withdraw_approvals(id);
    }

    /// Schedules a replacement that a plan requested.
    ///
    /// The replacement cannot start if the instance is protected, has a running action or is in an
    /// unknown state. In those cases, this method only records that destroying the instance is
    /// approved.
    pub(crate) fn force_replacement(&mut self, id: InstanceId) {
        let row = &self.state.instance(id).row;
        if row.is_present() && !is_protected(self.state, row.resource) {
            self.schedule_replacement(id)
        } else {
            self.approve_destruction(id)
        }
    }

    /// Starts requiring consent for destructive actions in a stack, provided that the stack is new
    /// or converged.
    ///
    /// Earlier releases recorded no consent. A stack with unfinished work from such a release
    /// therefore stays exempt until that work is done.
    pub(crate) fn require_consent(&mut self, id: StackId) {
        let stack = self.state.stack(id);
        let is_at_rest = stack.converged || stack.row.revision == Default::default();
        if self.infers_consent() && stack.row.consent.converged_at == 0 && is_at_rest {
            // Subtract 1, because `converged_at = self.index` would immediately expire any consent
            // that the current command gives.
            self.edit_stack(id).consent.converged_at = self.index - 1;
        }
    }

    /// Revokes all earlier permission to delete or replace the stack's objects. Called when the
    /// stack converges, so that an old submission or unused approval cannot permit an unrelated
    /// change later.
    pub(crate) fn expire_consent(&mut self, id: StackId) {
        if self.infers_consent() {
            self.edit_stack(id).consent.converged_at = self.index;
        }
    }

    /// Records the origin of a change to the resource.
    ///
    /// Automatic changes are stored separately from user changes, because both can be pending at
    /// once. A user's edit must not overwrite a pending drift repair, which would make a
    /// destructive repair look approved.
    pub(crate) fn set_cause(&mut self, id: ResourceId, origin: Origin) {
        if !self.infers_consent() {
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

    /// Records that the resource is changing because of drift or new external data. No user
    /// requested this change, so submitting a template does not approve any resulting deletion or
    /// replacement.
    pub(crate) fn record_drift_cause(&mut self, id: ResourceId) {
        if self.infers_consent() {
            self.set_cause(id, Origin::Automatic);
            let stack = self.state.resource(id).row.stack;
            self.edit_stack(stack).consent.drifted_at = self.index;
        }
    }

    /// Treats the resource's pending change as a drift repair. Called when an update discovers
    /// drift that no drift check had reported.
    ///
    /// The drift may force a replacement, and the user's submission must not count as approval for
    /// that.
    pub(crate) fn attribute_to_drift(&mut self, id: InstanceId) {
        let owner = self.state.instance(id).row.resource;
        if pending_origin(self.state, owner) == Some(Origin::Submission) {
            self.set_cause(owner, Origin::Automatic);
        }
    }

    /// Lets a user's edit approve a replacement even though the resource has also drifted.
    ///
    /// Called when the provider reports that the edited `definition` would require the replacement
    /// anyway. Marks the drift as handled, so that no separate approval is needed.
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

    /// Records why a revision changes or removes the resource, based on the revision's `scope`.
    /// Called for each affected resource.
    pub(crate) fn record_revision_cause(&mut self, id: ResourceId, scope: ConsentScope) {
        let resource = self.state.resource_mut(id);
        resource.row.cause = None;
        let origin = match scope {
            ConsentScope::Submission | ConsentScope::Rollback => Origin::Submission,
            ConsentScope::Plan => Origin::Plan,
            ConsentScope::Removals if resource.definition().is_none() => Origin::Plan,
            ConsentScope::Removals | ConsentScope::Withheld => Origin::Automatic,
        };
        self.set_cause(id, origin);
    }

    /// Records why the instance's attribute values changed, such as a user's edit or a drift
    /// repair. Dependents inherit this cause, which determines whether replacing them needs
    /// approval.
    pub(crate) fn record_output_cause(&mut self, id: InstanceId) {
        if self.infers_consent() {
            let origin = pending_origin(self.state, self.state.instance(id).row.resource);
            let cause = origin.map(|origin| Cause::new(origin, self.index));
            self.edit_metadata(id, |row| row.consent.outputs_changed = cause);
        }
    }

    /// Marks the resource's automatic changes, such as drift repairs, as finished up to log index
    /// `through`.
    ///
    /// While such a change is unfinished, a user's submission does not count as approval to replace
    /// the object.
    pub(crate) fn finish_automatic_changes(&mut self, id: ResourceId, through: u64) {
        let started_at = self.state.resource(id).row.automatic.started_at;
        if !self.loading && (started_at != 0 || automatic_trigger(self.state, id).is_some()) {
            self.set_applied_through(id, through);
        }
    }

    /// Records the success of a create or update that was assigned at log index `assigned_at`.
    ///
    /// The action succeeded without a replacement. Any earlier approval to replace the instance
    /// therefore expires, and cannot be used for a later replacement.
    pub(crate) fn finish_action(&mut self, id: InstanceId, assigned_at: u64) {
        let row = &self.state.instance(id).row;
        match row.consent.approved_at {
            0 => self.finish_automatic_changes(row.resource, assigned_at - 1),
            _ => self.set_applied_through(row.resource, assigned_at - 1),
        }
    }

    fn set_applied_through(&mut self, id: ResourceId, through: u64) {
        if self.state.resource(id).fallback().is_some() {
            // The resource fell back to its previous definition after a failed replacement. The
            // desired change has not been applied, so do not mark it as done.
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

    /// When resource `from` is renamed to `to`, copies the record of any unfinished automatic
    /// change, such as a drift repair, to `to`.
    pub(crate) fn move_automatic_changes(&mut self, from: ResourceId, to: ResourceId) {
        let moved = self.state.resource(from).row.automatic;
        self.state.resource_mut(to).row.extras.edit(|extras| {
            let automatic = &mut extras.automatic;
            automatic.started_at = automatic.started_at.max(moved.started_at);
            automatic.is_recreating |= moved.is_recreating;
        });
    }
}
