//! Implements incremental compilation, which skips the unchanged parts of a stack.
//!
//! The resources of the root template are omitted one by one (see [`top_level`]). Below the root,
//! the unit of skipping is a *block*: either a range of group members, or a nested template that
//! contains no further templates or groups. Blocks never overlap.
//!
//! Three things determine a block's compiled resources:
//!
//! 1. The inputs known before the block is expanded. The block's *key* is a digest of these inputs.
//!    Included files are compared separately.
//! 2. Changes made by later compiler passes: inherited settings, attributes that other resources
//!    reference, and implicit dependencies. The block's *context* is a digest of these changes.
//! 3. The *depth* of each dependency, which is the length of its longest dependency chain. Depths
//!    determine the order of the resources.
//!
//! Only the first can be checked up front. If the inputs are unchanged, the block is skipped, and
//! later passes use its saved [`Summary`]. The other two are checked at the end. If either changed,
//! the block is *stale*, and the compilation is repeated without skipping that block.
//!
//! **A pass that reads or changes other resources must account for those that are skipped or
//! omitted**, or else call [`Blocks::reject_all`].

mod depths;
mod digest;
mod finish;
mod index;
mod passes;
mod top_level;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;

use anneal_definition::nested::{DeployedGroups, OVERRIDE_PREFIX};
use anneal_definition::problem::Collector;
use anneal_definition::{Budget, CompileIndex, Incremental, Input, Problems};

use self::digest::Seed;
pub(crate) use self::digest::{Digest, Hasher};
use self::finish::Stale;
pub(crate) use self::index::{BlockId, Expansion, member_run};
use self::index::{BlockIndex, BlockMap, Summary};
pub(crate) use self::passes::Requests;
pub(crate) use self::top_level::Selection;
use self::top_level::TopLevelIndex;
use super::compile_with_blocks;
use crate::environment::Environment;

/// Maximum number of incremental compilation attempts before falling back to a full compilation.
///
/// An attempt can discover too late that it skipped resources that have changed. The next attempt
/// compiles those resources, which may in turn invalidate others. Many such retries would cost more
/// than a full compilation.
const MAX_ATTEMPTS: usize = 4;

/// Implements [`anneal_definition::Frontend::compile_incremental`].
pub(crate) fn compile_incremental(
    input: &Input<'_>,
    deployed: Option<&dyn DeployedGroups>,
    earlier: Option<Arc<dyn CompileIndex>>,
    seed: u64,
) -> Result<Incremental, Problems> {
    let (layout, empty) = (top_level::layout(input), TopLevelIndex::new(Seed(seed)));
    let select_all = || layout.as_ref().map(|layout| Selection::new(layout, &empty));
    // Never skip blocks for a new stack, because its nested templates must pass stricter checks
    // than in an update.
    let earlier = earlier.and_then(BlockIndex::downcast);
    let earlier = earlier.filter(|it| input.previous.is_some() || it.blocks.is_empty());
    if let Some(earlier) = &earlier {
        let (mut top_level, mut stale) = (earlier.top_level.as_ref(), BTreeSet::new());
        for _ in 0..MAX_ATTEMPTS {
            let partial = layout.as_ref().zip(top_level);
            let partial = partial.map(|(layout, index)| Selection::new(layout, index));
            let partial = partial.filter(Selection::is_usable);
            let is_partial = partial.is_some();
            if !is_partial && earlier.blocks.is_empty() {
                break;
            }
            let selection = partial.or_else(select_all);
            let selection = selection.as_ref();
            let mut blocks = Blocks::new(Some(Arc::clone(earlier)), stale.clone());
            // Give each incremental attempt a separate work budget. Otherwise, failed attempts
            // could use up the steps that the fallback to a full compilation needs.
            let budget = Budget::child(input.limits);
            match budget.run(|| compile_with_blocks(input, deployed, &mut blocks, selection)) {
                Ok(compiled) => match blocks.finish(compiled, input, selection) {
                    Ok(incremental) => return Ok(incremental),
                    Err(Stale::Omitted) => top_level = None,
                    Err(Stale::Blocks(found)) => stale.extend(found),
                },
                Err(_) if is_partial => top_level = None,
                Err(problems) if !blocks.has_skipped() => return Err(problems),
                // The compilation failed, and the skipped parts may contain more errors. Compile
                // everything, so that the user gets the complete list.
                Err(_) => break,
            }
        }
    }
    let (mut blocks, selection) = (Blocks::new(None, BTreeSet::new()), select_all());
    let compiled = compile_with_blocks(input, deployed, &mut blocks, selection.as_ref())?;
    let finished = blocks.finish(compiled, input, selection.as_ref());
    Ok(finished.expect("only a skipped resource can be stale"))
}

/// The state of an incremental compilation. A *block* is a nested template or a range of group
/// members, and can be skipped if unchanged. This struct tracks which blocks were compiled and
/// which were skipped. `Blocks::default()` never skips.
#[derive(Default)]
pub(crate) struct Blocks {
    is_enabled: bool,
    earlier: Option<Arc<BlockIndex>>,
    /// The blocks that must not be skipped. An earlier attempt at this compilation skipped them,
    /// and then found their recorded results to be out of date.
    stale: BTreeSet<BlockId>,
    /// Digest of the stack-wide inputs, such as the environment and the file paths. A change in
    /// this digest forces every block to be recompiled.
    shared_key: Digest,
    /// Digest of the file, line and column of each entry in the environment's `parameter_defaults`.
    /// Forms part of every block's `location` digest.
    shared_location: Digest,
    files: BTreeMap<String, Digest>,
    /// The block that is being expanded.
    open: Option<BlockId>,
    list: Vec<Block>,
    /// Maps each block id to the block's index in `list`.
    by_id: BlockMap<usize>,
    /// Number of resources that are omitted or in skipped blocks.
    skipped_resources: usize,
}

struct Block {
    id: BlockId,
    /// A summary of the block's resources. For a skipped block, this comes from the earlier
    /// compilation. Otherwise, the summary is built during this compilation.
    summary: Arc<Summary>,
    /// The indices of the block's resources in the list of all compiled resources, before that list
    /// is sorted. `None` if the block is skipped.
    range: Option<Range<usize>>,
    context: Hasher,
    /// Set if incremental compilation must never skip this block. Its resources depend on inputs
    /// that no digest covers, so a change could go unnoticed.
    is_rejected: bool,
}

impl Block {
    fn is_skipped(&self) -> bool {
        self.range.is_none()
    }
}

impl Blocks {
    fn new(earlier: Option<Arc<BlockIndex>>, stale: BTreeSet<BlockId>) -> Self {
        Self {
            is_enabled: true,
            earlier,
            stale,
            ..Self::default()
        }
    }

    /// Begins an incremental compilation by hashing the stack-wide inputs: the namespace, the
    /// environment and the supplied files. Disables incremental compilation if a client has updated
    /// a nested stack directly instead of through its parent template.
    pub(super) fn start(
        &mut self,
        input: &Input<'_>,
        environment: &Environment,
        collector: &Collector,
    ) {
        let mut stored = input.previous.into_iter().flat_map(BTreeMap::keys);
        self.is_enabled &= !stored.any(|name| name.starts_with(OVERRIDE_PREFIX));
        if !self.is_enabled {
            return;
        }
        let (mut key, mut location) = (Hasher::default(), Hasher::default());
        key.add(&(input.namespace, environment.normal_form()));
        for (name, given) in &environment.defaults {
            key.add(&(name, &given.value, &given.misread));
            let position = given.position.unwrap_or_default();
            location.add(&collector.problem_at(given.source, position, String::new()));
        }
        for (path, content) in input.files {
            let digest = Hasher::default().add_bytes(content).finish();
            // `key` is the part of the cache key that all blocks share, so a change recompiles
            // everything. Include every file path, because a new file can shadow another file.
            //
            // If the environment overrides the type of individual resources, include the file
            // contents too. An override is validated against the template that it replaces, and no
            // block's own cache key covers that template.
            let is_shared = environment.registry.has_resource_aliases();
            key.add(&(path, is_shared.then_some(digest)));
            self.files.insert(path.clone(), digest);
        }
        (self.shared_key, self.shared_location) = (key.finish(), location.finish());
    }

    /// Returns two hashers for computing a block's cache keys: the first for its inputs, the second
    /// for its source positions. Both are seeded with the stack-wide data.
    ///
    /// Returns `None` if incremental compilation is disabled. Also returns `None` inside another
    /// block, because blocks cannot nest.
    pub(crate) fn hashers(&self) -> Option<[Hasher; 2]> {
        let start = |digest: Digest| Hasher::default().add_bytes(&digest).clone();
        let can_open = self.is_enabled && self.open.is_none();
        can_open.then(|| [self.shared_key, self.shared_location].map(start))
    }

    /// Starts the key of the root template's resources, any of which may include any file. Returns
    /// `None` if incremental compilation is disabled.
    pub(super) fn top_level_key(&self) -> Option<Hasher> {
        let [mut key, _] = self.hashers()?;
        key.add(&self.files);
        Some(key)
    }

    /// Counts the omitted resources of the root template towards the resource limit.
    pub(super) fn count_omitted(&mut self, count: usize) {
        self.skipped_resources += count;
    }

    /// Tries to skip compiling the block `id`. Succeeds if its inputs are unchanged since the
    /// earlier compilation and its compiled size is at most `max_bytes`.
    ///
    /// On success, returns the block's saved `Expansion`. The caller must replay the side effects
    /// listed in that record, such as marking files as used.
    pub(crate) fn skip(
        &mut self,
        id: &BlockId,
        [key, location]: [Digest; 2],
        max_bytes: usize,
    ) -> Option<&Expansion> {
        let earlier = self.earlier.as_ref()?;
        let summary = earlier.blocks.get(id)?;
        let expansion = &summary.expansion;
        let is_same = |path: &String| earlier.files.get(path) == self.files.get(path);
        let is_reusable = self.is_enabled
            && expansion.key == key
            && (expansion.custom_checks.is_empty() || expansion.location == location)
            && expansion.files.iter().all(is_same)
            && expansion.compiled_bytes <= max_bytes
            && !self.stale.contains(id);
        if !is_reusable {
            return None;
        }
        self.skipped_resources += summary.resources.len();
        self.push(id.clone(), Arc::clone(summary), None);
        self.list.last().map(|block| &block.summary.expansion)
    }

    pub(crate) fn open(&mut self, id: &BlockId) {
        self.open = Some(id.clone());
    }

    /// Excludes the block being compiled (a nested template, or a range of group members) from
    /// incremental compilation, so that it is always recompiled. Templates and groups inside that
    /// block can still be skipped individually.
    pub(crate) fn abandon(&mut self) {
        self.open = None;
    }

    /// Excludes the current block from caching if the block is a nested template. Unlike `abandon`,
    /// does nothing for a block of group members.
    pub(crate) fn abandon_template(&mut self) {
        self.open.take_if(|id| id.run.is_none());
    }

    /// Ends the current block, and saves its summary so that a later compilation can skip the
    /// block. `range` holds the indices of the block's resources. Does nothing if `abandon` was
    /// called since `open`.
    pub(crate) fn close(&mut self, range: Range<usize>, describe: impl FnOnce() -> Expansion) {
        if let Some(id) = self.open.take() {
            let summary = Summary {
                expansion: describe(),
                ..Summary::default()
            };
            self.push(id, Arc::new(summary), Some(range));
        }
    }

    fn push(&mut self, id: BlockId, summary: Arc<Summary>, range: Option<Range<usize>>) {
        self.by_id.insert(&id, self.list.len());
        self.list.push(Block {
            id,
            summary,
            range,
            context: Hasher::default(),
            is_rejected: false,
        });
    }

    /// Disables incremental compilation. Blocks that were already skipped must be recompiled, and
    /// no results are saved for the next compilation.
    pub(crate) fn reject_all(&mut self) {
        self.is_enabled = false;
    }

    /// Returns the number of blocks so far.
    pub(crate) fn count(&self) -> usize {
        self.list.len()
    }

    pub(crate) fn skipped_resources(&self) -> usize {
        self.skipped_resources
    }

    fn has_skipped(&self) -> bool {
        self.list.iter().any(Block::is_skipped)
    }
}
