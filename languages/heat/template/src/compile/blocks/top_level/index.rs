//! A compact index of the root template's resources, with which the next compilation is compared.

use crate::compile::blocks::digest::{Digest, Seed};

/// The resources of the root template, in source order.
///
/// Memory usage per resource is 17 bytes, plus the length of the name, plus 4 bytes per dependency.
pub(crate) struct TopLevelIndex {
    pub(super) seed: Seed,
    /// Digest of the inputs that can affect every resource, such as parameters and conditions.
    pub(super) key: Digest,
    /// Upper bound on the total size of the compiled definitions in bytes, for checking
    /// `Limits::compiled_bytes`.
    pub(super) compiled_bytes: usize,
    /// All resource names in a single string. Each name ends with `\n`, which cannot occur within a
    /// name.
    pub(super) names: String,
    pub(super) resources: Vec<IndexedResource>,
    /// The dependency lists of all resources, stored back to back. Each item is an index into
    /// `resources`, and a resource's `edges_end` marks the end of its list.
    pub(super) edges: Vec<u32>,
    /// The distinct resource types, indexed by each resource's `type_id`.
    pub(super) types: Vec<Option<Box<str>>>,
}

#[derive(Clone, Copy)]
pub(super) struct IndexedResource {
    /// Hash of the resource's source.
    pub(super) hash: u64,
    /// The end of the resource's range in [`TopLevelIndex::edges`].
    pub(super) edges_end: u32,
    /// Index into [`TopLevelIndex::types`].
    pub(super) type_id: u16,
    /// Whether the resource must be compiled again even if its source is unchanged.
    pub(super) is_pinned: bool,
}

impl TopLevelIndex {
    pub(crate) fn new(seed: Seed) -> Self {
        Self {
            seed,
            key: Digest::default(),
            compiled_bytes: 0,
            names: String::new(),
            resources: Vec::new(),
            edges: Vec::new(),
            types: Vec::new(),
        }
    }

    pub(crate) fn heap_bytes(&self) -> usize {
        self.names.capacity()
            + self.resources.capacity() * size_of::<IndexedResource>()
            + self.edges.capacity() * size_of::<u32>()
    }

    pub(crate) fn names(&self) -> impl Iterator<Item = &str> {
        self.names.split_terminator('\n')
    }

    pub(super) fn dependencies(&self, resource: usize) -> &[u32] {
        let previous = resource.checked_sub(1);
        let start = previous.map_or(0, |it| self.resources[it].edges_end);
        &self.edges[start as usize..self.resources[resource].edges_end as usize]
    }

    pub(super) fn type_name(&self, resource: usize) -> Option<&str> {
        self.types[usize::from(self.resources[resource].type_id)].as_deref()
    }

    pub(super) fn intern_type(&mut self, name: Option<&str>) -> Option<u16> {
        let known = self.types.iter().position(|it| it.as_deref() == name);
        let id = known.unwrap_or_else(|| {
            self.types.push(name.map(Box::from));
            self.types.len() - 1
        });
        id.try_into().ok()
    }
}
