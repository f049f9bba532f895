//! Supports incremental compilation in the passes that run after templates and groups are expanded.
//!
//! An unchanged block (a nested template, or a range of group members) is skipped, and so has no
//! compiled resources. A pass reads the block's saved summary instead.
//!
//! A pass may also need to modify a block, for example to add a dependency. Each block has a
//! `context` digest that covers these modifications. If the digest differs from the earlier
//! compilation, the block must be recompiled.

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

/// The `get_attr` and `get_resource` references that cross a block boundary, keyed by block index.
/// Each reference is `outgoing` for the block that makes it, and `incoming` for the block that
/// contains its target.
#[derive(Default)]
pub(crate) struct Requests {
    outgoing: BTreeMap<usize, BTreeSet<Reference>>,
    incoming: BTreeMap<usize, BTreeSet<Reference>>,
}

impl Requests {
    /// Records that `from` references `resource`. `attribute` is the attribute being read, or
    /// `None` for the resource's id. Ignores references within a block.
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
        // A nested template or group is compiled with only the attributes that something
        // references, so a new reference changes its definition. Other resources are unaffected.
        // Track incoming references only for blocks that contain a nested template or group.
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
    /// Yields the names of the resources referenced by the skipped blocks in `self.list[first..]`.
    /// References within a block are not included.
    pub(crate) fn referenced_since(&self, first: usize) -> impl Iterator<Item = &String> {
        skipped(&self.list[first..]).flat_map(|it| &it.expansion.referenced)
    }

    /// Records that the blocks in `self.list[first..]` inherit `settings` from their enclosing
    /// template or group. The settings are added to each block's `context` digest, so changing them
    /// forces the block to be recompiled.
    pub(crate) fn inherit_since(&mut self, first: usize, settings: &impl Debug) {
        if first < self.list.len() {
            let digest = Hasher::default().add(settings).finish();
            for block in &mut self.list[first..] {
                block.context.add_bytes(&digest);
            }
        }
    }

    /// Prevents incremental compilation from skipping the blocks in `self.list[first..]`.
    pub(crate) fn reject_since(&mut self, first: usize) {
        for block in &mut self.list[first..] {
            block.is_rejected = true;
        }
    }

    /// Saves the names and dependencies of the compiled resources in their blocks' summaries, so
    /// that a later compilation can skip those blocks.
    ///
    /// Call this after expansion, but before `join` adds the definitions that represent nested
    /// templates and groups.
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

    /// Looks up the resource `name` in the skipped blocks. Returns a slice that starts with its
    /// summary and continues to the end of its block, or `None` if not found.
    pub(super) fn skipped_from(&self, name: &str) -> Option<&[ResourceSummary]> {
        let block = &self.list[*self.by_id.owner(name)?];
        skipped([block]).next()?.resources_from(name)
    }

    /// Returns whether the resource `name` exists, but was skipped as unchanged by this incremental
    /// compilation.
    pub(crate) fn is_skipped(&self, name: &str) -> bool {
        self.skipped_resource(name).is_some()
    }

    /// Returns `(last, needed)` for the skipped blocks under the path `prefix`. `last` names the
    /// resources that have no dependents within their block. `needed` names the resources outside
    /// each block that the block depends on.
    pub(crate) fn final_and_needed(&self, prefix: &str) -> (Vec<&str>, Vec<&str>) {
        let (mut last, mut needed) = (Vec::new(), Vec::new());
        for summary in skipped(self.by_id.below(prefix).map(|(_, at)| &self.list[*at])) {
            let own = summary.resources.iter().filter(|it| it.is_final);
            last.extend(own.map(|it| &*it.name));
            needed.extend(summary.needed.iter().map(String::as_str));
        }
        (last, needed)
    }

    /// Returns the `get_attr` and `get_resource` references made by the resources that incremental
    /// compilation skipped. Excludes references within the same block.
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

    /// Returns whether any resource, compiled or in a skipped block, can have an implicit
    /// dependency.
    pub(crate) fn has_implicit_dependent(
        &self,
        resources: &[CompiledResource],
        rules: &ImplicitRules,
    ) -> bool {
        let compiled = resources.iter().flat_map(|it| &it.definition);
        let types = skipped(&self.list).flat_map(|summary| &summary.expansion.types);
        let mut types = compiled.map(|it| &it.type_name).chain(types);
        types.any(|name| rules.can_be_dependent(name))
    }

    /// Ensures that skipping a block cannot lose an implicit dependency.
    ///
    /// Suppose that a rule makes resources of type A depend on resources of type B. A block that
    /// contains a B is never skipped. A block that contains an A is recompiled if the Bs change,
    /// because its `context` digest covers all of them.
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
            // An implicit dependency rule may follow a reference and read the properties of a
            // resource outside this block. No digest would detect a change to those properties, so
            // in that case the block must never be skipped.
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
