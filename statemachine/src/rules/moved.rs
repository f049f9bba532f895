//! A resource that got another name keeps what was made under the old one. Knows nothing of who says so.

use crate::context::ApplyContext;
use crate::event::EventKind;
use crate::id::{InstanceId, ResourceId, Subject};
use crate::message::Message;
use crate::state::State;

impl ApplyContext<'_> {
    /// Hands all instances of a resource that is wanted no more to the one that was declared in its place. True: look again.
    pub(crate) fn hand_over(&mut self, id: ResourceId) -> bool {
        let Some((from, to, kept)) = due(self.state, id) else {
            return false;
        };
        if let Some(planned) = self.state.resource(to).current {
            self.forget(planned);
        }
        self.clear_trouble(Subject::Resource(to));
        // In the middle of a replacement there are two. The earlier one would be deleted at once if it kept the old name.
        let all: Vec<InstanceId> = self.state.instances_of(from).collect();
        for instance in all {
            self.move_instance(instance, to);
        }
        let replacing = self.state.resource_mut(from).row.replacing.take();
        self.state.resource_mut(to).row.replacing = replacing;
        self.touch_resource(from);
        self.touch_resource(to);
        let previous_name = self.state.resource(from).row.name.clone();
        self.emit_instance(kept, EventKind::TakenBack, Message::Moved { previous_name });
        true
    }
}

/// What goes over from this resource or to it: from which, to which, and the first instance that is worth it.
fn due(state: &State, id: ResourceId) -> Option<(ResourceId, ResourceId, InstanceId)> {
    let to_heirs = heirs_of(state, id).map(|heir| (id, heir));
    let from_forerunner = forerunner_of(state, id).map(|forerunner| (forerunner, id));
    let mut pairs = to_heirs.chain(from_forerunner);
    pairs.find_map(|(from, to)| Some((from, to, goes_over(state, from, to)?)))
}

/// Who is declared to have what was made for this resource.
pub(crate) fn heirs_of(state: &State, id: ResourceId) -> impl Iterator<Item = ResourceId> {
    let row = &state.resource(id).row;
    let from = (row.name.clone(), ResourceId(0));
    let through = (row.name.clone(), ResourceId(u64::MAX));
    let heirs = state.stack(row.stack).moved.range(from..=through);
    heirs.map(|(_, heir)| *heir)
}

/// Whose instance this resource is declared to have.
fn forerunner_of(state: &State, id: ResourceId) -> Option<ResourceId> {
    let resource = state.resource(id);
    let names = &state.stack(resource.row.stack).names;
    names.get(resource.moved_from()?).copied()
}

/// An instance that can be kept, and is not wanted under its name, while the other resource is wanted, of the same type, and
/// has nothing.
fn goes_over(state: &State, from: ResourceId, to: ResourceId) -> Option<InstanceId> {
    let (old, new) = (state.resource(from), state.resource(to));
    let definition = new.definition()?;
    let nothing_there = new.current.is_none_or(|planned| {
        let planned = &state.instance(planned).row;
        planned.is_absent() && !planned.lost_once
    });
    if old.definition().is_some() || !nothing_there || new.has_deposed() {
        return None;
    }
    let type_name = |digest| &state.catalogue.definition(digest).type_name;
    state.instances_of(from).find(|instance| {
        let row = &state.instance(*instance).row;
        !row.is_absent()
            && !row.delete_begun
            && !row.condemned
            && type_name(row.definition) == type_name(definition)
    })
}
