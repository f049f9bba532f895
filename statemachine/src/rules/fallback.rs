//! Ensures that a resource still has an object after a replacement.
//!
//! If the create in a delete-first replacement fails, the resource falls back to its previous
//! definition. After a create-first replacement, the new object is probed: if both objects had the
//! same name, the delete may have removed the new object.

use crate::context::ApplyContext;
use crate::event::EventKind;
use crate::id::{InstanceId, ResourceId, RetrySubject, Text};
use crate::level::Feature;
use crate::message::Message;
use crate::permit::{GrantUpdate, Permit, live_grant, needs_grant, rule_set};
use crate::row::{ActionSet, Grant, GrantSource, ObservedState, Predecessor};
use crate::state::State;

impl ApplyContext<'_> {
    /// Saves the old definition during a delete-first replacement. If creating the new object
    /// fails, the old object can be recreated from that definition.
    pub(crate) fn record_predecessor(&mut self, id: InstanceId) {
        let instance = self.state.instance(id);
        let row = &instance.row;
        let (owner, definition, traits) = (row.resource, row.definition, row.traits);
        let resource = self.state.resource(owner);
        let desired = resource.definition();
        // If the instance was deleted only because a dependency is being replaced, its old and new
        // definitions may be equal. The old definition is then useless as a fallback, so save it
        // only if it differs.
        let is_changed_by_cascade =
            instance.cascade_delete && !resource.settled && desired != Some(definition);
        let semantics = self.state.stack(resource.row.stack).row.semantics();
        if self.state.has(Feature::ReplacementFallback)
            && semantics.falls_back_to_old_definition
            && (row.is_delete_first() || is_changed_by_cascade)
            && !row.tainted
            && desired.is_some()
        {
            let predecessor = Predecessor {
                definition,
                traits,
                failure: None,
                fallback_after: None,
            };
            self.set_predecessor(owner, Some(predecessor));
            if is_changed_by_cascade {
                // Reset the failure count, because those failures happened with the old dependency.
                // The new definition must be tried with the new dependency before the resource
                // reverts to its old definition.
                self.clear_retry_state(RetrySubject::Resource(owner));
            }
        }
    }

    /// Stores the error after all attempts to create a replacement have failed.
    pub(crate) fn record_replacement_failure(&mut self, id: ResourceId, message: &Text) {
        let resource = self.state.resource(id);
        if resource.fallback().is_none()
            && let Some(previous) = resource.row.predecessor.as_deref()
        {
            let failure = Some(message.clone());
            let previous = previous.clone();
            self.set_predecessor(
                id,
                Some(Predecessor {
                    failure,
                    ..previous
                }),
            );
        }
    }

    /// If a replacement deleted the old object and then failed to create the new object, starts
    /// recreating the object from its previous definition. Returns `true` if the resource must be
    /// re-evaluated.
    pub(crate) fn start_fallback(&mut self, id: ResourceId) -> bool {
        let Some(previous) = pending_fallback(self.state, id) else {
            return false;
        };
        if !references_are_dependencies(self.state, id, &previous) {
            self.set_predecessor(id, None);
            self.emit_resource(id, EventKind::Failed, Message::RestoreImpossible);
            return true;
        }
        let retry_state = self.state.resource(id).retry_state.as_ref();
        let attempts = retry_state.map_or(0, |retry_state| retry_state.attempts);
        self.set_predecessor(
            id,
            Some(Predecessor {
                fallback_after: Some(attempts),
                ..previous
            }),
        );
        if Permit::to_create(self.state, id).is_none() {
            self.update_grants(GrantUpdate::Requested(id, ActionSet::CREATE));
        }
        self.clear_retry_state(RetrySubject::Resource(id));
        self.emit_resource(id, EventKind::Restored, Message::RestoreStarted);
        true
    }

    /// Ends the fallback that followed a failed replacement, so that the resource tries its new
    /// definition again.
    ///
    /// Pass `desired = false` if the resource was removed from the template. The old definition is
    /// then discarded.
    pub(crate) fn end_fallback(&mut self, id: ResourceId, desired: bool) {
        let Some(previous) = self.state.resource(id).row.predecessor.as_deref() else {
            return;
        };
        // Keep the old definition as a fallback, in case the next attempt fails too. A successful
        // replacement discards it.
        let predecessor = desired.then(|| Predecessor {
            failure: None,
            fallback_after: None,
            ..previous.clone()
        });
        self.unsettle(id);
        self.set_predecessor(id, predecessor);
    }

    /// Restarts a failed replacement from scratch when an operator retries the resource. The
    /// provider then decides again whether a replacement is needed, and whether to delete the old
    /// object first.
    pub(crate) fn replan_replacement(&mut self, id: ResourceId) {
        let resource = self.state.resource(id);
        if self.state.has(Feature::ReplanReplacementOnRetry)
            && resource.retry_state.is_some()
            && resource.row.replacing.is_some()
        {
            self.unsettle(id);
            let extras = &mut self.state.resource_mut(id).row.extras;
            extras.edit(|extras| extras.replacing = None);
            self.touch_resource(id);
        }
    }

    /// Sets or clears the resource's predecessor: the record of an old instance that was deleted
    /// ahead of its replacement.
    ///
    /// Also updates `Stack::fallbacks` and the reference count of the old definition.
    pub(crate) fn set_predecessor(&mut self, id: ResourceId, predecessor: Option<Predecessor>) {
        let after = predecessor.map(Box::new);
        let resource = self.state.resource_mut(id);
        if resource.row.predecessor == after {
            return;
        }
        let held = after.as_ref().map(|previous| previous.definition);
        let before = resource
            .row
            .extras
            .edit(|extras| std::mem::replace(&mut extras.predecessor, after));
        let (stack, in_fallback) = (resource.row.stack, resource.fallback().is_some());
        if let Some(definition) = held {
            self.hold_definition(definition);
        }
        if let Some(before) = before {
            self.drop_definition(before.definition);
        }
        let list = &mut self.state.stack_mut(stack).fallbacks;
        if in_fallback {
            list.insert(id)
        } else {
            list.remove(&id)
        };
        self.touch_resource(id);
        self.enqueue(id);
    }

    /// Makes the old objects that have the id of a failed create's `leftover` need an update before
    /// they are reused, because that create may have overwritten them.
    pub(crate) fn outdate_overwritten(&mut self, leftover: InstanceId) {
        let state = &*self.state;
        let row = &state.instance(leftover).row;
        if !rule_set(state).may_have_overwritten(row) {
            return;
        }
        // The physical id of a plugin's object is unique to its instance, unlike its reference.
        let reference = |id: InstanceId| {
            let mut outputs = state.instance(id).row.outputs.iter();
            outputs.find_map(|output| output.name.is_none().then_some(output.digest))
        };
        let stack = &state.stack(state.stack_of(leftover)).row;
        let needs_create = stack.semantics().recreates_overwritten;
        let shared = reference(leftover);
        let deposed = state.resource(row.resource).deposed();
        let matching = deposed.filter(|old| shared.is_some() && reference(*old) == shared);
        for old in matching.filter(|old| *old != leftover).collect::<Vec<_>>() {
            self.edit(old, |row| {
                row.fingerprint = None;
                if needs_create && row.is_present() {
                    row.observed = ObservedState::Present { healthy: false };
                }
            });
        }
    }

    /// Schedules a check that a replacement object still exists after the old object was deleted.
    /// If both had the same name, deleting the old object may have removed the new object.
    pub(crate) fn probe_successor(&mut self, id: ResourceId, deleted: Option<&Text>) {
        let owner = self.state.resources.get(&id);
        let Some(current) = owner.and_then(|owner| owner.current) else {
            return;
        };
        let row = &self.state.instance(current).row;
        // If physical ids are names and the two ids differ, deleting the old object cannot have
        // removed the new object, so no probe is needed.
        let is_distinct = row.traits.id_is_name && row.physical_id.as_ref() != deleted;
        if self.state.has(Feature::ProbeAfterReplacement)
            && self.state.wanted(current)
            && row.is_present()
            && row.traits.can_probe
            && !row.traits.derived_id
            && !is_distinct
        {
            self.edit(current, |row| row.observed = ObservedState::Unknown);
        }
    }
}

/// Returns the old instance's record if the resource must fall back to its previous definition.
///
/// This happens when the old object was deleted first and creating its replacement has failed, so
/// that the resource has no object at all.
fn pending_fallback(state: &State, id: ResourceId) -> Option<Predecessor> {
    let resource = state.resource(id);
    let previous = resource.row.predecessor.as_deref()?;
    let retry_state = resource.retry_state.as_ref()?;
    let has_no_object = state
        .instances_of(id)
        .all(|instance| state.instance(instance).row.is_absent());
    // Switch to the previous definition even if the stack is stopped, because resuming the stack
    // does not re-evaluate this resource. Switching is harmless: a stopped stack starts no action.
    let is_pending = retry_state.failed && previous.fallback_after.is_none() && has_no_object;
    // Like a rollback, a submission may recreate what it deleted. A plan does not show the old
    // definition, so its permit to create does not cover a fallback.
    let is_permitted = || match live_grant(state, id).map(Grant::source) {
        _ if !needs_grant(state, id) => true,
        Some(GrantSource::Submission) => true,
        Some(GrantSource::Plan) => false,
        _ => Permit::to_create(state, id).is_some(),
    };
    (is_pending && is_permitted()).then(|| previous.clone())
}

/// Checks that resource `id` still depends on every resource that its `previous` definition
/// references.
///
/// A resource waits only for its current dependencies. Without this check, the old object could be
/// recreated before a former dependency is ready.
fn references_are_dependencies(state: &State, id: ResourceId, previous: &Predecessor) -> bool {
    let mut missing = state.referenced_names(std::iter::once(previous.definition));
    for required in &state.resource(id).row.requires {
        missing.remove(&state.resource(*required).row.name);
    }
    missing.is_empty()
}
