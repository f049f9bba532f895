//! Computes the *depth* of resources: the length of their longest chain of dependencies, including
//! the resources that the compilation skipped. Depths determine the order of the resources, and
//! reveal cycles.

use anneal_definition::CompiledResource;
use anneal_definition::lookup::LookupTable;
use anneal_definition::order::dependency_names;

use super::index::ResourceSummary;
use super::{Blocks, Selection};

/// Number of resources that `Depths::enter` scans linearly before falling back to a lookup by name.
/// Dependencies are often listed in sorted order, so the next name tends to be close to the
/// previous name. A longer scan would cost more than the lookup.
const LOOKAHEAD_RESOURCES: usize = 8;
const UNVISITED: u32 = u32::MAX;
const ON_PATH: u32 = u32::MAX - 1;

/// The depths of the compiled resources, and of the omitted resources that they or the skipped
/// blocks depend on. The resources in skipped blocks keep the depths in their summaries.
///
/// A *node* is an index into `resources`, or `resources.len()` plus an omitted entry.
pub(super) struct Depths<'r> {
    pub(super) resources: &'r [CompiledResource],
    pub(super) indices: LookupTable<&'r str, usize>,
    selection: Option<&'r Selection<'r>>,
    /// The depth of each node.
    pub(super) depths: Vec<u32>,
}

/// A node on the path of the depth-first search.
struct Visit {
    node: usize,
    /// The dependencies that `depth` does not account for yet.
    open: Vec<usize>,
    depth: u32,
}

impl<'r> Depths<'r> {
    /// Returns `None` if a cycle leads through an omitted resource. A new cycle always includes a
    /// compiled resource, so the search need not start at the omitted resources.
    pub(super) fn new(
        resources: &'r [CompiledResource],
        selection: Option<&'r Selection<'r>>,
        blocks: &Blocks,
    ) -> Option<Self> {
        let entries = selection.map_or(0, |selection| selection.layout.entries.len());
        let mut found = Self {
            resources,
            indices: resources.iter().map(|it| &*it.name).zip(0..).collect(),
            selection,
            depths: vec![UNVISITED; resources.len() + entries],
        };
        for node in 0..resources.len() {
            found.search(node, blocks)?;
        }
        let skipped = blocks.list.iter().filter(|block| block.is_skipped());
        for name in skipped.flat_map(|block| block.summary.dependency_depths.keys()) {
            if let Some(node) = found.node(name) {
                found.search(node, blocks)?;
            }
        }
        Some(found)
    }

    pub(super) fn of(&self, name: &str, blocks: &Blocks) -> Option<u32> {
        let searched = self.node(name).map(|node| self.depths[node]);
        searched.or_else(|| Some(blocks.skipped_resource(name)?.depth))
    }

    fn node(&self, name: &str) -> Option<usize> {
        let compiled = self.indices.get(name).copied();
        compiled.or_else(|| Some(self.resources.len() + self.selection?.omitted(name)?))
    }

    fn search(&mut self, root: usize, blocks: &Blocks) -> Option<()> {
        let mut path = Vec::new();
        if self.depths[root] == UNVISITED {
            path.push(self.enter(root, blocks));
        }
        while let Some(visit) = path.last_mut() {
            let Some(&next) = visit.open.last() else {
                self.depths[visit.node] = visit.depth;
                path.pop();
                continue;
            };
            match self.depths[next] {
                ON_PATH => return None,
                UNVISITED => path.push(self.enter(next, blocks)),
                depth => {
                    visit.depth = visit.depth.max(depth + 1);
                    visit.open.pop();
                }
            }
        }
        Some(())
    }

    fn enter(&mut self, node: usize, blocks: &Blocks) -> Visit {
        self.depths[node] = ON_PATH;
        let (mut open, mut depth) = (Vec::new(), 0_u32);
        if let Some(resource) = self.resources.get(node) {
            // The dependencies often list group members in sorted order. To save lookups, first try
            // the few skipped resources that follow the previous match.
            let mut following: &[ResourceSummary] = &[];
            for name in resource.definition.iter().flat_map(dependency_names) {
                let mut nearby = following.iter().take(LOOKAHEAD_RESOURCES);
                let skipped = if let Some(at) = nearby.position(|it| &*it.name == name) {
                    &following[at..]
                } else if let Some(needed) = self.node(name) {
                    open.push(needed);
                    continue;
                } else if let Some(skipped) = blocks.skipped_from(name) {
                    skipped
                } else {
                    continue;
                };
                following = &skipped[1..];
                depth = depth.max(skipped[0].depth + 1);
            }
        } else if let Some(selection) = self.selection {
            for entry in selection.dependencies(node - self.resources.len()) {
                if selection.is_omitted(entry) {
                    open.push(self.resources.len() + entry);
                } else {
                    open.extend(self.indices.get(selection.layout.entries[entry].name));
                }
            }
        }
        Visit { node, open, depth }
    }
}
