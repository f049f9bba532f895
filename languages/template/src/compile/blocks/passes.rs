//! Connects blocks to the passes that follow their expansion. A pass reads the summaries of skipped
//! blocks, and adds its own effect to the context of every block.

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

/// The requests for attributes and ids that cross the boundary of a block, by block index.
#[derive(Default)]
pub(crate) struct Requests {
    outgoing: BTreeMap<usize, BTreeSet<Reference>>,
    incoming: BTreeMap<usize, BTreeSet<Reference>>,
}

impl Requests {
    /// Records that the resource `from` needs an attribute of `resource`, or else its id.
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
        // Requests affect only the definitions of composites.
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
    /// Returns the resources that are referenced by the skipped blocks from index `first` on.
    pub(crate) fn referenced_since(&self, first: usize) -> impl Iterator<Item = &String> {
        skipped(&self.list[first..]).flat_map(|it| &it.expansion.referenced)
    }

    /// Records the settings that a composite passes on to the blocks from index `first` on.
    pub(crate) fn inherit_since(&mut self, first: usize, settings: &impl Debug) {
        if first < self.list.len() {
            let digest = Hasher::default().add(settings).finish();
            for block in &mut self.list[first..] {
                block.context.add_bytes(&digest);
            }
        }
    }

    /// Prevents the skipping of the blocks from index `first` on.
    pub(crate) fn reject_since(&mut self, first: usize) {
        for block in &mut self.list[first..] {
            block.is_rejected = true;
        }
    }

    /// Records the resources of the compiled blocks. Must be called after the expansion, and before
    /// composites get their definitions.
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

    /// Returns the final resources and the dependencies of the skipped blocks below `prefix`.
    pub(crate) fn final_and_needed(&self, prefix: &str) -> (Vec<&str>, Vec<&str>) {
        let (mut last, mut needed) = (Vec::new(), Vec::new());
        for summary in skipped(self.by_id.below(prefix).map(|(_, at)| &self.list[*at])) {
            let own = summary.resources.iter().filter(|it| it.is_final);
            last.extend(own.map(|it| &*it.name));
            needed.extend(summary.needed.iter().map(String::as_str));
        }
        (last, needed)
    }

    /// Returns the attributes and ids that the skipped blocks request.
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

    /// Adds all candidates for implicit dependencies to the context of the blocks that can have
    /// such dependencies. A block that contains a candidate is never skipped.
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
            // A rule can follow a reference, but the context does not cover the referenced body.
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
