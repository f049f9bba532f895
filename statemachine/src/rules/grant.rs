//! Records grants when a request or a drift repair changes a resource, and removes them when they
//! are used. [`permit`](crate::permit) turns grants into decisions.
//!
//! Below [`Feature::Permits`], the methods of this module change no grant. Those that have a
//! counterpart in [`legacy`](super::legacy) call the counterpart instead.

use crate::command::{Approval, Consent, ConsentScope, DeletionPolicy, Difference, StackAction};
use crate::context::ApplyContext;
use crate::digest::Digest;
use crate::event::EventKind;
use crate::id::{InstanceId, ResourceId, Revision, StackId, Text};
use crate::level::Feature;
use crate::message::Message;
use crate::outcome::{HoldReason, Outcome, Rejection};
use crate::permit::inherit::{
    after_automatic_change, after_drift, after_submission, effective_grant, is_pending_repair,
    undoable,
};
use crate::permit::{allows, includes_successor, is_failed_create, live_grant, needs_grant};
use crate::row::{ActionSet, Cause, Grant, GrantSource, Origin};
use crate::rules::cascade::cascade_source;
use crate::rules::hold::hold_reason;
use crate::state::State;

/// The resource that the Python package declares while a flow's program may still add steps.
const OPEN_FLOW_MARKER: &str = "anneal:open";
/// The author of the revisions in which the Python package expands a `map` step.
const FLOW_MAP_AUTHOR: &str = "anneal:map";

/// Returns whether the change that a rollback undoes has deleted, or may still delete, an object
/// that the resource had before that change.
fn had_deletable_object(state: &State, id: ResourceId) -> bool {
    let resource = state.resource(id);
    let stack = state.stack(resource.row.stack);
    let mut undone = (stack.history).range(stack.row.permits.undo_to.next()..);
    let before = undone.find_map(|(_, record)| record.items.get(&resource.row.name));
    let is_reference = |current| state.instance(current).row.traits.is_reference();
    !resource.current.is_some_and(is_reference)
        && before.and_then(Option::as_deref).is_some_and(|before| {
            let deletion = before.policy.as_deref().map(|policy| policy.deletion);
            before.definition.is_some()
                && !before.had_no_object
                && deletion != Some(DeletionPolicy::Retain)
        })
}

impl ApplyContext<'_> {
    pub(crate) fn set_grant(&mut self, id: ResourceId, grant: Option<Grant>) {
        if self.state.has(Feature::Permits) && self.state.resource(id).row.grant != grant {
            self.state.resource_mut(id).row.grant = grant;
            self.touch_resource(id);
            self.enqueue(id);
        }
    }

    /// Adds `actions` to the resource's grant, for an operator's request or a drift repair.
    pub(crate) fn grant(&mut self, id: ResourceId, actions: ActionSet) {
        let before = effective_grant(self.state, id, self.index);
        let actions = before.map_or(ActionSet::NONE, Grant::actions) | actions;
        let source = before.filter(|grant| grant.is_pending()).map(Grant::source);
        let source = source.unwrap_or(GrantSource::Repair);
        self.set_grant(id, Some(Grant::new(source, actions, self.index)));
    }

    /// Updates the stack's permits for a new revision or an unchanged submission. Must be called
    /// before the revision number changes.
    pub(crate) fn begin_change(&mut self, id: StackId, difference: &Difference, is_rollback: bool) {
        if !self.state.has(Feature::Permits) {
            return self.require_consent(id);
        }
        let is_by_user = difference.is_user_submission() && self.action != StackAction::Expand;
        let last_instance = InstanceId(self.state.cluster.last_instance);
        let starts_change = is_rollback || (is_by_user && !self.continues_flow_run(id));
        let row = self.edit_stack(id);
        row.permits.renews_failed = is_by_user && difference.consent == Consent::Submission;
        if difference.consent == Consent::Rollback {
            row.permits.is_undoing = true;
        } else if starts_change {
            row.permits.is_undoing = false;
            row.permits.undo_to = row.revision;
            row.permits.last_earlier_instance = last_instance;
        }
    }

    /// Returns whether a revision adds steps to the current run of a Python flow. The revisions of
    /// one run are one change, and are undone together.
    fn continues_flow_run(&self, id: StackId) -> bool {
        let stack = self.state.stack(id);
        let marker = stack.names.get(&Text::from(OPEN_FLOW_MARKER));
        let is_open = marker.is_some_and(|it| self.state.resource(*it).definition().is_some());
        let is_by_map = (self.author.as_deref()).is_some_and(|it| it.contains(FLOW_MAP_AUTHOR));
        let row = &stack.row;
        let has_ended =
            row.stop.is_some() || row.paused || row.permits.is_undoing || stack.counts.failed > 0;
        (is_open || is_by_map) && !has_ended
    }

    /// Voids the stack's unused grants once it has converged, so that they cannot permit an
    /// unrelated change later.
    pub(crate) fn expire_grants(&mut self, id: StackId) {
        if !self.state.has(Feature::Permits) {
            return self.expire_consent(id);
        }
        if self.state.stack(id).row.cancelling {
            // The last call finished although it was cancelled. The change can still be undone.
            self.edit_stack(id).permits.expired_at = self.index;
            return;
        }
        self.reset_permits(id, self.index, self.state.stack(id).row.revision);
    }

    pub(crate) fn reset_permits(&mut self, id: StackId, expired_at: u64, undo_to: Revision) {
        let last_earlier_instance = InstanceId(self.state.cluster.last_instance);
        self.edit_stack(id).permits = crate::row::StackPermits {
            expired_at,
            undo_to,
            last_earlier_instance,
            renews_failed: false,
            is_undoing: false,
        };
    }

    /// Grants what a revision of `scope` permits for a resource that it changes or removes.
    /// `before` is the resource's effective grant before the change.
    pub(crate) fn grant_for_revision(
        &mut self,
        id: ResourceId,
        scope: ConsentScope,
        before: Option<Grant>,
    ) {
        if !self.state.has(Feature::Permits) {
            return self.record_revision_cause(id, scope);
        }
        let (state, index) = (&*self.state, self.index);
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
        self.set_grant(id, Some(grant));
    }

    /// Limits a rollback's grant to the resource's current instance, after that instance has been
    /// exchanged or turned out to be an import.
    pub(crate) fn limit_rollback_grant(&mut self, id: ResourceId) {
        let grant = live_grant(self.state, id);
        if let Some(grant) = grant.filter(|grant| grant.source() == GrantSource::Rollback) {
            let revoked = (ActionSet::REPLACE | ActionSet::DELETE) - undoable(self.state, id);
            self.set_grant(id, Some(grant.with_actions(grant.actions() - revoked)));
        }
    }

    /// Records whether the object of a current instance may be older than the instance.
    pub(crate) fn set_imported(&mut self, id: InstanceId, is_imported: bool) {
        let row = &self.state.instance(id).row;
        if self.state.has(Feature::Permits) && row.consent.is_imported != is_imported {
            let owner = row.resource;
            self.edit_metadata(id, |row| {
                row.consent
                    .extras
                    .edit(|extras| extras.is_imported = is_imported);
            });
            self.limit_rollback_grant(owner);
        }
    }

    /// Grants the in-place repair of drift, or the reading of new external data.
    pub(crate) fn record_drift(&mut self, id: ResourceId) {
        if !self.state.has(Feature::Permits) {
            return self.record_drift_cause(id);
        }
        let before = self.pending_grant(id);
        self.set_grant(id, Some(after_drift(before, self.index)));
    }

    /// Returns the effective grant of a resource that has an unfinished change. A settled resource
    /// keeps only the unused permits of a plan, whose change may arrive with a later expansion.
    pub(crate) fn pending_grant(&self, id: ResourceId) -> Option<Grant> {
        if !self.state.has(Feature::Permits) {
            return None;
        }
        if !self.state.resource(id).settled {
            return effective_grant(self.state, id, self.index);
        }
        live_grant(self.state, id).filter(|grant| grant.source() == GrantSource::Plan)
    }

    /// Stores what the resource inherits from its dependencies, once those have settled.
    pub(crate) fn inherit_grant(&mut self, id: ResourceId) {
        let resource = self.state.resource(id);
        let is_due = resource.unsettled == 0 && !resource.settled && !self.loading;
        let is_stateful = || {
            let has_data = |current| crate::permit::is_stateful(self.state, current);
            needs_grant(self.state, id) || resource.current.is_some_and(has_data)
        };
        if is_due && self.state.has(Feature::Permits) && is_stateful() {
            let grant = effective_grant(self.state, id, self.index);
            self.set_grant(id, grant.or(self.state.resource(id).row.grant));
        }
    }

    /// Extends the grant of a dependency that is replaced to an instance that must be deleted first.
    pub(crate) fn inherit_cascade_grant(&mut self, id: InstanceId) {
        if !self.state.has(Feature::Permits) {
            return self.update_admission(id);
        }
        let state = &*self.state;
        if self.loading || !state.instance(id).cascade_delete || !state.wanted_unless_cascaded(id) {
            return;
        }
        let owner = state.instance(id).row.resource;
        let source = cascade_source(state, id).and_then(|it| effective_grant(state, it, 1));
        let before = effective_grant(state, owner, self.index);
        let after = match source.map(Grant::source) {
            Some(GrantSource::Submission) => after_submission(state, owner, before, self.index),
            Some(GrantSource::Repair | GrantSource::Rollback) => {
                after_automatic_change(state, owner, before, self.index)
            }
            Some(GrantSource::Plan) | None => return,
        };
        let content = |grant: Grant| (grant.source(), grant.actions());
        if live_grant(state, owner).map(content) != Some(content(after)) {
            self.set_grant(owner, Some(after));
            self.wake_cascade_dependents(id);
        }
    }

    /// Records what kind of change altered the instance's attribute values, for its dependents.
    pub(crate) fn record_output_change(&mut self, id: InstanceId) {
        if !self.state.has(Feature::Permits) {
            return self.record_output_cause(id);
        }
        let owner = self.state.instance(id).row.resource;
        let stack = &self.state.stack(self.state.resource(owner).row.stack).row;
        let follows_plan =
            stack.is_configuration() || stack.consent.planned_at > stack.permits.expired_at;
        let grant = effective_grant(self.state, owner, self.index);
        let origin = match grant.filter(|grant| grant.is_pending()).map(Grant::source) {
            Some(GrantSource::Submission) => Origin::Submission,
            Some(GrantSource::Plan) => Origin::Plan,
            None if follows_plan => Origin::Plan,
            Some(GrantSource::Repair | GrantSource::Rollback) | None => Origin::Automatic,
        };
        let cause = Some(Cause::new(origin, self.index));
        self.edit_metadata(id, |row| row.consent.outputs_changed = cause);
    }

    /// Applies the engine's finding on why an update requires a replacement: only because of drift
    /// (`is_repair`), or because of the edit of `definition` alone (`is_requested`).
    pub(crate) fn attribute_replacement(
        &mut self,
        id: InstanceId,
        definition: Digest,
        (is_repair, is_requested): (bool, bool),
    ) {
        let owner = self.state.instance(id).row.resource;
        if !self.state.has(Feature::Permits) {
            if is_repair {
                self.attribute_to_drift(id);
            } else if is_requested {
                self.attribute_to_submission(id, definition);
            }
        } else if is_repair {
            self.record_drift(owner);
        } else if is_requested
            && self.state.resource(owner).definition() == Some(definition)
            && allows(self.state, owner, ActionSet::REPLACE_IF_EDITED)
        {
            let grant = after_submission(self.state, owner, None, self.index);
            self.set_grant(owner, Some(grant));
        }
    }

    /// Permits the create that follows the permitted destruction of a current instance.
    pub(crate) fn grant_successor(&mut self, id: InstanceId) {
        let owner = self.state.instance(id).row.resource;
        if self.state.wanted_unless_cascaded(id) && includes_successor(self.state, id) {
            self.grant(owner, ActionSet::CREATE | ActionSet::UPDATE);
        }
    }

    /// Uses up the permit of a create that was assigned at log index `assigned_at`, and that may
    /// have had an effect. A newer grant belongs to a later request, and stays.
    pub(crate) fn use_create_permit(&mut self, id: ResourceId, assigned_at: u64) {
        let used = ActionSet::CREATE | ActionSet::REPLACE | ActionSet::REPLACE_IF_EDITED;
        let grant = live_grant(self.state, id).filter(|grant| grant.index() < assigned_at);
        if let Some(grant) = grant.filter(|_| needs_grant(self.state, id)) {
            let rest = Grant::new(grant.source(), grant.actions() - used, self.index);
            self.set_grant(id, Some(rest));
        }
    }

    /// Ends the grants up to log index `through`, because the resource has reached its desired
    /// state. A plan's permit to delete a member of a group stays, because the group's size may
    /// become known only later.
    pub(crate) fn finish_grant(&mut self, id: ResourceId, through: u64) {
        if self.loading || self.state.resource(id).fallback().is_some() {
            return;
        }
        let Some(grant) = effective_grant(self.state, id, through) else {
            return;
        };
        // A submission's grant for a stateless resource permits nothing, so avoid rewriting the row.
        let matters = grant.source() != GrantSource::Submission || needs_grant(self.state, id);
        if matters && grant.is_pending() && grant.index() <= through {
            let is_kept = grant.source() == GrantSource::Plan && grant.allows(ActionSet::DELETE);
            let actions = ActionSet::DELETE.when(is_kept);
            self.set_grant(id, Some(Grant::new(grant.source(), actions, through)));
        }
    }

    /// Permits another attempt at a resource that has failed or is held, at a user's request. The
    /// attempt may destroy only an object that was never in use.
    pub(crate) fn renew_grant(&mut self, id: ResourceId) {
        let resource = self.state.resource(id);
        if !needs_grant(self.state, id) || resource.definition().is_none() || resource.settled {
            return;
        }
        let current = resource.current.map(|id| &self.state.instance(id).row);
        let is_leftover = current.is_some_and(is_failed_create);
        let has_object = current.is_some_and(|row| row.seen_present && !row.consent.is_missing);
        let is_missing = |old| self.state.instance(old).row.consent.is_missing;
        let may_clean_up = is_leftover
            && !resource.deposed().any(is_missing)
            && !self.state.stack(resource.row.stack).row.is_configuration();
        let create = ActionSet::CREATE.when(is_leftover || !has_object);
        self.grant(
            id,
            ActionSet::UPDATE | create | ActionSet::REPLACE.when(may_clean_up),
        );
    }

    /// Applies an operator's approval. Instances that no longer exist are ignored.
    pub(crate) fn approve(&mut self, stack: StackId, approval: &Approval) -> Outcome {
        if !self.state.stacks.contains_key(&stack) {
            let name = stack.to_string().into();
            return Outcome::Rejected(Rejection::StackNotFound { name });
        }
        if !self.state.has(Feature::Permits) {
            return self.approve_by_consent(stack, approval);
        }
        let destroy = approval.destroy.iter().map(|id| (*id, true));
        let mut has_released = false;
        for (id, may_destroy) in destroy.chain(approval.repair.iter().map(|id| (*id, false))) {
            let reason = self
                .belongs_to(id, stack)
                .then(|| hold_reason(self.state, id));
            let reason = reason
                .flatten()
                .filter(|reason| *reason != HoldReason::Protected);
            if let Some(reason) = reason.filter(|reason| reason.is_destructive() == may_destroy) {
                self.emit_instance(id, EventKind::Approved, Message::Approved);
                self.approve_held(id, &reason);
                has_released = true;
            }
        }
        if has_released {
            self.resume_after_intervention(stack);
            self.resume_action(stack);
        }
        Outcome::Accepted
    }

    fn approve_held(&mut self, id: InstanceId, reason: &HoldReason) {
        let owner = self.state.instance(id).row.resource;
        self.release_hold(id);
        match reason {
            HoldReason::Deletion | HoldReason::Replacement { .. } | HoldReason::Cascade(_) => {
                let is_removed = self.state.resource(owner).definition().is_none();
                let replace = (ActionSet::REPLACE | ActionSet::CREATE).when(!is_removed);
                self.grant(
                    owner,
                    ActionSet::UPDATE | replace | ActionSet::DELETE.when(is_removed),
                );
            }
            HoldReason::Creation => self.grant(owner, ActionSet::CREATE | ActionSet::UPDATE),
            HoldReason::Update { .. } => self.grant(owner, ActionSet::UPDATE),
            HoldReason::Missing => {
                // The new id results from drift, so a pending edit must not replace the dependents.
                self.record_drift(owner);
                self.recreate(id);
            }
            HoldReason::MassVanish | HoldReason::RecurringDrift | HoldReason::Protected => {}
        }
    }

    pub(crate) fn belongs_to(&self, id: InstanceId, stack: StackId) -> bool {
        let instance = self.state.instances.get(&id);
        instance.is_some_and(|it| self.state.resource(it.row.resource).row.stack == stack)
    }
}
