//! Derives the order of a plan's actions from the dependencies that the stack had before the plan.
//!
//! The state machine creates and updates objects in the order of the new dependencies. The steps add
//! these rules, for direct and indirect dependencies between blocks:
//!
//! - An object is deleted before any action on its former dependencies.
//! - With `create_first`, an object is instead deleted after the creates and updates of its former
//!   dependencies, and after all actions on its former dependents.
//!
//! A deletion that no rule involves is left out. A replaced object then stays until the dependencies
//! of its replacement are ready, and a removed object until its dependents are updated.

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
    /// `removed_last` holds the `create_first` instances that are deleted without a replacement.
    pub(super) replaced_last: Vec<InstanceId>,
    pub(super) removed_last: Vec<InstanceId>,
    /// Whether any stored resource of the block stays declared.
    pub(super) is_kept: bool,
}

impl Block {
    fn deletes_last(&self) -> bool {
        !self.replaced_last.is_empty() || !self.removed_last.is_empty()
    }
}

/// The steps that a block can have, in the order in which they appear in the plan.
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

/// Summarizes how the plan affects a block's direct and indirect dependencies. Used to decide when
/// the block's own deletions must run.
#[derive(Clone, Default)]
struct Upstream {
    /// Whether this block's deletions need an explicit ordering step. True if an action on a
    /// dependency must wait for them, and the dependencies between instances would not enforce
    /// that.
    awaits_deletions: bool,
    has_replacement: bool,
    has_deletion: bool,
    has_late_deletion: bool,
    /// The `Apply` steps of the block's nearest dependencies. If a dependency has no such step, its
    /// own dependencies are used instead.
    applies: BTreeSet<StepKey>,
}

/// The steps that a block may have to wait for, collected from its direct and indirect dependents.
/// If step A waits for step B, only A is listed.
#[derive(Clone, Default)]
struct Downstream {
    first_deletions: BTreeSet<StepKey>,
    /// All steps of the block's dependents. Only a `create_first` deletion waits for all of them.
    /// The set is therefore filled only if this block or a transitive dependency has such a
    /// deletion.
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
            // `waits` lists the steps that later blocks must wait for. Remove the entries that this
            // step already waits for, because waiting for this step covers them.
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

/// Returns the nonempty steps of a block, each with the steps to wait for.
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
    // Removed objects with `create_first` are normally deleted last. Here, however, a dependency is
    // deleted before its replacement is created. These objects must be gone by then, so delete them
    // first.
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
            // Suppose that this block depends on B, and B used to depend on C. B stays declared,
            // and C is being deleted. Once B settles, B no longer delays the deletion of C. An
            // explicit step must therefore make C wait for this block's deletions.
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
