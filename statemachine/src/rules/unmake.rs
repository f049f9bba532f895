//! Unmake: one way, in order. Whether an unwanted instance may be deleted now, and if not, why.

use crate::command::DeletionPolicy;
use crate::context::ApplyContext;
use crate::event::EventKind;
use crate::id::{InstanceId, ResourceId};
use crate::message::Message;
use crate::outcome::WaitReason;
use crate::row::{Action, Role};
use crate::rules::Standing;
use crate::rules::failure::standing_after;
use crate::rules::hook::hook_standing;
use crate::state::State;
use crate::state::displacement::needs_name_of;

/// Where the deletion of an instance stands. `covered` says of an instance that it is deleted earlier
/// in the same chunk.
pub(crate) fn delete_standing(
    state: &State,
    id: InstanceId,
    covered: impl Fn(InstanceId) -> bool,
) -> Standing {
    let instance = state.instance(id);
    if let Some(flight) = instance.row.flight() {
        return Standing::Waits(WaitReason::InFlight {
            action: flight.action,
            engine: flight.engine,
        });
    }
    if state.wanted(id) || !instance.row.is_present() {
        return Standing::Nothing;
    }
    if let Some(wait) = kept(state, id, covered) {
        return Standing::Waits(wait);
    }
    let resource = instance.row.resource;
    if instance.row.is_current()
        && state.resource(resource).definition().is_none()
        && let Some(held) = hook_standing(state, resource, Action::Delete)
    {
        return held;
    }
    let Some(trouble) = &instance.trouble else {
        return Standing::Now(Action::Delete);
    };
    standing_after(state, trouble, Action::Delete)
}

/// Why an unwanted instance is still kept.
fn kept(state: &State, id: InstanceId, covered: impl Fn(InstanceId) -> bool) -> Option<WaitReason> {
    let row = &state.instance(id).row;
    let still = |requirer: InstanceId| {
        let owner = state.instance(requirer).row.resource;
        WaitReason::StillRequired {
            first: state.resource(owner).row.name.clone(),
        }
    };
    let desired = state.resource(row.resource).definition().is_some();
    if makes_way(state, id) {
        return state
            .requirers_of(id)
            .find(|requirer| !covered(*requirer) && is_awaited(state, *requirer))
            .map(still);
    }
    if let Role::Deposed { .. } = row.role
        && desired
        && !row.condemned
        && !state.resource(row.resource).settled
    {
        return Some(WaitReason::SuccessorNotSettled);
    }
    state
        .requirers_of(id)
        .find(|requirer| !covered(*requirer))
        .map(still)
}

/// It goes although others require it: the next instance of its resource can't be made before it is gone, and those
/// that require it wait for that one. Waiting for all of them to go would be waiting for ever. So it is with a
/// `delete_first` predecessor, and with a current instance whose deletion was begun, or that is half-made, while its
/// resource is wanted (again). So it is, too, with what is declared no longer and holds a name that another resource needs,
/// and with what goes before another that makes way ([`yielding`](super::yielding)).
pub(crate) fn makes_way(state: &State, id: InstanceId) -> bool {
    let instance = state.instance(id);
    instance.yields
        || match state.resource(instance.row.resource).definition() {
            // What was not begun yet is declined, and what uses it is to be there then.
            Some(_) => instance.row.may_make_way() && !instance.row.may_be_wanted_back(),
            None => needs_name_of(state, id).is_some(),
        }
}

/// One that requires an instance that makes way: is it busy, in doubt, or about to go? What yields is waited for also if its
/// deletion has failed.
fn is_awaited(state: &State, requirer: InstanceId) -> bool {
    let instance = state.instance(requirer);
    instance.yields
        || instance.row.flight().is_some()
        || instance.row.is_unknown()
        || (!state.wanted(requirer) && instance.slot.is_awaited())
}

/// An instance that would be deleted now and is to be retained. What was made half-way, or found late, never was the
/// resource.
fn to_retain(state: &State, id: ResourceId) -> Option<InstanceId> {
    let row = &state.resource(id).row;
    if state.stack(row.stack).abandons(&row.name) {
        // Whoever requires it is forgotten too.
        let is_left = |id: &InstanceId| state.instance(*id).row.is_present() && !state.wanted(*id);
        return state.instances_of(id).find(is_left);
    }
    let policy = state.resource(id).policy()?;
    if policy.deletion != DeletionPolicy::Retain {
        return None;
    }
    let whole = |instance: &InstanceId| !state.instance(*instance).row.condemned;
    let mut instances = state.instances_of(id).filter(whole);
    instances.find(|instance| {
        let standing = delete_standing(state, *instance, |_| false);
        matches!(
            standing,
            Standing::Now(_) | Standing::Later(..) | Standing::Waits(WaitReason::Failed { .. })
        )
    })
}

impl ApplyContext<'_> {
    /// `deletion_policy: retain` forgets what would be deleted, once nothing else follows from the entry: who goes before
    /// it is known only then, and what is forgotten stays forgotten. False: nothing is to be forgotten.
    pub(crate) fn retain_next(&mut self) -> bool {
        while let Some(id) = self.retaining.pop_first() {
            if !self.state.resources.contains_key(&id) {
                continue;
            }
            if let Some(instance) = to_retain(self.state, id) {
                self.let_go(instance);
                return true;
            }
        }
        false
    }

    fn let_go(&mut self, instance: InstanceId) {
        self.emit_instance(instance, EventKind::Forgotten, Message::Retained);
        let left = self.state.instance(instance).row.physical_id.clone();
        self.forget(instance);
        if let Some(tombstone) = self.state.tombstones.get_mut(&instance) {
            tombstone.retained = left;
            self.touch_tombstone(instance);
        }
    }

    /// Notes that the resource may have something to retain.
    pub(crate) fn note_retained(&mut self, id: ResourceId) {
        if to_retain(self.state, id).is_some() {
            self.retaining.insert(id);
        }
    }

    /// Keeps the stack's count of unwanted instances.
    pub(crate) fn count_unwanted(&mut self, id: InstanceId, unwanted: bool) {
        let instance = self.state.instance_mut(id);
        if instance.unwanted == unwanted {
            return;
        }
        instance.unwanted = unwanted;
        let owner: ResourceId = instance.row.resource;
        let stack = self.state.resource(owner).row.stack;
        let count = &mut self.state.stack_mut(stack).unwanted;
        match unwanted {
            true => *count += 1,
            false => *count -= 1,
        }
        self.stack_moved(stack);
        self.wake_blocked(id);
    }
}
