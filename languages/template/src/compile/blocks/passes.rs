//! Lets the compiler passes that run after expansion work with skipped blocks. A skipped block has
//! no compiled resources, so a pass reads the block's summary instead. Each pass also hashes its
//! effect on a block into the block's context, which later shows whether skipping was valid.

use std::borrow::Cow;
use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Debug;
use std::sync::Arc;

use anneal_definition::lookup::LookupTable;
use anneal_definition::order::dependency_names;
use anneal_definition::{CompiledResource, Reference};

use super::index::{ResourceSummary, Summary};
use super::{Block, Blocks, Hasher};
use crate::implicit::{ImplicitRules, Resource};

/// The references to attributes and ids that cross a block boundary, by block index. `outgoing`
/// holds a block's references to outside resources, and `incoming` holds the references from
/// outside to the block's resources.
#[derive(Default)]
pub(crate) struct Requests {
    outgoing: BTreeMap<usize, BTreeSet<Reference>>,
    incoming: BTreeMap<usize, BTreeSet<Reference>>,
}

impl Requests {
    /// Records that the resource `from` references `attribute` of `resource`, or the id of
    /// `resource` if `attribute` is `None`. Ignores references within a block.
    pub(crate) fn add(
        &mut self,
        blocks: &Blocks,
        from: &str,
        resource: &str,
        attribute: Option<&String>,
    ) {
        let (source, target) = (blocks.by_id.owner(from), blocks.by_id.owner(resource));
        if source == target {
            return;
        }
        // An incoming reference can change only the definition of a nested template or group, so
        // ignore the reference if the target block contains neither.
        let target = target.filter(|at| blocks.list[**at].summary.expansion.has_composites);
        for (block, requests) in [(source, &mut self.outgoing), (target, &mut self.incoming)] {
            if let Some(block) = block {
                requests.entry(*block).or_default().insert(Reference {
                    resource: resource.to_owned(),
                    attribute: attribute.cloned(),
                });
            }
        }
    }
}

fn skipped<'b>(blocks: impl IntoIterator<Item = &'b Block>) -> impl Iterator<Item = &'b Summary> {
    let skipped = blocks.into_iter().filter(|block| block.is_skipped());
    skipped.map(|block| &*block.summary)
}

impl Blocks {
    /// Returns the names of the outside resources that skipped blocks reference. Considers only the
    /// blocks at index `first` or later.
    pub(crate) fn referenced_since(&self, first: usize) -> impl Iterator<Item = &String> {
        skipped(&self.list[first..]).flat_map(|it| &it.expansion.referenced)
    }

    /// Hashes the `settings` inherited from a nested template or group into the context of each
    /// block at index `first` or later. A change in the settings then invalidates those blocks.
    pub(crate) fn inherit_since(&mut self, first: usize, settings: &impl Debug) {
        if first < self.list.len() {
            let digest = Hasher::default().add(settings).finish();
            for block in &mut self.list[first..] {
                block.context.add_bytes(&digest);
            }
        }
    }

    /// Marks the blocks at index `first` or later as not reusable, so that they must be compiled.
    pub(crate) fn reject_since(&mut self, first: usize) {
        for block in &mut self.list[first..] {
            block.is_rejected = true;
        }
    }

    /// Stores the resource names and dependencies of each block that was not skipped in the block's
    /// summary. Must be called after nested templates and groups are expanded, but before they get
    /// their own definitions.
    pub(crate) fn record_resources(&mut self, resources: &[CompiledResource]) {
        for block in &mut self.list {
            let Some(own) = block.range.clone().map(|range| &resources[range]) else {
                continue;
            };
            let definitions = own.iter().filter_map(|it| it.definition.as_ref());
            let needed: BTreeSet<&str> = definitions.flat_map(dependency_names).collect();
            let summary = Arc::make_mut(&mut block.summary);
            let describe = |resource: &CompiledResource| ResourceSummary {
                name: resource.name.as_str().into(),
                depth: 0,
                is_final: resource.definition.is_some() && !needed.contains(&*resource.name),
            };
            summary.resources = own.iter().map(describe).collect();
            (summary.resources).sort_unstable_by(|a, b| a.name.cmp(&b.name));
            let outside = needed.into_iter().filter(|name| !block.id.contains(name));
            summary.needed = outside.map(str::to_owned).collect();
        }
    }

    pub(super) fn skipped_resource(&self, name: &str) -> Option<&ResourceSummary> {
        self.skipped_from(name)?.first()
    }

    /// Returns the skipped resource `name`, followed by the remaining resources of its block.
    pub(super) fn skipped_from(&self, name: &str) -> Option<&[ResourceSummary]> {
        let block = &self.list[*self.by_id.owner(name)?];
        skipped([block]).next()?.resources_from(name)
    }

    /// Returns whether a skipped block declares the resource `name`.
    pub(crate) fn is_skipped(&self, name: &str) -> bool {
        self.skipped_resource(name).is_some()
    }

    /// Returns two lists of names for the skipped blocks under the path `prefix`: the resources on
    /// which nothing else in their block depends, and the outside resources on which the blocks
    /// depend.
    pub(crate) fn final_and_needed(&self, prefix: &str) -> (Vec<&str>, Vec<&str>) {
        let (mut last, mut needed) = (Vec::new(), Vec::new());
        for summary in skipped(self.by_id.below(prefix).map(|(_, at)| &self.list[*at])) {
            let own = summary.resources.iter().filter(|it| it.is_final);
            last.extend(own.map(|it| &*it.name));
            needed.extend(summary.needed.iter().map(String::as_str));
        }
        (last, needed)
    }

    /// Returns the references from skipped blocks to the attributes and ids of outside resources.
    pub(crate) fn skipped_requests(&self) -> impl Iterator<Item = &Reference> {
        skipped(&self.list).flat_map(|summary| &summary.requests)
    }

    pub(crate) fn record_requests(&mut self, requests: Requests) {
        for (at, outgoing) in requests.outgoing {
            Arc::make_mut(&mut self.list[at].summary).requests = outgoing;
        }
        for (at, incoming) in requests.incoming {
            for request in incoming {
                let context = &mut self.list[at].context;
                context.add_bytes(request.resource.as_bytes());
                context.add(&request.attribute);
            }
        }
    }

    /// Makes incremental compilation account for implicit dependencies. Hashes all resources that
    /// can be the target of such a dependency into the context of each block that can depend on
    /// them. A block that contains a possible target is never skipped.
    pub(crate) fn record_implicit(
        &mut self,
        resources: &[CompiledResource],
        rules: &ImplicitRules,
    ) {
        let mut dependents = Vec::new();
        for block in &mut self.list {
            let types = &block.summary.expansion.types;
            block.is_rejected |= types.iter().any(|name| rules.can_be_dependency(name));
            if types.iter().any(|name| rules.can_be_dependent(name)) {
                dependents.push(block);
            }
        }
        if dependents.is_empty() {
            return;
        }
        let bodies: LookupTable<&str, &[u8]> = defined(resources)
            .map(|(name, it)| (name, it.body))
            .collect();
        let body = |name: &str| bodies.get(name).map(|body| Cow::Borrowed(*body));
        let candidates: BTreeMap<_, _> = defined(resources)
            .filter(|(_, it)| rules.can_be_dependency(it.type_name))
            .map(|(name, it)| (name, (it.type_name, rules.offered_values(it, &body))))
            .collect();
        let candidates = Hasher::default().add(&candidates).finish();
        for block in dependents {
            block.context.add_bytes(&candidates);
            // An implicit dependency rule can follow a reference and read another resource's body.
            // If that resource is outside the block, the context digest would miss a change to the
            // body, so the block cannot be reused.
            let reads_outside = Cell::new(false);
            let watched = |name: &str| {
                reads_outside.set(reads_outside.get() || !block.id.contains(name));
                body(name)
            };
            for (_, resource) in defined(&resources[block.range.clone().unwrap_or_default()]) {
                rules.compared_values(resource, &watched);
            }
            block.is_rejected |= reads_outside.get();
        }
    }
}

fn defined(resources: &[CompiledResource]) -> impl Iterator<Item = (&str, Resource<'_>)> {
    let numbered = resources.iter().enumerate();
    numbered.filter_map(|(at, it)| Some((&*it.name, Resource::new(at, it.definition.as_ref()?))))
}
