//! Tracks why a resource is changing, which determines whether the change may destroy a stateful
//! object.
//!
//! Every change has an *origin*: a user's submission, an applied plan, or an automatic change such
//! as a drift repair. The origin is recorded on each directly affected resource. If an action then
//! changes an instance's attribute values, the instance stores the origin, and dependents that
//! reference the instance inherit it.
//!
//! Consent therefore spreads only where values actually changed, without a traversal of the graph.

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

/// Returns the dependencies of resource `id` whose attributes changed after log index `since`.
///
/// A dependency counts only if its latest change has the given `origin`, and if the resource
/// references its values.
fn changed_inputs(
    state: &State,
    id: ResourceId,
    origin: Origin,
    since: u64,
) -> impl Iterator<Item = ResourceId> {
    let resource = state.resource(id);
    // Collect the resources whose values the old or the new definition uses. This excludes
    // dependencies that appear only in `depends_on`, even during a replacement.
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

/// Returns whether a user's submission changed the resource, or a value that it references, after
/// log index `since`.
///
/// A submission stops counting once the stack has converged or a later plan has been applied.
fn is_submitted(state: &State, id: ResourceId, since: u64) -> bool {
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
/// The result is a dependency if `id` references values that changed automatically. Otherwise the
/// result is `id` itself.
pub(crate) fn automatic_trigger(state: &State, id: ResourceId) -> Option<ResourceId> {
    let applied_through = state.resource(id).row.automatic.applied_through;
    let since = applied_through.max(stack_consent(state, id).converged_at);
    let dependency = changed_inputs(state, id, Origin::Automatic, since).next();
    dependency.or_else(|| has_automatic_change(state, id).then_some(id))
}

/// Returns whether the resource's pending change comes from a user's submission or is automatic,
/// like a drift repair. Returns `None` if neither applies. A replacement then needs an explicit
/// approval.
///
/// If both apply, the result is `Automatic`. The automatic change could be the reason for a
/// replacement, and the user has not agreed to that.
pub(crate) fn pending_origin(state: &State, id: ResourceId) -> Option<Origin> {
    if automatic_trigger(state, id).is_some() {
        return Some(Origin::Automatic);
    }
    // Earlier releases did not record where a change came from, and left `converged_at` and
    // `planned_at` at 0. Treat a change that such a release started as a user's submission.
    let stack = stack_consent(state, id);
    let is_untracked = stack.converged_at == 0 && stack.planned_at == 0;
    (is_untracked || is_submitted(state, id, 0)).then_some(Origin::Submission)
}

impl ApplyContext<'_> {
    /// Starts requiring consent for destructive actions in a stack, provided that the stack is new
    /// or converged.
    ///
    /// Earlier releases recorded no consent. A stack with unfinished work from such a release
    /// therefore stays exempt until that work is done.
    pub(crate) fn require_consent(&mut self, id: StackId) {
        let stack = self.state.stack(id);
        let is_at_rest = stack.converged || stack.row.revision == Default::default();
        if self.state.has(Feature::ConsentRequired)
            && stack.row.consent.converged_at == 0
            && is_at_rest
        {
            // Consent recorded at or before `converged_at` has expired. Use the previous log index,
            // so that the consent given in this entry stays valid.
            self.edit_stack(id).consent.converged_at = self.index - 1;
        }
    }

    /// Called when a stack converges. All requested changes are then done, so earlier submissions
    /// and unused approvals expire. Otherwise they could permit an unrelated deletion or
    /// replacement later.
    pub(crate) fn expire_consent(&mut self, id: StackId) {
        if self.state.has(Feature::ConsentRequired) {
            self.edit_stack(id).consent.converged_at = self.index;
        }
    }

    /// Records whether a user or an automatic process is changing the resource.
    ///
    /// Both can apply at once, so they are stored in separate fields. If a user's edit overwrote
    /// the record of a pending drift repair, the edit would count as approving that repair, even a
    /// destructive repair.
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

    /// Records that the resource is changing because of drift or new external data. No user
    /// requested this change, so submitting a template does not approve any deletion or replacement
    /// that it causes.
    pub(crate) fn record_drift(&mut self, id: ResourceId) {
        if self.state.has(Feature::ConsentRequired) {
            self.set_cause(id, Origin::Automatic);
            let stack = self.state.resource(id).row.stack;
            self.edit_stack(stack).consent.drifted_at = self.index;
        }
    }

    /// Called when an update discovers drift that no drift check had reported.
    ///
    /// The drift may force a replacement that the user did not request. The resource's change is
    /// therefore reclassified as automatic, so that the user's submission does not approve that
    /// replacement.
    pub(crate) fn attribute_to_drift(&mut self, id: InstanceId) {
        let owner = self.state.instance(id).row.resource;
        if pending_origin(self.state, owner) == Some(Origin::Submission) {
            self.set_cause(owner, Origin::Automatic);
        }
    }

    /// Attributes a replacement to the user's edit instead of to drift.
    ///
    /// Called when the provider reports that the edited `definition` alone requires the
    /// replacement. Pending drift would make the replacement wait for approval, so the drift is
    /// marked as handled. Applies only if a user submitted the edit.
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

    /// Records whether a submission, a plan or the cluster itself is changing or removing a
    /// resource. Called for each resource that a revision affects. `scope` is the kind of consent
    /// that came with the revision.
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

    /// Records whether a user's submission or an automatic change altered the instance's attribute
    /// values. If the new values force a dependent to be replaced, this record decides whether that
    /// needs approval.
    pub(crate) fn record_output_change(&mut self, id: InstanceId) {
        if self.state.has(Feature::ConsentRequired) {
            let origin = pending_origin(self.state, self.state.instance(id).row.resource);
            let cause = origin.map(|origin| Cause::new(origin, self.index));
            self.edit_metadata(id, |row| row.consent.outputs_changed = cause);
        }
    }

    /// Marks the resource's automatic changes, such as drift repairs, as finished up to log index
    /// `through`.
    ///
    /// This affects consent. A user's submission can approve a replacement only if no automatic
    /// change is pending.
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
