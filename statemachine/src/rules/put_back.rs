//! After a replacement something is there. When nothing can take the place of an instance that went first, its definition
//! is made again. What was made while its predecessor was still there is looked at once that is deleted, since the
//! deletion may have hit the new object. Knows nothing of how either was made.

use crate::context::ApplyContext;
use crate::event::EventKind;
use crate::id::{InstanceId, ResourceId, Subject, Text};
use crate::level::Feature;
use crate::message::Message;
use crate::row::{Observed, Predecessor};
use crate::state::State;

impl ApplyContext<'_> {
    /// An instance has been deleted. If it went so that its successor could be made, its definition is remembered.
    pub(crate) fn note_predecessor(&mut self, id: InstanceId) {
        let instance = self.state.instance(id);
        let row = &instance.row;
        let (owner, definition, traits) = (row.resource, row.definition, row.traits);
        let resource = self.state.resource(owner);
        let desired = resource.definition();
        // What went before another is made again, mostly by the same definition.
        let is_followed = instance.yields && !resource.settled && desired != Some(definition);
        if self.state.has(Feature::EarlierDefinitionIsPutBack)
            && (row.goes_first() || is_followed)
            && !row.condemned
            && desired.is_some()
        {
            let gone = Predecessor {
                definition,
                traits,
                failure: None,
                put_back_after: None,
            };
            self.set_predecessor(owner, Some(gone));
            if is_followed {
                // What failed until now did so with what is replaced: it is tried with the new one before anything is put back.
                self.clear_trouble(Subject::Resource(owner));
            }
        }
    }

    /// The last attempt at making a resource has failed.
    pub(crate) fn note_successor_failed(&mut self, id: ResourceId, message: &Text) {
        let resource = self.state.resource(id);
        if resource.put_back().is_none()
            && let Some(earlier) = resource.row.predecessor.as_deref()
        {
            let failure = Some(message.clone());
            let earlier = earlier.clone();
            self.set_predecessor(id, Some(Predecessor { failure, ..earlier }));
        }
    }

    /// Has the earlier definition made again, if that is due. True: look again.
    pub(crate) fn put_back(&mut self, id: ResourceId) -> bool {
        let Some(earlier) = due(self.state, id) else {
            return false;
        };
        if !stands_on_no_more(self.state, id, &earlier) {
            self.set_predecessor(id, None);
            self.emit_resource(id, EventKind::Failed, Message::RestoreImpossible);
            return true;
        }
        let trouble = self.state.resource(id).trouble.as_ref();
        let attempts = trouble.map_or(0, |trouble| trouble.attempts);
        self.set_predecessor(
            id,
            Some(Predecessor {
                put_back_after: Some(attempts),
                ..earlier
            }),
        );
        self.clear_trouble(Subject::Resource(id));
        self.emit_resource(id, EventKind::TakenBack, Message::RestoreStarted);
        true
    }

    /// The desired definition is to be made (again), whatever came of it before.
    pub(crate) fn end_put_back(&mut self, id: ResourceId, desired: bool) {
        let Some(earlier) = self.state.resource(id).row.predecessor.as_deref() else {
            return;
        };
        // Until something else has settled, the predecessor is still the last that was there.
        let gone = desired.then(|| Predecessor {
            failure: None,
            put_back_after: None,
            ..earlier.clone()
        });
        self.disturb(id);
        self.set_predecessor(id, gone);
    }

    /// A person wants another attempt. A successor that has failed is not made at once: whether the old instance has to be
    /// replaced, and which of the two goes first, is asked again.
    pub(crate) fn ask_anew(&mut self, id: ResourceId) {
        let resource = self.state.resource(id);
        if self.state.has(Feature::ReplacementIsAskedAnew)
            && resource.trouble.is_some()
            && resource.row.replacing.is_some()
        {
            self.disturb(id);
            self.state.resource_mut(id).row.replacing = None;
            self.touch_resource(id);
        }
    }

    /// Keeps the list of what is put back, and the definition that the row names.
    pub(crate) fn set_predecessor(&mut self, id: ResourceId, predecessor: Option<Predecessor>) {
        let after = predecessor.map(Box::new);
        let resource = self.state.resource_mut(id);
        if resource.row.predecessor == after {
            return;
        }
        let held = after.as_ref().map(|earlier| earlier.definition);
        let before = std::mem::replace(&mut resource.row.predecessor, after);
        let (stack, put_back) = (resource.row.stack, resource.put_back().is_some());
        if let Some(definition) = held {
            self.hold_definition(definition);
        }
        if let Some(before) = before {
            self.drop_definition(before.definition);
        }
        let list = &mut self.state.stack_mut(stack).put_back;
        match put_back {
            true => list.insert(id),
            false => list.remove(&id),
        };
        self.touch_resource(id);
        self.enqueue(id);
    }

    /// The predecessor of a resource's current instance has been deleted under this id. A new object that may have had the
    /// same name may be gone with it.
    pub(crate) fn doubt_successor(&mut self, id: ResourceId, deleted: Option<&Text>) {
        let owner = self.state.resources.get(&id);
        let Some(current) = owner.and_then(|owner| owner.current) else {
            return;
        };
        let row = &self.state.instance(current).row;
        // Where ids are names, another id is another object.
        let apart = row.traits.named && row.physical_id.as_ref() != deleted;
        if self.state.has(Feature::SuccessorIsLookedAt)
            && self.state.wanted(current)
            && row.is_present()
            && row.traits.can_look
            && !row.traits.derived_id
            && !apart
        {
            self.edit(current, |row| row.observed = Observed::Unknown);
        }
    }
}

/// What went first, if it is certain that nothing can take its place, and nothing else is there.
fn due(state: &State, id: ResourceId) -> Option<Predecessor> {
    let resource = state.resource(id);
    let earlier = resource.row.predecessor.as_deref()?;
    let trouble = resource.trouble.as_ref()?;
    let nothing_there = state
        .instances_of(id)
        .all(|instance| state.instance(instance).row.is_absent());
    // Whatever stops the stack: nothing of it starts then, and when it goes on nobody examines this resource for that.
    let due = trouble.failed && earlier.put_back_after.is_none() && nothing_there;
    due.then(|| earlier.clone())
}

/// All that its definition refers to is still required, so that it waits for the right things.
fn stands_on_no_more(state: &State, id: ResourceId, earlier: &Predecessor) -> bool {
    let required = &state.resource(id).row.requires;
    let references = &state.catalogue.definition(earlier.definition).references;
    references.iter().all(|reference| {
        let mut names = required
            .iter()
            .map(|required| &state.resource(*required).row.name);
        names.any(|name| *name == reference.resource)
    })
}
