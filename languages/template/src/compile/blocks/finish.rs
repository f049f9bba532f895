//! The last phase of an incremental compilation. Verifies that the nested templates and group
//! members that were skipped are really unchanged. Then builds the index that tells the next
//! compilation what can be skipped.

use std::sync::Arc;

use anneal_definition::lookup::LookupTable;
use anneal_definition::order::dependency_names;
use anneal_definition::{CompileIndex, Compiled, CompiledResource, Incremental, Input, Problem};

use super::index::{BlockIndex, ResourceSummary};
use super::{Block, BlockId, Blocks};

/// Number of resources that `Depths::deepest` scans linearly before falling back to a lookup by
/// name. Dependencies are often listed in sorted order, so the next name tends to be close to the
/// previous name. A longer scan would cost more than the lookup.
const LOOKAHEAD_RESOURCES: usize = 8;

/// The depth of each compiled resource: the length of its longest dependency chain, including the
/// resources in skipped blocks.
struct Depths<'r> {
    resources: &'r [CompiledResource],
    indices: LookupTable<&'r str, usize>,
    depths: Vec<u32>,
}

impl<'r> Depths<'r> {
    /// Computes the depth of each resource: the length of its longest chain of dependencies.
    /// `resources` must be in dependency order.
    fn new(resources: &'r [CompiledResource], blocks: &Blocks) -> Self {
        let mut found = Self {
            resources,
            indices: resources.iter().map(|it| &*it.name).zip(0..).collect(),
            depths: vec![0; resources.len()],
        };
        for (at, resource) in resources.iter().enumerate() {
            let needed = resource.definition.iter().flat_map(dependency_names);
            let deepest = found.deepest(needed, blocks);
            found.depths[at] = deepest.map_or(0, |depth| depth + 1);
        }
        found
    }

    /// Returns the length of the longest dependency chain that starts at any resource in `names`.
    ///
    /// `names` often lists group members in sorted order. To save lookups, each search first tries
    /// the few resources that follow the previous match.
    fn deepest<'n>(&self, names: impl Iterator<Item = &'n str>, blocks: &Blocks) -> Option<u32> {
        let mut following: &[ResourceSummary] = &[];
        let depths = names.filter_map(|name| {
            let mut nearby = following.iter().take(LOOKAHEAD_RESOURCES);
            let found = if let Some(at) = nearby.position(|it| &*it.name == name) {
                &following[at..]
            } else if let Some(at) = self.indices.get(name) {
                return Some(self.depths[*at]);
            } else {
                blocks.skipped_from(name)?
            };
            following = &found[1..];
            Some(found[0].depth)
        });
        depths.max()
    }

    fn of(&self, name: &str, blocks: &Blocks) -> Option<u32> {
        let compiled = self.indices.get(name).map(|at| self.depths[*at]);
        compiled.or_else(|| Some(blocks.skipped_resource(name)?.depth))
    }
}

impl Blocks {
    /// Verifies the skipped blocks and builds the result of a successful compilation. If any
    /// skipped blocks turn out to be outdated, returns their ids as the error, so that the caller
    /// can compile again without skipping them.
    pub(super) fn finish(
        mut self,
        mut compiled: Compiled,
        input: &Input<'_>,
    ) -> Result<Incremental, Vec<BlockId>> {
        // Disable incremental compilation if a nested template has warnings. A file's warnings are
        // reported only the first time the file is expanded, so skipping an expansion could change
        // them. A truncated list may hide such warnings, so treat that case the same way.
        let is_nested = |warning: &Problem| input.files.contains_key(&*warning.source);
        let warnings = &compiled.warnings;
        if warnings.len() >= input.limits.problems || warnings.iter().any(is_nested) {
            self.reject_all();
        }
        let has_skipped = self.has_skipped();
        if self.list.is_empty() || !(self.is_enabled || has_skipped) {
            return Ok(compiled.into());
        }
        let depths = Depths::new(&compiled.resources, &self);
        let stale = self.list.iter().filter(|it| self.is_stale(it, &depths));
        let stale: Vec<BlockId> = stale.map(|block| block.id.clone()).collect();
        if !stale.is_empty() {
            return Err(stale);
        }
        let earlier = self.earlier.as_ref().filter(|_| has_skipped);
        let removed = earlier.map(|earlier| self.removed(earlier, &depths));
        // The index for the next incremental compilation must list all resources of the stack. A
        // nested template or group that cannot be expanded yet keeps its existing resources, which
        // this compilation has not seen. Build no index in that case.
        let index = (compiled.awaiting.is_empty()).then(|| self.into_index(&depths));
        if has_skipped {
            let depths = depths.depths;
            compiled.resources = in_full_order(compiled.resources, depths);
        }
        Ok(Incremental {
            compiled,
            removed,
            index,
        })
    }

    /// Returns whether `block` was skipped, but its cached results turned out to be outdated.
    ///
    /// The check compares the depth (length of the longest dependency chain) of each dependency
    /// with the cached depth. This also detects a new cycle through the block. If no depth changed,
    /// depths still decrease along every dependency edge, so no cycle can exist.
    fn is_stale(&self, block: &Block, depths: &Depths<'_>) -> bool {
        let mut dependencies = block.summary.dependency_depths.iter();
        block.is_skipped()
            && (!self.is_enabled
                || block.is_rejected
                || block.context.finish() != block.summary.context
                || dependencies.any(|(name, depth)| depths.of(name, self) != *depth))
    }

    fn removed(&self, earlier: &BlockIndex, depths: &Depths<'_>) -> Vec<String> {
        let is_skipped = |id: &BlockId| {
            let at = self.by_id.get(id);
            at.is_some_and(|at| self.list[*at].is_skipped())
        };
        let changed = earlier.blocks.below("").filter(|(id, _)| !is_skipped(id));
        let mut removed: Vec<String> = changed
            .flat_map(|(_, summary)| summary.resources.iter().map(|it| &it.name))
            .chain(&earlier.other_resources)
            .filter(|name| depths.indices.get(&***name).is_none())
            .map(|name| name.to_string())
            .collect();
        removed.sort_unstable();
        removed
    }

    fn into_index(mut self, depths: &Depths<'_>) -> Arc<dyn CompileIndex> {
        let mut index = BlockIndex::default();
        for at in 0..self.list.len() {
            if self.list[at].is_rejected {
                continue;
            }
            if !self.list[at].is_skipped() {
                self.complete_summary(at, depths);
            }
            let block = &self.list[at];
            index.blocks.insert(&block.id, Arc::clone(&block.summary));
        }
        let names = depths.resources.iter().map(|it| it.name.as_str());
        let others = names.filter(|name| index.blocks.owner(name).is_none());
        index.other_resources = others.map(Box::from).collect();
        index.files = self.files;
        Arc::new(index)
    }

    fn complete_summary(&mut self, at: usize, depths: &Depths<'_>) {
        let mut summary = std::mem::take(Arc::make_mut(&mut self.list[at].summary));
        let block = &self.list[at];
        for resource in &mut summary.resources {
            let index = depths.indices.get(&*resource.name);
            let index = *index.expect("the block was compiled");
            resource.depth = depths.depths[index];
            let definition = depths.resources[index].definition.iter();
            for name in definition.flat_map(dependency_names) {
                if !block.id.contains(name) {
                    let depth = depths.of(name, self);
                    summary.dependency_depths.insert(name.to_owned(), depth);
                }
            }
        }
        summary.context = block.context.finish();
        summary.bytes = summary.estimate_bytes();
        self.list[at].summary = Arc::new(summary);
    }
}

/// Sorts the result of an incremental compilation into the order that a full compilation would
/// produce. The order affects the plan's id, which must be the same in both cases.
fn in_full_order(resources: Vec<CompiledResource>, depths: Vec<u32>) -> Vec<CompiledResource> {
    fn key((resource, depth): &(CompiledResource, u32)) -> (bool, u32, &str) {
        (resource.definition.is_none(), *depth, &resource.name)
    }
    let mut pairs: Vec<_> = resources.into_iter().zip(depths).collect();
    pairs.sort_by(|a, b| key(a).cmp(&key(b)));
    pairs.into_iter().map(|(resource, _)| resource).collect()
}
