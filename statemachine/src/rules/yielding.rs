//! What can't be changed in place goes before an object that it refers to and that makes way for its successor, and is made
//! again after that: its deletion would else come upon an object that is gone. So it is with whatever stands on it in turn.
//! Knows nothing of why something makes way.

use crate::command::{DeletionPolicy, Hook};
use crate::context::ApplyContext;
use crate::id::{InstanceId, ResourceId, StackId, Text};
use crate::row::Action;
use crate::rules::settle::desired_fingerprint;
use crate::rules::unmake::makes_way;
use crate::state::State;
use crate::state::displacement::may_make_way;
use std::collections::BTreeSet;

/// The resource for whose instance this one has to go first, if there is one.
pub(crate) fn yields_to(state: &State, id: InstanceId) -> Option<ResourceId> {
    let row = &state.instance(id).row;
    let owner = state.resource(row.resource);
    let making_way = &state.stack(owner.row.stack).making_way;
    let deleting = |action| action == Action::Delete;
    let is_there = row.is_present() || row.flight().is_some_and(|it| deleting(it.action));
    if making_way.is_empty() || !is_there || !is_made_anew(state, id) {
        return None;
    }
    let of = |required: InstanceId| state.instance(required).row.resource;
    let required = row.requires.iter().copied();
    let mut required = required.filter(|required| making_way.contains(required));
    // A first deletion can still be declined.
    let is_first = row.flight().is_some_and(|flight| flight.first_delete);
    let is_broken = row.condemned || (row.delete_begun && !is_first);
    let goes_anyway = !row.is_current() || owner.definition().is_none() || is_broken;
    let first = match goes_anyway {
        true => required.next(),
        false => required.find(|required| refers_to(state, id, of(*required))),
    }?;
    let may_go = goes_anyway || !(is_kept(state, row.resource) || is_right(state, id));
    (may_go && !is_left(state, id)).then(|| of(first))
}

/// Its object stays where it is: it is forgotten, or never was the stack's own.
fn is_left(state: &State, id: InstanceId) -> bool {
    let row = &state.instance(id).row;
    let policy = state.resource(row.resource).policy();
    let is_retained = policy.is_some_and(|policy| policy.deletion == DeletionPolicy::Retain);
    (is_retained && !row.condemned) || row.traits.is_reference()
}

/// Whether the change that is coming means another object: any change does, or its provider has said so of this one.
fn is_made_anew(state: &State, id: InstanceId) -> bool {
    let row = &state.instance(id).row;
    let resource = state.resource(row.resource);
    let type_name = |digest| &state.catalogue.definition(digest).type_name;
    // Its type may have learnt to change it since it was made.
    let same_type = |digest: &_| type_name(*digest) == type_name(row.definition);
    match resource.definition().filter(same_type) {
        _ if row.replaced_along => true,
        Some(_) if row.is_current() => resource.traits().made_anew,
        _ => row.traits.made_anew,
    }
}

/// By a value, and not only by order: what depends on another without a value stays when that is replaced.
fn refers_to(state: &State, id: InstanceId, required: ResourceId) -> bool {
    let row = &state.instance(id).row;
    let name: &Text = &state.resource(required).row.name;
    let definitions = [
        Some(row.definition),
        state.resource(row.resource).definition(),
    ];
    let mut references = definitions
        .into_iter()
        .flatten()
        .flat_map(|digest| state.catalogue.definition(digest).references.iter());
    references.any(|reference| reference.resource == *name)
}

/// It must not be replaced, or somebody has to be asked first.
fn is_kept(state: &State, id: ResourceId) -> bool {
    let hooks = state.resource(id).row.hooks.as_deref();
    is_irreplaceable(state, id)
        || hooks.is_some_and(|it| it.at.is_some() || it.due.has(Hook::PreUpdate))
}

fn is_irreplaceable(state: &State, id: ResourceId) -> bool {
    let resource = state.resource(id);
    let policy = resource.policy();
    state.stack(resource.row.stack).row.options.protect
        || policy.is_some_and(|policy| policy.protect || policy.restricted.replace)
}

/// The resource of the first of these instances that must not be replaced.
pub(crate) fn first_irreplaceable<'s>(state: &'s State, ids: &[InstanceId]) -> Option<&'s Text> {
    let instances = ids.iter().filter_map(|id| state.instances.get(id));
    let mut owners = instances.map(|instance| instance.row.resource);
    let first = owners.find(|owner| is_irreplaceable(state, *owner))?;
    Some(&state.resource(first).row.name)
}

/// It is as declared, as far as it knows what it refers to: there is nothing to replace.
fn is_right(state: &State, id: InstanceId) -> bool {
    let row = &state.instance(id).row;
    state.resource(row.resource).unsettled == 0
        && row.fingerprint.is_some()
        && row.fingerprint == desired_fingerprint(state, row.resource)
}

/// The replaced instances that these may have had to go before, as far as they can still be taken back.
fn replaced_below(state: &State, above: BTreeSet<InstanceId>) -> BTreeSet<InstanceId> {
    let (mut open, mut seen) = (Vec::from_iter(above.iter().copied()), above);
    let mut replaced = BTreeSet::new();
    while let Some(id) = open.pop() {
        let below = state.instance(id).row.requires.iter();
        for below in below.filter(|below| seen.insert(**below)) {
            let row = &state.instance(*below).row;
            if row.replaced_along {
                open.push(*below);
            }
            let owner = state.resource(row.resource);
            let is_absent = |successor| state.instance(successor).row.is_absent();
            let is_replaced = owner.definition().is_some() && owner.current.is_none_or(is_absent);
            let is_newest = owner.deposed().next_back() == Some(*below);
            if row.goes_first() && row.may_come_back() && is_replaced && is_newest {
                replaced.insert(*below);
            }
        }
    }
    replaced
}

impl ApplyContext<'_> {
    /// If an instance makes way, these go before it, as far as they stand on it or on each other.
    pub(crate) fn take_along(&mut self, id: InstanceId, along: &[InstanceId]) {
        if !along.is_empty() && self.state.instance(id).row.may_make_way() {
            let along: BTreeSet<&InstanceId> = along.iter().collect();
            self.mark_above(id, true, |state, above| {
                along.contains(&above) && state.instance(above).row.is_current()
            });
        }
    }

    /// An instance stays after all, and so does what was to go with it. Gives the other instances that those may have had to go before.
    pub(crate) fn take_nothing_along(&mut self, id: InstanceId) -> BTreeSet<InstanceId> {
        self.mark_along(id, false);
        let spared = self.mark_above(id, false, |state, above| {
            state.instance(above).row.replaced_along
        });
        replaced_below(self.state, spared)
    }

    /// Marks what stands on an instance and `fits`, and so on upwards. Gives those.
    fn mark_above(
        &mut self,
        id: InstanceId,
        goes: bool,
        fits: impl Fn(&State, InstanceId) -> bool,
    ) -> BTreeSet<InstanceId> {
        let (mut open, mut found) = (vec![id], BTreeSet::new());
        while let Some(below) = open.pop() {
            let above = self.state.requirers_of(below);
            open.extend(above.filter(|above| fits(self.state, *above) && found.insert(*above)));
        }
        found.iter().for_each(|id| self.mark_along(*id, goes));
        found
    }

    /// Keeps whether an instance goes before what it refers to, and whether others may have to go before it.
    pub(crate) fn judge_way(&mut self, id: InstanceId) {
        let yields = yields_to(self.state, id).is_some();
        let instance = self.state.instance_mut(id);
        if instance.yields != yields {
            instance.yields = yields;
            let (owner, requires) = (instance.row.resource, instance.row.requires.clone());
            self.enqueue(owner);
            for required in requires {
                if may_make_way(self.state, required) {
                    let below = self.state.instance(required).row.resource;
                    self.enqueue(below);
                }
            }
        }
        // Nobody has to go before what is not deleted.
        let makes_way = makes_way(self.state, id) && !is_left(self.state, id);
        let stack = self.stack_of(id);
        let list = &mut self.state.stack_mut(stack).making_way;
        let has_changed = match makes_way {
            true => list.insert(id),
            false => list.remove(&id),
        };
        if has_changed {
            self.wake_yielding(id);
        }
    }

    /// Whether a resource that was settled until now may have to go before something that it stands on.
    pub(crate) fn may_yield(&self, id: ResourceId) -> bool {
        let resource = self.state.resource(id);
        let making_way = &self.state.stack(resource.row.stack).making_way;
        let current = resource.current.filter(|_| !making_way.is_empty());
        current.is_some_and(|current| {
            let mut requires = self.state.instance(current).row.requires.iter();
            requires.any(|required| making_way.contains(required))
        })
    }

    /// Those that may have to go before this instance, or no longer.
    pub(crate) fn wake_yielding(&mut self, id: InstanceId) {
        let requirers = self.state.requirers_of(id);
        let made_anew = requirers.filter(|requirer| is_made_anew(self.state, *requirer));
        let owners: Vec<ResourceId> = made_anew
            .map(|requirer| self.state.instance(requirer).row.resource)
            .collect();
        owners.into_iter().for_each(|owner| self.enqueue(owner));
    }

    /// The stack is protected from now on, or no longer.
    pub(crate) fn protection_changes(&mut self, id: StackId) {
        let making_way = self.state.stack(id).making_way.clone();
        for instance in making_way {
            self.wake_yielding(instance);
        }
    }

    fn stack_of(&self, id: InstanceId) -> StackId {
        let owner = self.state.instance(id).row.resource;
        self.state.resource(owner).row.stack
    }
}
