//! Derives the order of a plan's actions from the dependencies that the stack had before the plan.
//!
//! The state machine already creates and updates objects in the order of the new dependencies. This
//! module groups the actions of each `resource` block into *steps*, and orders the steps to enforce
//! three more rules. The first two cover both direct and indirect dependencies:
//!
//! - An object is deleted before any action on its former dependencies. A removed object that is
//!   still in use is exempt if those dependencies are only created or updated.
//! - With `create_first`, an object is instead deleted after the creates and updates of its former
//!   dependencies, and after all actions on its former dependents and its successor's dependents.
//! - Without `create_first`, an object is deleted before any other object of its type is created.
//!   Providers do not say which arguments identify an object, so the two may share a name. The
//!   create would then fail, or the deletion would remove the new object. If the values narrow
//!   down which objects may have its name, a create waits only for those. Waiting for an unrelated
//!   deletion that fails would leave a replaced resource without an object.
//!
//! If no rule applies to a deletion, the deletion gets no step and runs at the default time. A
//! replaced object is then deleted once the dependencies of its replacement are ready, and a
//! removed object once its dependents are updated.

use std::collections::{BTreeMap, BTreeSet};

use anneal_statemachine::{
    command::{PlannedStep, StepActions},
    id::{InstanceId, Text},
};

/// The most dependencies between steps that giving single deletions their own steps may produce. The
/// number grows quadratically if shifted blocks depend on each other, and the stack's row stores it.
const MAX_SPLIT_DEPENDENCIES: usize = 50_000;

/// The planned actions on all instances of a single block of a Terraform configuration.
#[derive(Clone, Debug, Default)]
pub(super) struct Block {
    /// The indices of the blocks on which this block depended before the plan.
    pub(super) dependencies: BTreeSet<usize>,
    /// The indices of the `create_first` blocks on which this block depends after the plan.
    pub(super) successors_used: BTreeSet<usize>,
    /// The type of the objects that the plan creates or deletes.
    pub(super) type_name: Text,
    /// The resources that are created, updated or replaced, except for those in `recreated`.
    pub(super) applied: Vec<Text>,
    /// The resources whose new objects can have the name of only the listed instances' objects.
    pub(super) recreated: Vec<(Text, Vec<InstanceId>)>,
    /// The number of resources in `applied` and `recreated` that get a new object.
    pub(super) creates: usize,
    /// The instances that are deleted before their replacements are created.
    pub(super) replaced: Vec<InstanceId>,
    /// The instances that are deleted without a replacement.
    pub(super) removed: Vec<InstanceId>,
    /// Instances that are deleted after their replacement is created (`create_first`).
    pub(super) replaced_last: Vec<InstanceId>,
    /// Instances with `create_first` that are deleted without a replacement.
    pub(super) removed_last: Vec<InstanceId>,
    /// Whether at least one existing resource of the block is still in the new configuration.
    pub(super) is_kept: bool,
    /// Whether an instance in `removed` has a dependent that may need an update to stop using it.
    pub(super) is_in_use: bool,
    /// Whether the block is in [`super::BlockGraph::unlinked`], so that its deletions need a step.
    pub(super) is_unlinked: bool,
}

impl Block {
    pub(super) fn has_apply(&self) -> bool {
        !self.applied.is_empty() || !self.recreated.is_empty()
    }

    /// Returns whether a new object of the block may have the name of any deleted object.
    fn may_take_any_name(&self) -> bool {
        self.creates > self.recreated.len()
    }

    fn may_take_name(&self) -> bool {
        self.may_take_any_name() || self.recreated.iter().any(|(_, held)| !held.is_empty())
    }

    fn deletes_last(&self) -> bool {
        !self.replaced_last.is_empty() || !self.removed_last.is_empty()
    }

    /// Returns whether an object that the block deletes may have the name of another new object.
    /// `creates` holds the number of new objects of each type. A replacement does not collide with
    /// its own create, which always waits for the deletion.
    fn may_collide(&self, creates: &BTreeMap<Text, usize>) -> bool {
        let creates = creates[&self.type_name];
        (!self.removed.is_empty() && creates > 0) || (!self.replaced.is_empty() && creates > 1)
    }
}

/// The kind of a step. Until [`split`], a block has at most one step of each kind. The plan lists
/// steps in the order of these variants.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Phase {
    DeleteFirst,
    Apply,
    /// Like `Apply`, but waits only for certain deletions of the same type.
    Recreate,
    Remove,
    DeleteLast,
}

/// Identifies a step by its phase and the index of its block. The blocks are sorted so that
/// dependents come before their dependencies.
type StepKey = (Phase, usize);

/// Identifies one of the parts into which [`split`] divides a step.
type PartKey = (StepKey, usize);

/// Maps each step to its actions, and to the steps that must finish first.
type Steps<Key> = BTreeMap<Key, (StepActions, BTreeSet<Key>)>;

/// Summarizes the planned changes to everything that a block depends on, directly or indirectly.
/// Those changes may have to wait until the block's old objects are deleted.
#[derive(Clone, Default)]
struct Upstream {
    /// Whether this block's old objects must be deleted in an explicit `DeleteFirst` step. Without
    /// that step, the state machine could delete a dependency while those objects still exist.
    awaits_deletions: bool,
    has_apply: bool,
    /// Whether an object is deleted ahead of a create, without waiting for its dependents' updates.
    has_early_deletion: bool,
    has_deletion: bool,
    has_late_deletion: bool,
    /// The first `Apply` and `Recreate` steps along each chain of dependencies from this block.
    applies: BTreeSet<StepKey>,
}

/// The steps of the blocks that depend on this block, directly or indirectly. Deletions run in
/// reverse dependency order, so this block may have to wait for these steps.
///
/// Redundant entries are omitted: if step A runs after step B, waiting for A implies waiting for B.
#[derive(Clone, Default)]
struct Downstream {
    first_deletions: BTreeSet<StepKey>,
    /// The dependents' steps of every phase. Only a `DeleteLast` step needs this set, so the set is
    /// not filled unless this block or a transitive dependency has such a step.
    all: BTreeSet<StepKey>,
    /// Whether [`Block::is_in_use`] is set for this block or for a transitive dependent.
    is_in_use: bool,
}

/// Converts the blocks' actions to steps, each with a list of the steps that must finish first.
/// Steps that take part in no ordering constraint are omitted.
pub(super) fn steps(blocks: Vec<Block>) -> Vec<PlannedStep> {
    let blocks = dependents_first(blocks);
    let mut creates = BTreeMap::new();
    for block in &blocks {
        *creates.entry(block.type_name.clone()).or_default() += block.creates;
    }
    let takers = blocks.iter().filter(|block| block.may_take_name());
    let contested: BTreeSet<&Text> = takers.map(|block| &block.type_name).collect();
    let collides =
        |block: &Block| contested.contains(&block.type_name) && block.may_collide(&creates);
    let collides = Vec::from_iter(blocks.iter().map(collides));
    let upstream = summarize_upstream(&blocks, &collides);
    // The `DeleteFirst` steps for which the creates of each type wait.
    let mut colliding = BTreeMap::<Text, BTreeSet<StepKey>>::new();
    for (rank, block) in blocks.iter().enumerate().filter(|(at, _)| collides[*at]) {
        let steps = colliding.entry(block.type_name.clone()).or_default();
        steps.insert((Phase::DeleteFirst, rank));
    }
    let mut downstream = vec![Downstream::default(); blocks.len()];
    let mut steps = BTreeMap::new();
    let recreated = blocks.iter().flat_map(|block| &block.recreated);
    let holders: BTreeMap<_, _> = recreated.cloned().collect();
    let used = Vec::from_iter(blocks.iter().map(|block| block.successors_used.clone()));
    for (rank, mut block) in blocks.into_iter().enumerate() {
        let dependencies = std::mem::take(&mut block.dependencies);
        let mut waits = std::mem::take(&mut downstream[rank]);
        waits.is_in_use |= block.is_in_use;
        let deletions = colliding
            .get(&block.type_name)
            .filter(|_| block.may_take_any_name());
        for (phase, actions, mut after) in
            block_steps(block, collides[rank], &upstream[rank], &waits)
        {
            // `waits` holds the prerequisites to pass on to the next blocks. Add this step, and
            // drop this step's own prerequisites, which are now implied.
            match phase {
                Phase::DeleteFirst => waits.first_deletions = [(phase, rank)].into(),
                Phase::DeleteLast => waits.all.retain(|(_, other)| *other == rank),
                Phase::Apply => after.extend(deletions.into_iter().flatten()),
                Phase::Recreate | Phase::Remove => {}
            }
            waits.all.insert((phase, rank));
            steps.insert((phase, rank), (actions, after));
        }
        for dependency in dependencies {
            let next = &mut downstream[dependency];
            next.first_deletions.extend(&waits.first_deletions);
            next.is_in_use |= waits.is_in_use;
            if upstream[rank].has_late_deletion {
                next.all.extend(&waits.all);
            }
        }
    }
    await_new_dependents(&mut steps, &used);
    let awaited = holders.values().flatten().copied().collect();
    let mut parts = split(&steps, &holders, &awaited);
    let waits = steps.iter().flat_map(|(key, (_, after))| {
        let parts = &parts;
        (after.iter()).map(move |earlier| parts[key].len() * parts[earlier].len())
    });
    let own_waits = parts.values().flatten().map(|(_, after)| after.len());
    if waits.chain(own_waits).sum::<usize>() > MAX_SPLIT_DEPENDENCIES {
        parts = split(&steps, &holders, &BTreeSet::new());
    }
    number(link(&steps, &parts))
}

/// Keeps old objects until the users of their successors are applied, because such a user may copy
/// data from an old object. `used` holds each block's [`Block::successors_used`].
fn await_new_dependents(steps: &mut Steps<StepKey>, used: &[BTreeSet<usize>]) {
    let keys = steps.keys().copied();
    let applies = keys.filter(|(phase, _)| matches!(phase, Phase::Apply | Phase::Recreate));
    for (phase, rank) in Vec::from_iter(applies) {
        for successor in &used[rank] {
            if let Some((_, after)) = steps.get_mut(&(Phase::DeleteLast, *successor)) {
                after.insert((phase, rank));
            }
        }
    }
}

/// The parts of each step, each with the deletions that free its names.
type Parts = BTreeMap<StepKey, Vec<(StepActions, BTreeSet<PartKey>)>>;

/// Gives each early deletion in `separate` its own part, and groups the resources of an `Apply` step
/// by the parts that delete their `holders`.
fn split(
    steps: &Steps<StepKey>,
    holders: &BTreeMap<Text, Vec<InstanceId>>,
    separate: &BTreeSet<InstanceId>,
) -> Parts {
    let (mut all, mut deleted_by) = (Parts::new(), BTreeMap::new());
    // The keys sort all `DeleteFirst` steps ahead of the steps that wait for them.
    for (key, (actions, _)) in steps {
        let parts = all.entry(*key).or_default();
        match actions {
            StepActions::DeleteFirst(ids) => {
                let mut groups = BTreeMap::<_, Vec<_>>::new();
                for id in ids {
                    groups.entry(separate.get(id)).or_default().push(*id);
                }
                for ids in groups.into_values() {
                    deleted_by.extend(ids.iter().map(|id| (*id, (*key, parts.len()))));
                    parts.push((StepActions::DeleteFirst(ids), BTreeSet::new()));
                }
            }
            StepActions::Apply(names) => {
                let mut groups = BTreeMap::<BTreeSet<PartKey>, Vec<_>>::new();
                for name in names {
                    let ids = holders.get(name).into_iter().flatten();
                    let after = ids.filter_map(|id| deleted_by.get(id).copied()).collect();
                    groups.entry(after).or_default().push(name.clone());
                }
                for (after, names) in groups {
                    parts.push((StepActions::Apply(names), after));
                }
            }
            StepActions::DeleteLast(_) => parts.push((actions.clone(), BTreeSet::new())),
        }
    }
    all
}

/// Makes each part of a step wait for all parts of that step's prerequisites.
fn link(steps: &Steps<StepKey>, parts: &Parts) -> Steps<PartKey> {
    let keys = |step: StepKey| (0..parts[&step].len()).map(move |at| (step, at));
    let mut linked = Steps::new();
    for (step, (_, after)) in steps {
        let inherited: BTreeSet<PartKey> = after.iter().copied().flat_map(keys).collect();
        for (key, (actions, own)) in keys(*step).zip(&parts[step]) {
            linked.insert(key, (actions.clone(), &inherited | own));
        }
    }
    linked
}

/// Splits a block's actions into steps. Returns `(phase, actions, prerequisites)` for each nonempty
/// step.
fn block_steps(
    mut block: Block,
    may_collide: bool,
    upstream: &Upstream,
    downstream: &Downstream,
) -> Vec<(Phase, StepActions, BTreeSet<StepKey>)> {
    let awaited = &downstream.first_deletions;
    let mut first = Vec::new();
    let is_forced = may_collide || upstream.awaits_deletions || upstream.has_early_deletion;
    if is_forced || upstream.has_apply || !awaited.is_empty() {
        first.append(&mut block.replaced);
    }
    // Many APIs refuse to delete an object that is in use. Such a deletion therefore waits for the
    // updates of the dependents, which in turn may wait for the update of a dependency.
    if is_forced || (upstream.has_apply && !downstream.is_in_use) {
        first.append(&mut block.removed);
    }
    // A dependency is deleted ahead of a create, and its dependents must be deleted first. This
    // overrides `create_first`, which would otherwise postpone these deletions to the end.
    if upstream.has_early_deletion {
        first.append(&mut block.removed_last);
    }
    let last = [block.replaced_last, block.removed_last].concat();
    let mut steps = Vec::new();
    if !first.is_empty() {
        let actions = StepActions::DeleteFirst(first);
        steps.push((Phase::DeleteFirst, actions, awaited.clone()));
    }
    if !block.applied.is_empty() {
        let actions = StepActions::Apply(block.applied);
        steps.push((Phase::Apply, actions, awaited.clone()));
    }
    if !block.recreated.is_empty() {
        let names = block.recreated.into_iter().map(|(name, _)| name);
        let actions = StepActions::Apply(names.collect());
        steps.push((Phase::Recreate, actions, awaited.clone()));
    }
    if !block.removed.is_empty() {
        let actions = StepActions::DeleteLast(block.removed);
        steps.push((Phase::Remove, actions, awaited.clone()));
    }
    if !last.is_empty() {
        let after = &downstream.all | &upstream.applies;
        steps.push((Phase::DeleteLast, StepActions::DeleteLast(last), after));
    }
    steps
}

fn summarize_upstream(blocks: &[Block], collides: &[bool]) -> Vec<Upstream> {
    let any_deletes_last = blocks.iter().any(Block::deletes_last);
    let mut all = vec![Upstream::default(); blocks.len()];
    for (rank, block) in blocks.iter().enumerate().rev() {
        let mut own = Upstream {
            awaits_deletions: block.is_unlinked,
            ..Upstream::default()
        };
        for dependency in &block.dependencies {
            let (direct, beyond) = (&blocks[*dependency], &all[*dependency]);
            // The last condition covers a chain A -> B -> C of old dependencies, where A is this
            // block, B is kept and C is deleted. A's objects must be deleted before C. But C only
            // waits for B, which can settle while A's objects still exist, so an explicit step is
            // needed.
            own.awaits_deletions |=
                beyond.awaits_deletions || (direct.is_kept && beyond.has_deletion);
            own.has_apply |= beyond.has_apply || direct.has_apply();
            own.has_early_deletion |=
                beyond.has_early_deletion || !direct.replaced.is_empty() || collides[*dependency];
            own.has_late_deletion |= beyond.has_late_deletion || direct.deletes_last();
            own.has_deletion |=
                beyond.has_deletion || !direct.removed.is_empty() || direct.deletes_last();
            if !direct.has_apply() {
                own.applies.extend(&beyond.applies);
            } else if any_deletes_last {
                let steps = [
                    (Phase::Apply, direct.applied.len()),
                    (Phase::Recreate, direct.recreated.len()),
                ];
                let steps = steps.into_iter().filter(|(_, count)| *count > 0);
                (own.applies).extend(steps.map(|(phase, _)| (phase, *dependency)));
            }
        }
        all[rank] = own;
    }
    all
}

/// Sorts the blocks so that dependents precede their dependencies, and drops the dependencies that
/// close a cycle. Moves and unfinished applies can cause such cycles.
fn dependents_first(mut blocks: Vec<Block>) -> Vec<Block> {
    let mut sorted = Vec::with_capacity(blocks.len());
    let mut is_visited = vec![false; blocks.len()];
    let mut open = Vec::from_iter((0..blocks.len()).map(|at| (at, false)));
    while let Some((at, is_expanded)) = open.pop() {
        if is_expanded {
            sorted.push(at);
        } else if !std::mem::replace(&mut is_visited[at], true) {
            open.push((at, true));
            open.extend(blocks[at].dependencies.iter().map(|next| (*next, false)));
        }
    }
    sorted.reverse();
    let mut ranks = vec![0; blocks.len()];
    for (rank, at) in sorted.iter().enumerate() {
        ranks[*at] = rank;
    }
    let ranked = sorted.into_iter().map(|at| {
        let mut block = std::mem::take(&mut blocks[at]);
        let dependencies = block.dependencies.iter().map(|next| ranks[*next]);
        block.dependencies = dependencies.filter(|rank| *rank > ranks[at]).collect();
        block.successors_used = block
            .successors_used
            .iter()
            .map(|used| ranks[*used])
            .collect();
        block
    });
    ranked.collect()
}

/// Converts the steps to a list in which they refer to each other by index. Drops any step that
/// neither waits for another step nor is waited for.
fn number(steps: Steps<PartKey>) -> Vec<PlannedStep> {
    let awaited = steps.values().flat_map(|(_, after)| after);
    let awaited: BTreeSet<PartKey> = awaited.copied().collect();
    let mut steps = Vec::from_iter(steps);
    steps.retain(|(key, (_, after))| !after.is_empty() || awaited.contains(key));
    // Sort by phase, then put dependents before their dependencies. `min` gives `DeleteLast` the
    // same sort key as `Remove`, because the state machine expects both kinds of steps in one
    // sequence.
    steps.sort_by_key(|(((phase, rank), _), _)| ((*phase).min(Phase::Remove), *rank));
    let positions: BTreeMap<PartKey, u32> = steps.iter().map(|(key, _)| *key).zip(0..).collect();
    let steps = steps.into_iter().map(|(_, (actions, after))| PlannedStep {
        actions,
        after: after.iter().map(|key| positions[key]).collect(),
    });
    steps.collect()
}
