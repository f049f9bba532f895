//! Tracks why a resource is changing, which determines whether the change may destroy a stateful
//! object.
//!
//! Every change has an *origin*: a user's submission, an applied plan, or an automatic change such
//! as a drift repair. The origin is recorded on each directly affected resource. If an action then
//! changes an instance's attribute values, dependents that reference those values inherit the
//! origin.
//!
//! The user's permission to destroy objects (*consent*) thus extends only to resources that the
//! change really affects. No graph traversal is needed.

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

/// Returns the dependencies of resource `id` whose attributes were last changed by `origin`, after
/// log index `since`. Omits dependencies whose values the resource does not use.
fn changed_inputs(
    state: &State,
    id: ResourceId,
    origin: Origin,
    since: u64,
) -> impl Iterator<Item = ResourceId> {
    let resource = state.resource(id);
    // Collect the resources whose values the old or the new definition uses, which excludes plain
    // `depends_on` entries. During a replacement, the old definition may be on a deposed instance.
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

/// Returns whether a user's submission changed the resource or its inputs after log index `since`.
///
/// Ignores submissions from before the stack last converged or last applied a plan.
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
            // Subtract 1, because `converged_at = self.index` would immediately expire any consent
            // that the current command gives.
            self.edit_stack(id).consent.converged_at = self.index - 1;
        }
    }

    /// Revokes all earlier permission to delete or replace the stack's objects. Called when the
    /// stack converges, so that an old submission or unused approval cannot permit an unrelated
    /// change later.
    pub(crate) fn expire_consent(&mut self, id: StackId) {
        if self.state.has(Feature::ConsentRequired) {
            self.edit_stack(id).consent.converged_at = self.index;
        }
    }

    /// Records the origin of a change to the resource.
    ///
    /// Automatic changes are stored separately from user changes, because both can be pending at
    /// once. A user's edit must not overwrite a pending drift repair, which would make a
    /// destructive repair look approved.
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
    /// requested this change, so submitting a template does not approve any resulting deletion or
    /// replacement.
    pub(crate) fn record_drift(&mut self, id: ResourceId) {
        if self.state.has(Feature::ConsentRequired) {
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
            ConsentScope::Submission => Origin::Submission,
            ConsentScope::Plan => Origin::Plan,
            ConsentScope::Removals if resource.definition().is_none() => Origin::Plan,
            ConsentScope::Removals | ConsentScope::Withheld => Origin::Automatic,
        };
        self.set_cause(id, origin);
    }

    /// Records why the instance's attribute values changed, such as a user's edit or a drift
    /// repair. Dependents inherit this cause, which determines whether replacing them needs
    /// approval.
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
