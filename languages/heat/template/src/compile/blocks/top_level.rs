//! Skips the unchanged resources of the root template, without parsing them.
//!
//! The source is split into one entry per resource. Entries that match the earlier compilation are
//! *omitted*: they are replaced with whitespace, and the remaining *excerpt* is compiled.
//!
//! An ordinary resource needs only its own source, the stack-wide inputs and the types of its
//! dependencies. A resource that needs more is *pinned*, and is never omitted.

mod index;
mod names;

use std::cell::{Cell, OnceCell, RefCell};

use anneal_definition::excerpt::SourceLayout;
use anneal_definition::nested::is_nested;
use anneal_definition::order::dependency_names;
use anneal_definition::{Compiled, CompiledResource, Input, Position};

use self::index::IndexedResource;
pub(super) use self::index::TopLevelIndex;
use self::names::NameTable;
use super::Digest;
use crate::tree::split;

/// Templates with fewer resources compile in about a millisecond, and are not indexed.
const MIN_INDEXED_RESOURCES: usize = 100;
/// If more than this percentage of the resources must be compiled, none is omitted. An attempt may
/// have to be repeated, and this limit bounds the wasted work.
const MAX_EXCERPT_PERCENT: usize = 25;
/// Estimated temporary memory for selecting and indexing a resource, in bytes.
const SELECTION_BYTES_PER_RESOURCE: usize = 128;

/// Splits the root template into its resources. Returns `None` if the template is not indexed.
pub(super) fn layout<'t>(input: &Input<'t>) -> Option<SourceLayout<'t>> {
    let unrelated = ["description", "moved", "outputs"];
    let layout = split(input.template.text, "resources", &unrelated, input.limits)?;
    let count = layout.entries.len();
    let bytes = count * SELECTION_BYTES_PER_RESOURCE;
    (count >= MIN_INDEXED_RESOURCES && input.limits.memory.grants(bytes)).then_some(layout)
}

/// Records which resources of the root template are compiled, and which are omitted. A resource is
/// identified by its *entry*, an index into `layout.entries`.
pub(crate) struct Selection<'a> {
    pub(crate) layout: &'a SourceLayout<'a>,
    previous: &'a TopLevelIndex,
    /// The entries to compile, in ascending order.
    included: Vec<usize>,
    /// For each entry, its index in `previous` if the entry is omitted.
    reused: Vec<Option<u32>>,
    /// For each resource in `previous`, the entry with the same name, or `None` if the resource was
    /// removed.
    successors: Vec<Option<u32>>,
    included_by_name: OnceCell<NameTable>,
    /// A name table of all entries. Built on first use, because many changes never look up an
    /// omitted resource.
    all_by_name: OnceCell<NameTable>,
    /// Digest of the stack-wide inputs. `None` unless the resources can be compiled separately, and
    /// the parser has confirmed `layout`.
    key: Cell<Option<Digest>>,
    pinned: RefCell<Vec<Position>>,
}

impl<'a> Selection<'a> {
    /// Selects the entries that differ from `previous`. An empty index selects all entries.
    pub(super) fn new(layout: &'a SourceLayout<'a>, previous: &'a TopLevelIndex) -> Self {
        let entries = &layout.entries;
        let mut this = Self {
            layout,
            previous,
            included: Vec::new(),
            reused: vec![None; entries.len()],
            successors: Vec::with_capacity(previous.resources.len()),
            included_by_name: OnceCell::new(),
            all_by_name: OnceCell::new(),
            key: Cell::new(None),
            pinned: RefCell::default(),
        };
        let mut next = 0;
        for (before, (name, resource)) in (0..).zip(previous.names().zip(&previous.resources)) {
            let successor = match entries.get(next as usize) {
                Some(entry) if entry.name == name => Some(next),
                _ => this.all_by_name().get(entries, name),
            };
            this.successors.push(successor);
            let Some(at) = successor else { continue };
            next = at + 1;
            let entry = &entries[at as usize];
            let is_reusable = !resource.is_pinned && !entry.is_required;
            if is_reusable && previous.seed.hash(entry.text) == resource.hash {
                this.reused[at as usize] = Some(before);
            }
        }
        this.included = Vec::from_iter((0..entries.len()).filter(|at| this.reused[*at].is_none()));
        this
    }

    /// Returns whether the excerpt is small enough, and hides no repeated name from the parser.
    pub(super) fn is_usable(&self) -> bool {
        let count = self.layout.entries.len();
        let has_additions = self.successors.iter().flatten().count() < count;
        self.included.len() * 100 <= count * MAX_EXCERPT_PERCENT
            && !(has_additions && self.all_by_name().has_duplicates)
    }

    pub(crate) fn omitted_count(&self) -> usize {
        self.layout.entries.len() - self.included.len()
    }

    pub(crate) fn is_partial(&self) -> bool {
        self.omitted_count() > 0
    }

    /// Returns an upper bound on the compiled size of the omitted resources, in bytes.
    pub(crate) fn omitted_bytes(&self) -> usize {
        self.previous.compiled_bytes
    }

    /// Returns the source without the omitted resources, or `None` if none is omitted.
    pub(crate) fn excerpt(&self) -> Option<String> {
        (self.is_partial()).then(|| self.layout.excerpt(&self.included))
    }

    /// Records `key`, the digest of the stack-wide inputs. `parsed` yields the name and position of
    /// each resource that the parser found. Returns `false` if those differ from the layout, or if
    /// an omitted resource was compiled from other inputs.
    pub(crate) fn confirm<'n>(
        &self,
        key: Digest,
        parsed: impl Iterator<Item = (&'n str, Position)>,
    ) -> bool {
        let is_confirmed = self.layout.matches(&self.included, parsed)
            && (!self.is_partial() || key == self.previous.key);
        self.key.set(is_confirmed.then_some(key));
        is_confirmed
    }

    /// Forbids omitting resources, both in this compilation and in the next.
    pub(crate) fn reject(&self) {
        self.key.set(None);
    }

    /// Makes later compilations include the resource at `position` even if its source is unchanged.
    pub(crate) fn pin(&self, position: Position) {
        self.pinned.borrow_mut().push(position);
    }

    fn all_by_name(&self) -> &NameTable {
        let entries = &self.layout.entries;
        let build = || NameTable::new(entries, 0..entries.len(), self.previous.seed);
        self.all_by_name.get_or_init(build)
    }

    fn find(&self, name: &str) -> Option<usize> {
        let entries = &self.layout.entries;
        let build = || NameTable::new(entries, self.included.iter().copied(), self.previous.seed);
        let found = self.included_by_name.get_or_init(build).get(entries, name);
        Some(found.or_else(|| self.all_by_name().get(entries, name))? as usize)
    }

    /// Returns the entry of the resource `name`, if that resource is omitted.
    pub(crate) fn omitted(&self, name: &str) -> Option<usize> {
        if !self.is_partial() || is_nested(name) {
            return None;
        }
        self.find(name).filter(|entry| self.is_omitted(*entry))
    }

    pub(super) fn is_omitted(&self, entry: usize) -> bool {
        self.reused[entry].is_some()
    }

    /// Returns the resolved type of an omitted entry, or `None` if a condition disables the entry.
    pub(crate) fn type_name(&self, entry: usize) -> Option<&str> {
        self.previous.type_name(self.reused[entry]? as usize)
    }

    /// Returns the entries on which an omitted entry depends.
    pub(super) fn dependencies(&self, entry: usize) -> Vec<usize> {
        let before = self.reused[entry].into_iter();
        let needed = before.flat_map(|before| self.previous.dependencies(before as usize));
        let entries = needed.filter_map(|needed| self.successors[*needed as usize]);
        entries.map(|entry| entry as usize).collect()
    }

    /// Returns whether the resource at index `before` of the earlier index is known to be declared
    /// still.
    pub(super) fn keeps(&self, before: usize) -> bool {
        self.successors.get(before).is_some_and(Option::is_some)
    }

    /// Builds the index of the whole template, from `compiled` and the earlier index. Returns
    /// `None` if the template cannot be indexed, or an omitted resource might now compile
    /// differently.
    pub(super) fn index(&self, compiled: &Compiled) -> Option<TopLevelIndex> {
        let mut index = TopLevelIndex {
            key: self.key.get()?,
            compiled_bytes: self.previous.compiled_bytes,
            types: self.previous.types.clone(),
            ..TopLevelIndex::new(self.previous.seed)
        };
        let entries = &self.layout.entries;
        let mut by_entry = vec![None; entries.len()];
        for resource in compiled.resources.iter().filter(|it| !is_nested(&it.name)) {
            by_entry[self.find(&resource.name)?] = Some(resource);
        }
        self.add_resources(&by_entry, &mut index)?;
        // Omitting a resource would lose its warnings.
        let warned = compiled.warnings.iter().map(|warning| Position {
            line: warning.line,
            column: warning.column,
        });
        for position in warned.chain(self.pinned.take()) {
            // If `position` is exactly at a resource's key, pin the preceding resource too: the
            // parser can report an empty value at the position of the next key.
            let start = entries.partition_point(|entry| entry.position < position);
            let end = entries.partition_point(|entry| entry.position <= position);
            for resource in &mut index.resources[start.saturating_sub(1)..end] {
                resource.is_pinned = true;
            }
        }
        Some(index)
    }

    fn add_resources(
        &self,
        by_entry: &[Option<&CompiledResource>],
        index: &mut TopLevelIndex,
    ) -> Option<()> {
        let (entries, previous) = (&self.layout.entries, self.previous);
        let name_bytes = entries.iter().map(|entry| entry.name.len() + 1).sum();
        index.names.reserve_exact(name_bytes);
        index.resources.reserve_exact(entries.len());
        for (at, entry) in entries.iter().enumerate() {
            let (hash, type_id) = if let Some(before) = self.reused[at] {
                // Omitting the resource was valid only if all its dependencies still exist, with
                // the same types.
                for needed in previous.dependencies(before as usize) {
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
                if !compiled.fragment.nests {
                    for name in compiled.definition.iter().flat_map(dependency_names) {
                        index.edges.push(self.find(name)? as u32);
                    }
                    index.compiled_bytes += compiled_bytes(compiled);
                }
                let type_id = index.intern_type(type_name(compiled))?;
                (index.seed.hash(entry.text), type_id)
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

/// Returns the type of an ordinary resource, or `None` for a disabled resource, a nested template
/// or a group.
fn type_name(resource: &CompiledResource) -> Option<&str> {
    let definition = resource.definition.as_ref()?;
    (!resource.fragment.nests).then_some(&*definition.type_name)
}

fn compiled_bytes(resource: &CompiledResource) -> usize {
    let body = resource.definition.as_ref().map_or(0, |it| it.body.len());
    body + resource.fragment.text.len() + resource.fragment.metadata.len()
}
