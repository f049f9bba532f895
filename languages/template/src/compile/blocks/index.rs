//! The index that a compilation saves so that the next compilation can skip unchanged blocks. The
//! index holds no resource definitions, because the stack already stores them.

use std::any::Any;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::sync::Arc;

use anneal_definition::value::Value;
use anneal_definition::{CompileIndex, CustomCheck, Reference};

use super::Digest;

/// Number of consecutive member numbers in a block, the unit that incremental compilation skips.
/// The size is a trade-off: resizing a group recompiles up to this many members, but every block
/// adds about a microsecond to each compilation.
const MEMBERS_PER_BLOCK: u64 = 64;
/// Estimated memory usage of a name in a collection, in bytes, excluding its characters.
const NAME_BYTES: usize = 48;

/// Returns the index of the range of `MEMBERS_PER_BLOCK` member numbers (a "run") that contains the
/// member `name`. A name looks like `7` or `7-1f0c9a2e`. The ranges are fixed, so removing a member
/// affects only its own run.
pub(crate) fn member_run(name: &str) -> Option<u64> {
    let digits = name.bytes().take_while(u8::is_ascii_digit).count();
    Some(name[..digits].parse::<u64>().ok()? / MEMBERS_PER_BLOCK)
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct BlockId {
    /// The path of the nested template or group, followed by a slash.
    pub(crate) prefix: Arc<str>,
    /// For a block of group members, the index of their range of member numbers (see
    /// [`member_run`]). `None` for a nested template.
    pub(crate) run: Option<u64>,
}

impl BlockId {
    /// Returns whether the resource `name` belongs to this block. Helper resources that the
    /// compiler generates for the template or group as a whole, such as `group//rollout`, are not
    /// part of the block.
    pub(crate) fn contains(&self, name: &str) -> bool {
        name.strip_prefix(&*self.prefix).is_some_and(|rest| {
            !rest.starts_with('/') && (self.run.is_none() || self.run == member_run(rest))
        })
    }
}

/// A map that finds a block by its id, or by the name of one of its resources.
#[derive(Default)]
pub(super) struct BlockMap<T>(BTreeMap<Arc<str>, BTreeMap<Option<u64>, T>>);

impl<T> BlockMap<T> {
    pub(super) fn insert(&mut self, id: &BlockId, value: T) {
        let runs = self.0.entry(Arc::clone(&id.prefix)).or_default();
        runs.insert(id.run, value);
    }

    pub(super) fn get(&self, id: &BlockId) -> Option<&T> {
        self.0.get(&id.prefix)?.get(&id.run)
    }

    /// Returns the block that [contains](BlockId::contains) `name`.
    pub(super) fn owner(&self, name: &str) -> Option<&T> {
        name.match_indices('/').find_map(|(at, _)| {
            let (prefix, rest) = name.split_at(at + 1);
            let runs = self.0.get(prefix).filter(|_| !rest.starts_with('/'))?;
            runs.get(&member_run(rest)).or_else(|| runs.get(&None))
        })
    }

    /// Returns the blocks whose own prefix starts with `prefix`.
    pub(super) fn below(&self, prefix: &str) -> impl Iterator<Item = (BlockId, &T)> {
        let bounds = (Bound::Included(prefix), Bound::Unbounded);
        let following = self.0.range::<str, _>(bounds);
        let inside = following.take_while(move |(own, _)| own.starts_with(prefix));
        inside.flat_map(|(prefix, runs)| {
            runs.iter().map(|(&run, value)| {
                let prefix = Arc::clone(prefix);
                (BlockId { prefix, run }, value)
            })
        })
    }
}

/// A record of how a block was expanded: digests of the inputs, and every result except the
/// resources themselves. A later compilation uses the record to skip the block.
#[derive(Clone, Default)]
pub(crate) struct Expansion {
    pub(crate) key: Digest,
    /// Digest of the source positions outside the block that `custom_checks` can refer to. A block
    /// with such checks is recompiled if these positions change.
    pub(crate) location: Digest,
    pub(crate) files: Vec<String>,
    /// The root template's parameters that are used in the provider configuration of the block's
    /// group members.
    pub(crate) parameters: BTreeSet<String>,
    /// The names of the outside resources that the block's definitions reference.
    pub(crate) referenced: BTreeSet<String>,
    pub(crate) types: BTreeSet<Arc<str>>,
    pub(crate) custom_checks: Vec<CustomCheck>,
    /// The outputs, if the block is a nested template.
    pub(crate) outputs: BTreeMap<String, Value>,
    pub(crate) has_hidden_parameters: bool,
    pub(crate) has_composites: bool,
    pub(crate) resources: usize,
    /// Number of the block's resources that are declared in a nested template. Excludes group
    /// members and the helper resources that the compiler generates.
    pub(crate) declared: usize,
    pub(crate) compiled_bytes: usize,
}

/// The data that later compiler passes need about a block. When the block is skipped, the passes
/// use this summary instead of the block's resources.
#[derive(Clone, Default)]
pub(super) struct Summary {
    pub(super) expansion: Expansion,
    pub(super) context: Digest,
    /// Sorted by name.
    pub(super) resources: Vec<ResourceSummary>,
    /// The names of the outside resources on which the block depends. Recorded before later passes
    /// add the definitions of composites and the implicit dependencies.
    pub(super) needed: BTreeSet<String>,
    /// The block's references to the attributes and ids of resources outside the block.
    pub(super) requests: BTreeSet<Reference>,
    /// The depth in the dependency graph of each outside resource on which the block depends after
    /// all passes have run. `None` if the stack does not declare the name.
    pub(super) dependency_depths: BTreeMap<String, Option<u32>>,
    /// Estimated memory usage.
    pub(super) bytes: usize,
}

#[derive(Clone)]
pub(super) struct ResourceSummary {
    pub(super) name: Box<str>,
    /// The length of the longest chain of dependencies that starts at the resource.
    pub(super) depth: u32,
    /// Whether the resource is enabled, is not a composite, and has no dependent in the block.
    pub(super) is_final: bool,
}

impl Summary {
    /// Returns the resource `name`, followed by the block's remaining resources.
    pub(super) fn resources_from(&self, name: &str) -> Option<&[ResourceSummary]> {
        let at = self.resources.binary_search_by(|it| (*it.name).cmp(name));
        at.ok().map(|at| &self.resources[at..])
    }

    pub(super) fn estimate_bytes(&self) -> usize {
        let expansion = &self.expansion;
        let names = (expansion.files.iter())
            .chain(&expansion.parameters)
            .chain(&expansion.referenced)
            .chain(expansion.outputs.keys())
            .chain(&self.needed)
            .chain(self.dependency_depths.keys())
            .chain(self.requests.iter().map(|it| &it.resource))
            .chain(self.requests.iter().flat_map(|it| &it.attribute));
        let check = |it: &CustomCheck| size_of::<CustomCheck>() + format!("{it:?}").len();
        // Count the struct itself, plus about three times its size for the heap nodes of its
        // collections.
        4 * size_of::<Self>()
            + names_bytes(names.map(String::as_str))
            + names_bytes(self.resources.iter().map(|it| &*it.name))
            + expansion.outputs.values().map(Value::weight).sum::<usize>()
            + expansion.custom_checks.iter().map(check).sum::<usize>()
    }
}

fn names_bytes<'n>(names: impl Iterator<Item = &'n str>) -> usize {
    names.map(|name| NAME_BYTES + name.len()).sum()
}

/// The reusable blocks of a compilation, and the names of all other resources.
#[derive(Default)]
pub(super) struct BlockIndex {
    pub(super) files: BTreeMap<String, Digest>,
    pub(super) blocks: BlockMap<Arc<Summary>>,
    pub(super) other_resources: Vec<Box<str>>,
}

impl BlockIndex {
    pub(super) fn downcast(index: Arc<dyn CompileIndex>) -> Option<Arc<Self>> {
        let index: Arc<dyn Any + Send + Sync> = index;
        index.downcast().ok()
    }
}

impl CompileIndex for BlockIndex {
    fn bytes(&self) -> usize {
        let blocks = self.blocks.below("").map(|(_, summary)| summary.bytes);
        blocks.sum::<usize>()
            + names_bytes(self.other_resources.iter().map(|name| &**name))
            + names_bytes(self.files.keys().map(String::as_str))
    }
}
