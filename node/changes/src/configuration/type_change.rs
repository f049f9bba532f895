//! Finds the removed objects that may be in the way of a new object of another type.
//!
//! Two types can manage the same object, as `kubernetes_config_map` and `kubernetes_config_map_v1`
//! do. Normally, a removed object is deleted after its dependents have settled, and those may wait
//! for the new object. The create would then be refused at every apply, or the deletion would remove
//! the object that the create has overwritten. OpenTofu never makes such a deletion wait.
//!
//! No provider says which types share their objects. This module therefore marks the deletions that
//! could collide, and [`super::order`] puts them ahead of the creates.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use anneal_statemachine::{
    StateMachine,
    command::Definition,
    id::{InstanceId, StackId, Text},
    view::Phase,
};
use anneal_store::replica::Replica;

use super::{ConfigurationPlan, InstanceAction, order::Block, records::Records};

/// The change whose deletions are examined.
pub(super) struct Change<'a> {
    pub(super) replica: &'a Replica,
    pub(super) stack: StackId,
    pub(super) records: &'a Records<'a>,
    pub(super) plan: &'a ConfigurationPlan,
    /// The definitions that the change adds or modifies, by resource name.
    pub(super) set: &'a HashMap<&'a str, &'a Definition>,
    /// Returns whether a resource is declared after the change.
    pub(super) is_declared: &'a dyn Fn(&str) -> bool,
}

/// Sets [`Block::frees_names`] and [`Block::takes_names`].
pub(super) fn mark(change: &Change<'_>, blocks: &mut [Block]) {
    if blocks.iter().all(|block| removed(block).next().is_none()) {
        return;
    }
    let failed = failed_blocks(change, blocks);
    if failed.is_empty() && !blocks.iter().any(is_new) {
        return;
    }
    let waits = Waits::of(change, blocks);
    let delayed_by = |is_selected: &dyn Fn(usize) -> bool| waits.delayed_by(blocks, is_selected);
    let by_new = delayed_by(&|at| is_new(&blocks[at]));
    let by_failure = delayed_by(&|at| failed.contains(&at));
    let by_failed_create = delayed_by(&|at| failed.contains(&at) && blocks[at].creates > 0);
    let provider = |at: usize| change.plan.blocks.providers.get(&at);
    let mut by_provider = BTreeMap::new();
    for new in (0..blocks.len()).filter(|at| is_new(&blocks[*at])) {
        by_provider.entry(provider(new)).or_insert_with(|| {
            delayed_by(&|at| is_new(&blocks[at]) && provider(at) == provider(new))
        });
    }
    let indirectly_used = indirectly_used(blocks);
    let mut freeing_providers = BTreeSet::new();
    for (at, block) in blocks.iter_mut().enumerate() {
        let by_own_provider = by_provider.get(&provider(at));
        let may_collide = if block.is_kept {
            false
        } else if block.is_in_use || indirectly_used.contains(&at) {
            // Many APIs refuse to delete an object that is in use. The state machine then restores
            // the usual order, unless this deletion has forced those of its dependents.
            !indirectly_used.contains(&at)
                && by_own_provider.is_some_and(|delayed| delayed.contains(&at))
        } else {
            by_own_provider.is_some() || by_new.contains(&at)
        };
        // The usual order has failed before, perhaps because of the removed object.
        let is_unused = !block.is_in_use && !indirectly_used.contains(&at);
        let is_stuck = by_failed_create.contains(&at) || (is_unused && by_failure.contains(&at));
        if is_stuck && is_unused && !block.is_kept {
            // `create_before_destroy` only orders a deletion after the dependents that change.
            block.removed.append(&mut block.removed_last);
        }
        block.frees_names = !block.removed.is_empty() && (may_collide || is_stuck);
        if block.frees_names {
            freeing_providers.insert(provider(at));
        }
    }
    if freeing_providers.is_empty() {
        return;
    }
    for (at, block) in blocks.iter_mut().enumerate() {
        let is_awaited = waits.awaited.contains_key(&at);
        block.takes_names = (is_awaited && (is_new(block) || failed.contains(&at)))
            || (is_new(block) && freeing_providers.contains(&provider(at)));
    }
}

fn removed(block: &Block) -> impl Iterator<Item = InstanceId> {
    block.removed.iter().chain(&block.removed_last).copied()
}

/// Returns whether the plan creates the first objects of the block.
fn is_new(block: &Block) -> bool {
    block.creates > 0 && !block.is_kept
}

/// Returns the blocks in which the plan acts on a resource that has failed in an earlier apply.
fn failed_blocks(change: &Change<'_>, blocks: &[Block]) -> BTreeSet<usize> {
    let has_failed = |name: &Text| {
        let phase = change.replica.read(|state| {
            let resource = state.resource_named(change.stack, name)?;
            state.resource(resource)?.phase
        });
        phase == Some(Phase::Failed)
    };
    let all = 0..blocks.len();
    all.filter(|at| blocks[*at].applied.iter().any(has_failed))
        .collect()
}

/// Returns the blocks on which a removed object that is in use depends, directly or indirectly.
fn indirectly_used(blocks: &[Block]) -> BTreeSet<usize> {
    let mut open = Vec::from_iter(blocks.iter().filter(|block| block.is_in_use));
    let mut found = BTreeSet::new();
    while let Some(block) = open.pop() {
        for dependency in &block.dependencies {
            if found.insert(*dependency) {
                open.push(&blocks[*dependency]);
            }
        }
    }
    found
}

/// An event that a deletion can wait for.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
enum Event {
    Deleted(InstanceId),
    Settled(Text),
}

/// The events that the plan's removals wait for in the usual order, directly or indirectly.
#[derive(Default)]
struct Waits {
    /// For each event, the events that wait directly for it.
    followers: BTreeMap<Event, Vec<Event>>,
    /// The keys of `followers` that are the plan's creates and updates, by block.
    awaited: BTreeMap<usize, Vec<Event>>,
}

impl Waits {
    fn of(change: &Change<'_>, blocks: &[Block]) -> Self {
        let planned = change.plan.instances.iter();
        let kept = planned.filter(|planned| planned.action != InstanceAction::Delete);
        let new_names = kept.filter_map(|planned| Some((planned.instance?, &*planned.name)));
        let new_names: HashMap<u64, &str> = new_names.collect();
        let mut open = Vec::from_iter(blocks.iter().flat_map(removed).map(Event::Deleted));
        let mut visited = BTreeSet::from_iter(open.iter().cloned());
        let mut waits = Self::default();
        while let Some(event) = open.pop() {
            let earlier = change.replica.read(|state| match &event {
                Event::Deleted(id) => change.before_deletion(state, *id, &new_names),
                Event::Settled(name) => change.before_settling(state, name),
            });
            for earlier in earlier {
                if visited.insert(earlier.clone()) {
                    open.push(earlier.clone());
                }
                let followers = waits.followers.entry(earlier).or_default();
                followers.push(event.clone());
            }
        }
        for (at, block) in blocks.iter().enumerate() {
            let applied = block.applied.iter().cloned().map(Event::Settled);
            for event in applied.filter(|event| visited.contains(event)) {
                waits.awaited.entry(at).or_default().push(event);
            }
        }
        waits
    }

    /// Returns the blocks with a removal that waits for a create or an update in a selected block.
    fn delayed_by(&self, blocks: &[Block], is_selected: &dyn Fn(usize) -> bool) -> BTreeSet<usize> {
        let selected = self.awaited.iter().filter(|(at, _)| is_selected(**at));
        let mut open = Vec::from_iter(selected.flat_map(|(_, events)| events));
        let mut delayed = BTreeSet::new();
        while let Some(event) = open.pop() {
            let followers = self.followers.get(event).into_iter().flatten();
            open.extend(followers.filter(|follower| delayed.insert(*follower)));
        }
        let is_delayed = |id| delayed.contains(&Event::Deleted(id));
        let all = 0..blocks.len();
        all.filter(|at| removed(&blocks[*at]).any(is_delayed))
            .collect()
    }
}

impl Change<'_> {
    /// A deletion waits until each dependent has settled or is deleted. `new_names` has the resource
    /// names after the change, which differ from the stored names for moved instances.
    fn before_deletion(
        &self,
        state: &StateMachine,
        id: InstanceId,
        new_names: &HashMap<u64, &str>,
    ) -> Vec<Event> {
        let dependents = (state.dependent_instances(id)).chain(self.records.dependents(id));
        let events = dependents.filter_map(|dependent| {
            let stored = || {
                Some(
                    &**state
                        .resource(state.instance(dependent)?.row.resource)?
                        .name,
                )
            };
            let name = self.records.name(dependent).or_else(stored)?;
            let name = new_names.get(&dependent.0).copied().unwrap_or(name);
            Some(if (self.is_declared)(name) {
                Event::Settled(name.into())
            } else {
                Event::Deleted(dependent)
            })
        });
        events.collect()
    }

    /// A resource settles after the dependencies of its new definition.
    fn before_settling(&self, state: &StateMachine, name: &str) -> Vec<Event> {
        if let Some(definition) = self.set.get(name) {
            let referenced = definition.references.iter().map(|it| &it.resource);
            let names = referenced.chain(&definition.depends_on);
            return names.cloned().map(Event::Settled).collect();
        }
        let resource = state.resource_named(self.stack, name);
        let required = resource.into_iter().flat_map(|id| state.requires(id));
        let required = required.filter_map(|id| state.resource(*id));
        required
            .map(|resource| Event::Settled(resource.name.clone()))
            .collect()
    }
}
