//! Derives the order of a plan's actions from the dependencies that the stack had before the plan.
//!
//! The state machine already creates and updates objects in the order of the new dependencies. This
//! module groups the actions of each `resource` block into *steps*, and orders the steps to enforce
//! five more rules. The first two cover both direct and indirect dependencies:
//!
//! - An object is deleted before any action on its former dependencies. A removed object that is
//!   still in use is exempt if those dependencies are only created or updated.
//! - With `create_first`, an object is instead deleted after the creates and updates of its former
//!   dependencies, and after all actions on its former dependents and its successor's dependents.
//! - Without `create_first`, an object is deleted before any other object of its type is created.
//!   Providers do not say which arguments identify an object, so the two may share a name. The
//!   create would then fail, or the deletion would remove the new object. The create does not need
//!   the deletion to succeed, or an unrelated failure would leave a replaced resource without an
//!   object.
//! - The same holds for the objects of different types that [`super::type_change`] selects.
//! - A removed object that no other object uses is deleted before a data source that depends on its
//!   block is read, so that the data source does not list the object.
//!
//! If no rule applies to a deletion, the deletion gets no step and runs at the default time. A
//! replaced object is then deleted once the dependencies of its replacement are ready, and a
//! removed object once its dependents are updated.

use std::collections::{BTreeMap, BTreeSet};

use anneal_statemachine::{
    command::{PlannedStep, StepActions},
    id::{InstanceId, Text},
};

/// The planned actions on all instances of a single block of a Terraform configuration.
#[derive(Clone, Debug, Default)]
pub(super) struct Block {
    /// The indices of the blocks on which this block depended before the plan.
    pub(super) dependencies: BTreeSet<usize>,
    /// The indices of the `create_first` blocks on which this block depends after the plan.
    pub(super) successors_used: BTreeSet<usize>,
    /// For a data source, its entry in [`super::BlockGraph::removals_read`].
    pub(super) removals_read: BTreeSet<usize>,
    /// The type of the objects that the plan creates or deletes.
    pub(super) type_name: Text,
    /// The resources that are created, updated or replaced.
    pub(super) applied: Vec<Text>,
    /// The number of resources in `applied` that get a new object.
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
    /// Whether that dependent is a managed object, as opposed to a data source or a helper.
    pub(super) is_used_by_object: bool,
    /// Whether the block is in [`super::BlockGraph::unlinked`], so that its deletions need a step.
    pub(super) is_unlinked: bool,
    /// Whether the objects in `removed` may be in the way of a block of another type.
    pub(super) frees_names: bool,
    /// Whether the block waits for the deletions of the blocks that have `frees_names`.
    pub(super) takes_names: bool,
}

impl Block {
    pub(super) fn has_apply(&self) -> bool {
        !self.applied.is_empty()
    }

    fn deletes_last(&self) -> bool {
        !self.replaced_last.is_empty() || !self.removed_last.is_empty()
    }

    /// Returns whether an object that the block deletes may have the name of another new object.
    /// `creates` holds the number of new objects of each type. A replacement does not collide with
    /// its own create, which always waits for the deletion.
    fn may_collide(&self, creates: &BTreeMap<Text, usize>) -> bool {
        let creates = creates[&self.type_name];
        self.frees_names
            || (!self.removed.is_empty() && creates > 0)
            || (!self.replaced.is_empty() && creates > 1)
    }
}

/// The kind of a step. A block has at most one step of each kind. The plan lists steps in the order
/// of these variants.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Phase {
    DeleteFirst,
    Apply,
    Remove,
    DeleteLast,
}

/// Identifies a step by its phase and the index of its block. The blocks are sorted so that
/// dependents come before their dependencies.
type StepKey = (Phase, usize);

struct Step {
    actions: StepActions,
    /// The steps that must finish first.
    after: BTreeSet<StepKey>,
    /// See [`PlannedStep::group`]. Each type with contested names has a group.
    group: u32,
}

type Steps = BTreeMap<StepKey, Step>;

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
    /// The first `Apply` steps along each chain of dependencies from this block.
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
    let collides = Vec::from_iter(blocks.iter().map(|block| block.may_collide(&creates)));
    let mut is_early = collides.clone();
    let mut awaited_removals = Vec::new();
    for (rank, block) in blocks.iter().enumerate() {
        let is_free =
            |at: &&usize| !(blocks[**at].removed.is_empty() || blocks[**at].is_used_by_object);
        for &removing in block.removals_read.iter().filter(is_free) {
            is_early[removing] = true;
            awaited_removals.push(((Phase::Apply, rank), (Phase::DeleteFirst, removing)));
        }
    }
    let upstream = summarize_upstream(&blocks, &is_early);
    let groups = groups(&blocks, &collides);
    let mut downstream = vec![Downstream::default(); blocks.len()];
    let mut steps = BTreeMap::new();
    let used = Vec::from_iter(blocks.iter().map(|block| block.successors_used.clone()));
    for (rank, mut block) in blocks.into_iter().enumerate() {
        let dependencies = std::mem::take(&mut block.dependencies);
        let mut waits = std::mem::take(&mut downstream[rank]);
        waits.is_in_use |= block.is_in_use;
        let of_type = groups.get(&block.type_name).copied().unwrap_or(0);
        let needs_names = block.creates > 0 || block.takes_names;
        for (phase, actions, after) in block_steps(block, is_early[rank], &upstream[rank], &waits) {
            // `waits` holds the prerequisites to pass on to the next blocks. Add this step, and
            // drop this step's own prerequisites, which are now implied.
            match phase {
                Phase::DeleteFirst => waits.first_deletions = [(phase, rank)].into(),
                Phase::DeleteLast => waits.all.retain(|(_, other)| *other == rank),
                Phase::Apply | Phase::Remove => {}
            }
            waits.all.insert((phase, rank));
            let group = match phase {
                Phase::DeleteFirst if collides[rank] => of_type,
                Phase::Apply if needs_names => of_type,
                _ => 0,
            };
            steps.insert(
                (phase, rank),
                Step {
                    actions,
                    after,
                    group,
                },
            );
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
    for (read, deletion) in awaited_removals {
        steps
            .entry(read)
            .and_modify(|step| step.after.extend([deletion]));
    }
    number(steps)
}

/// Assigns a group to each type with contested names. A step can be in only one group, so the types
/// whose objects may replace each other share the first group.
fn groups(blocks: &[Block], collides: &[bool]) -> BTreeMap<Text, u32> {
    let mut groups = BTreeMap::new();
    for block in blocks {
        if block.frees_names || block.takes_names {
            groups.insert(block.type_name.clone(), 1);
        }
    }
    for (block, collides) in blocks.iter().zip(collides) {
        if *collides {
            let next = groups.len() as u32 + 1;
            groups.entry(block.type_name.clone()).or_insert(next);
        }
    }
    groups
}

/// Keeps old objects until the users of their successors are applied, because such a user may copy
/// data from an old object. `used` holds each block's [`Block::successors_used`].
fn await_new_dependents(steps: &mut Steps, used: &[BTreeSet<usize>]) {
    let keys = steps.keys().copied();
    let applies = keys.filter(|(phase, _)| *phase == Phase::Apply);
    for (phase, rank) in Vec::from_iter(applies) {
        for successor in &used[rank] {
            if let Some(step) = steps.get_mut(&(Phase::DeleteLast, *successor)) {
                step.after.insert((phase, rank));
            }
        }
    }
}

/// Splits a block's actions into steps. Returns `(phase, actions, prerequisites)` for each nonempty
/// step.
fn block_steps(
    mut block: Block,
    is_early: bool,
    upstream: &Upstream,
    downstream: &Downstream,
) -> Vec<(Phase, StepActions, BTreeSet<StepKey>)> {
    let awaited = &downstream.first_deletions;
    let mut first = Vec::new();
    let is_forced = is_early || upstream.awaits_deletions || upstream.has_early_deletion;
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

fn summarize_upstream(blocks: &[Block], is_early: &[bool]) -> Vec<Upstream> {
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
                beyond.has_early_deletion || !direct.replaced.is_empty() || is_early[*dependency];
            own.has_late_deletion |= beyond.has_late_deletion || direct.deletes_last();
            own.has_deletion |=
                beyond.has_deletion || !direct.removed.is_empty() || direct.deletes_last();
            if !direct.has_apply() {
                own.applies.extend(&beyond.applies);
            } else if any_deletes_last {
                own.applies.insert((Phase::Apply, *dependency));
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
        for blocks in [&mut block.successors_used, &mut block.removals_read] {
            *blocks = blocks.iter().map(|at| ranks[*at]).collect();
        }
        block
    });
    ranked.collect()
}

/// Converts the steps to a list in which they refer to each other by index. Drops any step that
/// neither waits for another step nor is waited for.
fn number(steps: Steps) -> Vec<PlannedStep> {
    let awaited = steps.values().flat_map(|step| &step.after);
    let awaited: BTreeSet<StepKey> = awaited.copied().collect();
    let mut steps = Vec::from_iter(steps);
    steps.retain(|(key, step)| !step.after.is_empty() || step.group != 0 || awaited.contains(key));
    // Sort by phase, then put dependents before their dependencies. `min` gives `DeleteLast` the
    // same sort key as `Remove`, because the state machine expects both kinds of steps in one
    // sequence.
    steps.sort_by_key(|((phase, rank), _)| ((*phase).min(Phase::Remove), *rank));
    let positions: BTreeMap<StepKey, u32> = steps.iter().map(|(key, _)| *key).zip(0..).collect();
    let steps = steps.into_iter().map(|(_, step)| PlannedStep {
        actions: step.actions,
        after: step.after.iter().map(|key| positions[key]).collect(),
        group: step.group,
    });
    steps.collect()
}
