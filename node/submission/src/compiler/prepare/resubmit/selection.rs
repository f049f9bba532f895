//! Decides which resources of a resubmitted template must be compiled again, and builds the index
//! that the next submission is compared with.

use std::{
    cell::{Cell, OnceCell, RefCell},
    hash::BuildHasher,
};

use anneal_definition::{
    Limits, Position,
    excerpt::{ExcerptContext, OmittedResource, SourceLayout},
};
use anneal_proto::v1;
use anneal_statemachine::{command::SetResource, id::Text};

use super::index::{IndexedResource, SourceIndex};
use super::names::NameTable;
use crate::difference::StackDeclaration;

/// Records which resources of a resubmitted template must be compiled, and which can be skipped as
/// unchanged.
pub(super) struct Selection<'a> {
    pub(super) layout: &'a SourceLayout<'a>,
    previous: &'a SourceIndex,
    /// The resources to compile, as ascending indices into `layout.entries`.
    pub(super) included: Vec<usize>,
    /// The sorted names of the resources that the previous template declared and the new template
    /// does not.
    pub(super) removed: Vec<Text>,
    /// For each resource of the new template, its index in `previous` if the resource is skipped as
    /// unchanged, or `None` if the resource is compiled.
    reused: Vec<Option<u32>>,
    /// For each resource in `previous`, the index of the resource with the same name in the new
    /// template, or `None` if the resource was removed.
    successors: Vec<Option<u32>>,
    included_by_name: OnceCell<NameTable>,
    /// A name table of all resources, including those that are skipped. Built on first use, because
    /// many changes never look up a skipped resource.
    all_by_name: OnceCell<NameTable>,
    /// Hash of the template sections that can affect every resource, such as parameters and
    /// conditions. Set once the parser has confirmed that `layout` splits the source into resources
    /// correctly.
    shared: Cell<Option<u64>>,
    pinned: RefCell<Vec<Position>>,
}

impl<'a> Selection<'a> {
    /// Selects the resources in `layout` to compile, skipping unchanged resources. `previous` is
    /// the index of the last submitted template. If `previous` is empty, all resources are
    /// selected.
    pub(super) fn new(layout: &'a SourceLayout<'a>, previous: &'a SourceIndex) -> Self {
        let entries = &layout.entries;
        let mut this = Self {
            layout,
            previous,
            included: Vec::new(),
            removed: Vec::new(),
            reused: vec![None; entries.len()],
            successors: Vec::with_capacity(previous.resources.len()),
            included_by_name: OnceCell::new(),
            all_by_name: OnceCell::new(),
            shared: Cell::new(None),
            pinned: RefCell::default(),
        };
        let mut next = 0;
        let resources = previous.names.split('\n').zip(&previous.resources);
        for (before, (name, resource)) in (0..).zip(resources) {
            let successor = match entries.get(next as usize) {
                Some(entry) if entry.name == name => Some(next),
                _ => this.all_by_name().get(entries, name),
            };
            this.successors.push(successor);
            let Some(at) = successor else {
                this.removed.push(name.into());
                continue;
            };
            next = at + 1;
            let entry = &entries[at as usize];
            let is_reusable = !resource.is_pinned && !entry.is_required;
            if is_reusable && previous.hasher.hash_one(entry.text) == resource.hash {
                this.reused[at as usize] = Some(before);
            }
        }
        this.removed.sort_unstable();
        this.included = Vec::from_iter((0..entries.len()).filter(|at| this.reused[*at].is_none()));
        this
    }

    pub(super) fn has_duplicate_names(&self) -> bool {
        let count = self.layout.entries.len();
        let has_additions = self.successors.len() - self.removed.len() < count;
        has_additions && self.all_by_name().has_duplicates
    }

    fn all_by_name(&self) -> &NameTable {
        (self.all_by_name)
            .get_or_init(|| NameTable::new(&self.layout.entries, 0..self.layout.entries.len()))
    }

    /// Returns the index of the entry `name`.
    pub(super) fn find(&self, name: &str) -> Option<usize> {
        let entries = &self.layout.entries;
        let included = || NameTable::new(entries, self.included.iter().copied());
        let found = self
            .included_by_name
            .get_or_init(included)
            .get(entries, name);
        Some(found.or_else(|| self.all_by_name().get(entries, name))? as usize)
    }

    /// Builds the index of the whole template from the newly compiled resources in `declared` and
    /// the previous index of the skipped resources. Returns `None` if the template cannot be
    /// indexed, or if a skipped resource might now compile differently.
    pub(super) fn index(
        &self,
        declared: &StackDeclaration,
        warnings: &[v1::Problem],
        limits: &Limits,
    ) -> Option<SourceIndex> {
        let previous = self.previous;
        let bytes: usize = declared.resources.iter().map(compiled_bytes).sum();
        let mut index = SourceIndex {
            hasher: previous.hasher.clone(),
            inputs: previous.inputs,
            shared: self.shared.get()?,
            parameters: declared.parameters.digest,
            compiled_bytes: previous.compiled_bytes + bytes,
            types: previous.types.clone(),
            ..SourceIndex::default()
        };
        let is_exact = (index.shared, index.parameters) == (previous.shared, previous.parameters);
        if (self.is_partial() && !is_exact)
            || index.compiled_bytes > limits.compiled_bytes
            || warnings.len() >= limits.problems
        {
            return None;
        }
        self.add_resources(&declared.resources, &mut index)?;
        let positions = warnings.iter().map(|it| Position {
            line: it.line,
            column: it.column,
        });
        for position in positions.chain(self.pinned.take()) {
            // Mark the resource at source `position` so that later submissions always recompile it.
            // If `position` is exactly at a resource's key, mark the preceding resource too: the
            // parser can report an empty value at the position of the next key.
            let entries = &self.layout.entries;
            let start = entries.partition_point(|it| it.position < position);
            let end = entries.partition_point(|it| it.position <= position);
            for resource in &mut index.resources[start.saturating_sub(1)..end] {
                resource.is_pinned = true;
            }
        }
        Some(index)
    }

    fn add_resources(&self, compiled: &[SetResource], index: &mut SourceIndex) -> Option<()> {
        let (entries, previous) = (&self.layout.entries, self.previous);
        let mut by_entry = vec![None; entries.len()];
        for resource in compiled {
            by_entry[self.find(&resource.name)?] = Some(resource);
        }
        let name_bytes = entries.iter().map(|it| it.name.len() + 1).sum();
        index.names.reserve_exact(name_bytes);
        index.resources.reserve_exact(entries.len());
        for (at, entry) in entries.iter().enumerate() {
            let (hash, type_id) = if let Some(before) = self.reused[at] {
                for needed in previous.dependencies(before as usize) {
                    // This resource was not recompiled, because its source is unchanged. That is
                    // valid only if all its dependencies still exist with the same types.
                    // Otherwise, return `None` to force a full compilation.
                    let successor = self.successors[*needed as usize]?;
                    if let Some(compiled) = by_entry[successor as usize]
                        && type_name(compiled) != previous.type_name(*needed as usize)
                    {
                        return None;
                    }
                    index.edges.push(successor);
                }
                let resource = previous.resources[before as usize];
                (resource.hash, resource.type_id)
            } else {
                let compiled = by_entry[at]?;
                if let Some(definition) = &compiled.definition {
                    let referenced = definition.references.iter().map(|it| &it.resource);
                    for name in referenced.chain(&definition.depends_on) {
                        index.edges.push(self.find(name)? as u32);
                    }
                }
                let type_id = index.intern_type(type_name(compiled))?;
                (index.hasher.hash_one(entry.text), type_id)
            };
            index.names.extend([entry.name, "\n"]);
            index.resources.push(IndexedResource {
                hash,
                edges_end: index.edges.len().try_into().ok()?,
                type_id,
                is_pinned: entry.is_required,
            });
        }
        index.edges.shrink_to_fit();
        Some(())
    }
}

fn type_name(resource: &SetResource) -> Option<&Text> {
    resource.definition.as_ref().map(|it| &it.type_name)
}

fn compiled_bytes(resource: &SetResource) -> usize {
    resource.fragment.bytes.len() + resource.definition.as_ref().map_or(0, |it| it.body.len())
}

impl ExcerptContext for Selection<'_> {
    fn is_partial(&self) -> bool {
        self.included.len() < self.layout.entries.len()
    }

    fn omitted(&self, name: &str) -> Option<OmittedResource<'_>> {
        if !self.is_partial() {
            return None;
        }
        let before = self.reused[self.find(name)?]?;
        Some(match self.previous.type_name(before as usize) {
            Some(type_name) => OmittedResource::Defined(type_name),
            None => OmittedResource::Disabled,
        })
    }

    fn names(&self) -> Box<dyn Iterator<Item = &str> + '_> {
        Box::new(self.layout.entries.iter().map(|entry| entry.name))
    }

    fn start(&self, shared: &str, keys: &mut dyn Iterator<Item = (&str, Position)>) {
        let is_confirmed = self.layout.matches(&self.included, keys);
        (self.shared).set(is_confirmed.then(|| self.previous.hasher.hash_one(shared)));
    }

    fn pin(&self, position: Position) {
        self.pinned.borrow_mut().push(position);
    }
}
