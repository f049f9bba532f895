//! Derives the order of a plan's actions from the dependencies that the stack had before the plan.
//!
//! The state machine already creates and updates objects in the order of the new dependencies. This
//! module groups the actions of each `resource` block into *steps*, and orders the steps to enforce
//! two more rules, for both direct and indirect dependencies:
//!
//! - An object is deleted before any action on its former dependencies.
//! - With `create_first`, an object is instead deleted after the creates and updates of its former
//!   dependencies, and after all actions on its former dependents.
//!
//! If neither rule applies to a deletion, the deletion gets no step and runs at the default time. A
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
    /// The resources that are created, updated or replaced.
    pub(super) applied: Vec<Text>,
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
}

impl Block {
    fn deletes_last(&self) -> bool {
        !self.replaced_last.is_empty() || !self.removed_last.is_empty()
    }
}

/// The kind of a step. A block has at most one step of each kind, and the plan lists steps in the
/// order of these variants.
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

/// Summarizes the planned changes to everything that a block depends on, directly or indirectly.
/// Those changes may have to wait until the block's old objects are deleted.
#[derive(Clone, Default)]
struct Upstream {
    /// Whether this block's old objects must be deleted in an explicit `DeleteFirst` step. Without
    /// that step, the state machine could update or delete a dependency while those objects still
    /// exist.
    awaits_deletions: bool,
    has_replacement: bool,
    has_deletion: bool,
    has_late_deletion: bool,
    /// The first `Apply` step found along each chain of dependencies that starts at this block.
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
}

/// Converts the blocks' actions to steps, each with a list of the steps that must finish first.
/// Steps that take part in no ordering constraint are omitted.
pub(super) fn steps(blocks: Vec<Block>) -> Vec<PlannedStep> {
    let blocks = dependents_first(blocks);
    let upstream = summarize_upstream(&blocks);
    let mut downstream = vec![Downstream::default(); blocks.len()];
    let mut steps = BTreeMap::new();
    for (rank, mut block) in blocks.into_iter().enumerate() {
        let dependencies = std::mem::take(&mut block.dependencies);
        let mut waits = std::mem::take(&mut downstream[rank]);
        for (phase, actions, after) in block_steps(block, &upstream[rank], &waits) {
            // `waits` holds the prerequisites to pass on to the next blocks. Add this step, and
            // drop this step's own prerequisites, which are now implied.
            match phase {
                Phase::DeleteFirst => waits.first_deletions = [(phase, rank)].into(),
                Phase::DeleteLast => waits.all.retain(|(_, other)| *other == rank),
                Phase::Apply | Phase::Remove => {}
            }
            waits.all.insert((phase, rank));
            steps.insert((phase, rank), (actions, after));
        }
        for dependency in dependencies {
            let next = &mut downstream[dependency];
            next.first_deletions.extend(&waits.first_deletions);
            if upstream[rank].has_late_deletion {
                next.all.extend(&waits.all);
            }
        }
    }
    number(steps)
}

/// Splits a block's actions into steps. Returns `(phase, actions, prerequisites)` for each nonempty
/// step.
fn block_steps(
    mut block: Block,
    upstream: &Upstream,
    downstream: &Downstream,
) -> Vec<(Phase, StepActions, BTreeSet<StepKey>)> {
    let awaited = &downstream.first_deletions;
    let mut first = Vec::new();
    if upstream.awaits_deletions || !awaited.is_empty() {
        first.append(&mut block.replaced);
    }
    if upstream.awaits_deletions {
        first.append(&mut block.removed);
    }
    // A dependency is being replaced by delete-before-create, and its dependents must be deleted
    // first. This overrides `create_first`, which would otherwise postpone these deletions to the
    // end.
    if upstream.has_replacement {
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

fn summarize_upstream(blocks: &[Block]) -> Vec<Upstream> {
    let any_deletes_last = blocks.iter().any(Block::deletes_last);
    let mut all = vec![Upstream::default(); blocks.len()];
    for (rank, block) in blocks.iter().enumerate().rev() {
        let mut own = Upstream::default();
        for dependency in &block.dependencies {
            let (direct, beyond) = (&blocks[*dependency], &all[*dependency]);
            // The last condition covers a chain A -> B -> C of old dependencies, where A is this
            // block, B is kept and C is deleted. A's objects must be deleted before C. But C only
            // waits for B, which can settle while A's objects still exist, so an explicit step is
            // needed.
            own.awaits_deletions |= beyond.awaits_deletions
                || !direct.applied.is_empty()
                || (direct.is_kept && beyond.has_deletion);
            own.has_replacement |= beyond.has_replacement || !direct.replaced.is_empty();
            own.has_late_deletion |= beyond.has_late_deletion || direct.deletes_last();
            own.has_deletion |=
                beyond.has_deletion || !direct.removed.is_empty() || direct.deletes_last();
            if direct.applied.is_empty() {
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
        block
    });
    ranked.collect()
}

/// Converts the steps to a list in which they refer to each other by index. Drops any step that
/// neither waits for another step nor is waited for.
fn number(steps: BTreeMap<StepKey, (StepActions, BTreeSet<StepKey>)>) -> Vec<PlannedStep> {
    let awaited = steps.values().flat_map(|(_, after)| after);
    let awaited: BTreeSet<StepKey> = awaited.copied().collect();
    let mut steps = Vec::from_iter(steps);
    steps.retain(|(key, (_, after))| !after.is_empty() || awaited.contains(key));
    // Sort by phase, then put dependents before their dependencies. `min` gives `DeleteLast` the
    // same sort key as `Remove`, because the state machine expects both kinds of steps in one
    // sequence.
    steps.sort_by_key(|((phase, rank), _)| ((*phase).min(Phase::Remove), *rank));
    let positions: BTreeMap<StepKey, u32> = steps.iter().map(|(key, _)| *key).zip(0..).collect();
    let steps = steps.into_iter().map(|(_, (actions, after))| PlannedStep {
        actions,
        after: after.iter().map(|key| positions[key]).collect(),
    });
    steps.collect()
}
