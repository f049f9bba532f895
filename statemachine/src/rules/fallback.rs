//! Ensures that a resource still has an object after a replacement.
//!
//! If the create in a delete-first replacement fails, the resource falls back to its previous
//! definition. After a create-first replacement, the new object is probed, because deleting the old
//! object may have deleted the new object too.

use crate::context::ApplyContext;
use crate::event::EventKind;
use crate::id::{InstanceId, ResourceId, RetrySubject, Text};
use crate::level::Feature;
use crate::message::Message;
use crate::row::{ObservedState, Predecessor};
use crate::state::State;

impl ApplyContext<'_> {
    /// Records the definition of an instance that was deleted before its replacement, so that it
    /// can be recreated if the replacement fails.
    pub(crate) fn record_predecessor(&mut self, id: InstanceId) {
        let instance = self.state.instance(id);
        let row = &instance.row;
        let (owner, definition, traits) = (row.resource, row.definition, row.traits);
        let resource = self.state.resource(owner);
        let desired = resource.definition();
        // An instance deleted by a cascade is usually recreated from the same definition and needs
        // no fallback.
        let is_changed_by_cascade =
            instance.cascade_delete && !resource.settled && desired != Some(definition);
        // No plan shows a fallback.
        let follows_plans = self
            .state
            .stack(resource.row.stack)
            .row
            .consent
            .plan
            .is_some();
        if self.state.has(Feature::ReplacementFallback)
            && !follows_plans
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
                // Any earlier failures occurred with the old dependency. Reset them, so that the
                // new dependency is tried before falling back.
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

    /// Falls back to the previous definition if the replacement has failed. Returns `true` if the
    /// resource must be re-evaluated.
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
        self.clear_retry_state(RetrySubject::Resource(id));
        self.emit_resource(id, EventKind::Restored, Message::RestoreStarted);
        true
    }

    /// Ends any fallback, so that the desired definition is attempted again.
    pub(crate) fn end_fallback(&mut self, id: ResourceId, desired: bool) {
        let Some(previous) = self.state.resource(id).row.predecessor.as_deref() else {
            return;
        };
        // Keep the previous definition available as a fallback until the resource settles with
        // another definition.
        let predecessor = desired.then(|| Predecessor {
            failure: None,
            fallback_after: None,
            ..previous.clone()
        });
        self.unsettle(id);
        self.set_predecessor(id, predecessor);
    }

    /// Discards the replacement decision when an operator retries a failed resource. The provider
    /// then decides again whether to replace the old instance, and in which order.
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

    /// Sets the resource's predecessor, and updates the stack's fallback set and the definition
    /// reference counts.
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
        match in_fallback {
            true => list.insert(id),
            false => list.remove(&id),
        };
        self.touch_resource(id);
        self.enqueue(id);
    }

    /// Schedules a probe of the current instance after its predecessor was deleted. If both objects
    /// had the same name, the deletion may have removed the new object.
    pub(crate) fn probe_successor(&mut self, id: ResourceId, deleted: Option<&Text>) {
        let owner = self.state.resources.get(&id);
        let Some(current) = owner.and_then(|owner| owner.current) else {
            return;
        };
        let row = &self.state.instance(current).row;
        // If the id is the object's name, different ids always mean different objects.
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

/// Returns the predecessor to fall back to, if the replacement has failed and the resource has no
/// object.
fn pending_fallback(state: &State, id: ResourceId) -> Option<Predecessor> {
    let resource = state.resource(id);
    let previous = resource.row.predecessor.as_deref()?;
    let retry_state = resource.retry_state.as_ref()?;
    let has_no_object = state
        .instances_of(id)
        .all(|instance| state.instance(instance).row.is_absent());
    // Fall back even if the stack is stopped. No action can start in the meantime, and resuming the
    // stack does not re-evaluate this resource.
    let is_pending = retry_state.failed && previous.fallback_after.is_none() && has_no_object;
    is_pending.then(|| previous.clone())
}

/// Returns whether the resource still depends on everything that its previous definition
/// references. Otherwise, a fallback could run in the wrong order.
fn references_are_dependencies(state: &State, id: ResourceId, previous: &Predecessor) -> bool {
    let mut missing = state.referenced_names(std::iter::once(previous.definition));
    for required in &state.resource(id).row.requires {
        missing.remove(&state.resource(*required).row.name);
    }
    missing.is_empty()
}
