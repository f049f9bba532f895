//! Skips the parts of an expansion that are unchanged since an earlier compilation.
//!
//! A *block* is a run of group members, or the contents of a nested template without composites.
//! Blocks never overlap. The resources of a block are determined by three things:
//!
//! 1. The block's *key* and files, which cover everything that is known before the expansion.
//! 2. The block's *context*: the changes that later passes make on behalf of the rest of the stack.
//!    These are inherited settings, requested attributes and implicit dependencies.
//! 3. The depths of the block's dependencies, which determine the order of the resources.
//!
//! A block with an unchanged key is skipped, and its [`Summary`] stands in for its resources in the
//! later passes. The context and the depths are compared at the end. If they differ, the block is
//! *stale*, and the compilation is repeated without skipping that block.
//!
//! **A pass that reads or changes the resources of other templates must account for skipped
//! blocks**, or else call [`Blocks::reject_all`].

mod digest;
mod finish;
mod index;
mod passes;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;

use anneal_definition::nested::{DeployedGroups, OVERRIDE_PREFIX};
use anneal_definition::problem::Collector;
use anneal_definition::{Budget, CompileIndex, Incremental, Input, Problems};

pub(crate) use self::digest::{Digest, Hasher};
pub(crate) use self::index::{BlockId, Expansion, member_run};
use self::index::{BlockIndex, BlockMap, Summary};
pub(crate) use self::passes::Requests;
use super::compile_with_blocks;
use crate::environment::Environment;

/// Maximum number of compilations that skip blocks. A stale block can make other blocks stale, and
/// a long cascade would cost more than a full compilation.
const MAX_ATTEMPTS: usize = 3;

/// Implements [`anneal_definition::Frontend::compile_incremental`].
pub(crate) fn compile_incremental(
    input: &Input<'_>,
    deployed: Option<&dyn DeployedGroups>,
    earlier: Option<Arc<dyn CompileIndex>>,
) -> Result<Incremental, Problems> {
    // A new stack is checked more strictly than an update.
    let earlier = earlier.filter(|_| input.previous.is_some());
    if let Some(earlier) = earlier.and_then(BlockIndex::downcast) {
        let mut stale = BTreeSet::new();
        for _ in 0..MAX_ATTEMPTS {
            let mut blocks = Blocks::new(Some(Arc::clone(&earlier)), stale.clone());
            // A discarded attempt must not use up the steps of the full compilation.
            let budget = Budget::child(input.limits);
            let compiled = match budget.run(|| compile_with_blocks(input, deployed, &mut blocks)) {
                Ok(compiled) => compiled,
                Err(problems) if !blocks.has_skipped() => return Err(problems),
                // Only a full compilation finds all problems.
                Err(_) => break,
            };
            match blocks.finish(compiled, input) {
                Ok(incremental) => return Ok(incremental),
                Err(found) => stale.extend(found),
            }
        }
    }
    let mut blocks = Blocks::new(None, BTreeSet::new());
    let compiled = compile_with_blocks(input, deployed, &mut blocks)?;
    let finished = blocks.finish(compiled, input);
    Ok(finished.expect("only a skipped block can be stale"))
}

/// The blocks of a compilation. The default value neither records nor skips blocks.
#[derive(Default)]
pub(crate) struct Blocks {
    is_enabled: bool,
    earlier: Option<Arc<BlockIndex>>,
    /// The blocks that an earlier attempt has skipped in error.
    stale: BTreeSet<BlockId>,
    /// Digest of the inputs that all blocks share.
    shared_key: Digest,
    /// Digest of the source positions of `parameter_defaults`.
    shared_location: Digest,
    files: BTreeMap<String, Digest>,
    /// The block that is being expanded.
    open: Option<BlockId>,
    list: Vec<Block>,
    /// Indices into `list`.
    by_id: BlockMap<usize>,
    /// Number of resources in the skipped blocks.
    skipped_resources: usize,
}

struct Block {
    id: BlockId,
    /// Shared with the earlier index if the block is skipped, and still incomplete otherwise.
    summary: Arc<Summary>,
    /// The indices of the resources before sorting, or `None` if the block is skipped.
    range: Option<Range<usize>>,
    context: Hasher,
    /// Set if the block has inputs that its key and context do not cover.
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

    /// Records the inputs that all blocks share.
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
            // A new file can shadow another file. A per-resource alias is checked against the
            // template that it overrides, which is not among the block's files.
            let is_shared = environment.registry.has_resource_aliases();
            key.add(&(path, is_shared.then_some(digest)));
            self.files.insert(path.clone(), digest);
        }
        (self.shared_key, self.shared_location) = (key.finish(), location.finish());
    }

    /// Returns the hashers for the key and the location of a new block, or `None` if no block can
    /// start here.
    pub(crate) fn hashers(&self) -> Option<[Hasher; 2]> {
        let start = |digest: Digest| Hasher::default().add_bytes(&digest).clone();
        let can_open = self.is_enabled && self.open.is_none();
        can_open.then(|| [self.shared_key, self.shared_location].map(start))
    }

    /// Skips the block if its inputs are unchanged and its size is at most `max_bytes`, and returns
    /// the effects that the caller must repeat.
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

    /// Gives up the open block, whose resources are then compiled every time. Smaller blocks may
    /// start inside the abandoned block.
    pub(crate) fn abandon(&mut self) {
        self.open = None;
    }

    /// Gives up the open block if it is a nested template, as opposed to a run of members.
    pub(crate) fn abandon_template(&mut self) {
        self.open.take_if(|id| id.run.is_none());
    }

    /// Ends the open block, unless it was abandoned. `range` holds the indices of its resources.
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

    /// Makes all skipped blocks stale, and prevents the reuse of this compilation.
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
