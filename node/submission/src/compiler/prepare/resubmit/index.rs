//! A compact index of a stack's last compiled template. The leader compares the next submission
//! with this index to find the resources that need no recompilation.

use std::hash::RandomState;

use anneal_statemachine::{digest::Digest, id::Text};

/// A compact summary of a template's resources in source order, used to detect which resources a
/// later submission changes.
///
/// Memory usage per resource is 17 bytes, plus the length of the name, plus 4 bytes per dependency.
#[derive(Debug, Default)]
pub(crate) struct SourceIndex {
    /// The randomly keyed hasher for all hashes in this index. 64 bits suffice: a hash never leaves
    /// the process and is compared only with the previous hash of the same item, so a change is
    /// missed with a probability of 2^-64.
    pub(super) hasher: RandomState,
    /// Hash of the submitted inputs that can affect any resource. See `hash_inputs`.
    pub(super) inputs: u64,
    /// Hash of the parsed template sections that can affect every resource, such as parameters and
    /// conditions.
    pub(super) shared: u64,
    /// Digest of the resolved parameters, which include secrets and the selected plugins.
    pub(super) parameters: Digest,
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
    /// The distinct resource types, indexed by each resource's `type_id`. `None` is the type of
    /// resources that a condition disables.
    pub(super) types: Vec<Option<Text>>,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct IndexedResource {
    /// Hash of the resource's source.
    pub(super) hash: u64,
    /// The end of the resource's range in [`SourceIndex::edges`].
    pub(super) edges_end: u32,
    /// Index into [`SourceIndex::types`].
    pub(super) type_id: u16,
    /// Whether the resource must be compiled again even if its source is unchanged.
    pub(super) is_pinned: bool,
}

impl SourceIndex {
    pub(super) fn heap_bytes(&self) -> usize {
        self.names.capacity()
            + self.resources.capacity() * size_of::<IndexedResource>()
            + self.edges.capacity() * size_of::<u32>()
    }

    pub(super) fn dependencies(&self, resource: usize) -> &[u32] {
        let previous = resource.checked_sub(1);
        let start = previous.map_or(0, |it| self.resources[it].edges_end);
        &self.edges[start as usize..self.resources[resource].edges_end as usize]
    }

    pub(super) fn type_name(&self, resource: usize) -> Option<&Text> {
        self.types[usize::from(self.resources[resource].type_id)].as_ref()
    }

    pub(super) fn intern_type(&mut self, name: Option<&Text>) -> Option<u16> {
        let known = self.types.iter().position(|it| it.as_ref() == name);
        let id = known.unwrap_or_else(|| {
            self.types.push(name.cloned());
            self.types.len() - 1
        });
        id.try_into().ok()
    }

    /// Returns the number of resources in the longest dependency chain of each of `roots`, or
    /// `None` if a root leads to a cycle.
    pub(super) fn depths(&self, roots: &[usize]) -> Option<Vec<u32>> {
        const UNVISITED: u32 = 0;
        const ON_PATH: u32 = u32::MAX;
        let mut depths = vec![UNVISITED; self.resources.len()];
        // An iterative depth-first search. Each resource is pushed twice: with `false` to visit its
        // dependencies, and with `true` to compute its depth afterwards.
        let mut pending: Vec<(usize, bool)> = roots.iter().map(|root| (*root, false)).collect();
        while let Some((resource, is_leaving)) = pending.pop() {
            let dependencies = self.dependencies(resource).iter().map(|it| *it as usize);
            if is_leaving {
                depths[resource] = 1 + dependencies.map(|it| depths[it]).max().unwrap_or(0);
            } else if depths[resource] == ON_PATH {
                return None;
            } else if depths[resource] == UNVISITED {
                depths[resource] = ON_PATH;
                pending.push((resource, true));
                pending.extend(dependencies.map(|it| (it, false)));
            }
        }
        Some(roots.iter().map(|root| depths[*root]).collect())
    }
}
