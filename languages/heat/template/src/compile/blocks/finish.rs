//! The last phase of an incremental compilation. Verifies that the resources that were skipped are
//! really unchanged. Then builds the index that tells the next compilation what can be skipped.

use std::sync::Arc;

use anneal_definition::nested::is_nested;
use anneal_definition::order::dependency_names;
use anneal_definition::{CompileIndex, Compiled, CompiledResource, Incremental, Input, Problem};

use super::depths::Depths;
use super::index::BlockIndex;
use super::{Block, BlockId, Blocks, Selection, TopLevelIndex};

/// What a compilation must not skip when it is repeated.
#[derive(Debug)]
pub(super) enum Stale {
    /// The omitted resources of the root template.
    Omitted,
    Blocks(Vec<BlockId>),
}

impl Blocks {
    /// Verifies the skipped resources, and builds the result of a successful compilation.
    pub(super) fn finish(
        mut self,
        mut compiled: Compiled,
        input: &Input<'_>,
        selection: Option<&Selection<'_>>,
    ) -> Result<Incremental, Stale> {
        // Disable incremental compilation if a nested template has warnings. A file's warnings are
        // reported only the first time the file is expanded, so skipping an expansion could change
        // them. A truncated list may hide such warnings, so treat that case the same way.
        let is_in_file = |warning: &Problem| input.files.contains_key(&*warning.source);
        let warnings = &compiled.warnings;
        if warnings.len() >= input.limits.problems || warnings.iter().any(is_in_file) {
            self.reject_all();
        }
        let top_level = selection.filter(|_| self.is_enabled);
        let top_level = top_level.and_then(|selection| selection.index(&compiled));
        let partial = selection.filter(|selection| selection.is_partial());
        if partial.is_some() && top_level.is_none() {
            return Err(Stale::Omitted);
        }
        let has_skipped = self.has_skipped() || partial.is_some();
        if !has_skipped && (self.list.is_empty() || !self.is_enabled) {
            let index = top_level.and_then(|index| self.into_index(&compiled, Some(index)));
            return Ok(Incremental {
                compiled,
                removed: None,
                index,
            });
        }
        let depths = Depths::new(&compiled.resources, partial, &self).ok_or(Stale::Omitted)?;
        let stale = self.list.iter().filter(|it| self.is_stale(it, &depths));
        let stale: Vec<BlockId> = stale.map(|block| block.id.clone()).collect();
        if !stale.is_empty() {
            return Err(Stale::Blocks(stale));
        }
        let earlier = self.earlier.as_ref().filter(|_| has_skipped);
        let removed = earlier.map(|earlier| self.removed(earlier, partial, &depths));
        for at in 0..self.list.len() {
            if !self.list[at].is_rejected && !self.list[at].is_skipped() {
                self.complete_summary(at, &depths);
            }
        }
        let index = self.into_index(&compiled, top_level);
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

    fn removed(
        &self,
        earlier: &BlockIndex,
        partial: Option<&Selection<'_>>,
        depths: &Depths<'_>,
    ) -> Vec<String> {
        let is_skipped = |id: &BlockId| {
            let at = self.by_id.get(id);
            at.is_some_and(|at| self.list[*at].is_skipped())
        };
        let changed = earlier.blocks.below("").filter(|(id, _)| !is_skipped(id));
        let top_level = earlier.top_level.iter().flat_map(TopLevelIndex::names);
        let is_kept = |at: usize| partial.is_some_and(|selection| selection.keeps(at));
        let top_level = top_level.enumerate().filter(|(at, _)| !is_kept(*at));
        let mut removed: Vec<String> = changed
            .flat_map(|(_, summary)| summary.resources.iter().map(|it| &it.name))
            .chain(&earlier.other_resources)
            .map(|name| &**name)
            .chain(top_level.map(|(_, name)| name))
            .filter(|name| depths.indices.get(*name).is_none())
            .map(str::to_owned)
            .collect();
        removed.sort_unstable();
        removed
    }

    fn into_index(
        self,
        compiled: &Compiled,
        top_level: Option<TopLevelIndex>,
    ) -> Option<Arc<dyn CompileIndex>> {
        // The index must list all resources of the stack. A nested template or group that cannot be
        // expanded yet keeps its existing resources, which this compilation has not seen.
        if !compiled.awaiting.is_empty() {
            return None;
        }
        let mut index = BlockIndex::default();
        for block in self.list.iter().filter(|block| !block.is_rejected) {
            index.blocks.insert(&block.id, Arc::clone(&block.summary));
        }
        let is_other = |name: &&str| {
            (top_level.is_none() || is_nested(name)) && index.blocks.owner(name).is_none()
        };
        let names = compiled.resources.iter().map(|it| it.name.as_str());
        let others = names.filter(is_other).map(Box::from).collect();
        (index.other_resources, index.top_level) = (others, top_level);
        index.files = self.files;
        Some(Arc::new(index))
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
