//! The option `-exclude`.

use std::collections::{BTreeMap, BTreeSet};

use anneal_tf_modules::address::{AbsResource, ConfigResource, InstanceAddress, Target};
use anneal_tf_syntax::Diagnostic;

use super::{Mode, Walk};
use crate::graph::NodeId;

impl Walk<'_> {
    /// Takes the excluded nodes out of the walk, and records the excluded blocks in the plan. Must
    /// be called before any stored object is claimed.
    pub(super) fn exclude(&mut self, providers: &[NodeId]) {
        if self.options.excludes.is_empty() {
            return;
        }
        self.plan.coverage.excludes = self.options.excludes.clone();
        if self.mode == Mode::Destroy {
            self.spare_dependencies();
        } else {
            let excluded = self.graph.excluded(&self.options.excludes);
            self.selected = self.graph.select_except(&excluded, providers);
            self.plan.coverage.excluded = self.excluded_blocks(&excluded);
        }
        self.postpone_excluded_moves();
    }

    fn is_named(&self, address: &InstanceAddress) -> bool {
        (self.options.excludes.iter()).any(|exclude| exclude.contains(address))
    }

    /// Returns the blocks of the `excluded` nodes, and the removed blocks whose provider or module
    /// depends on an excluded resource.
    fn excluded_blocks(&self, excluded: &[bool]) -> BTreeSet<ConfigResource> {
        let graph = self.graph;
        let nodes = graph.order().filter(|id| excluded[*id]);
        let mut blocks: BTreeSet<_> = nodes.filter_map(|id| graph.config_resource(id)).collect();
        for (address, moved) in &self.unclaimed {
            let block = address.config_resource();
            let provider = graph.providers.get(&moved.object.provider.config).copied();
            let module = graph.find_module(block.module.names());
            let expansion = module.map(|id| graph.modules[id].expand);
            if graph.find_resource(&block).is_none()
                && provider.into_iter().chain(expansion).any(|id| excluded[id])
            {
                blocks.insert(block);
            }
        }
        blocks
    }

    /// Excludes what the excluded objects depend on, transitively, according to either the
    /// configuration or the state. A dependency within a module counts only in the same instance
    /// of that module.
    fn spare_dependencies(&mut self) {
        let mut edges = BTreeMap::<_, BTreeSet<_>>::new();
        for (block, dependencies) in &self.plan.dependencies {
            edges.insert(block.clone(), dependencies.iter().collect());
        }
        let mut pending = BTreeSet::new();
        for (address, moved) in &self.unclaimed {
            let known = edges.entry(address.config_resource()).or_default();
            known.extend(moved.object.dependencies.iter());
            if self.is_named(address) {
                pending.insert((address.config_resource(), Some(&address.module)));
            }
        }
        let coverage = &mut self.plan.coverage;
        while let Some((block, module)) = pending.pop_first() {
            for &dependency in edges.get(&block).into_iter().flatten() {
                let module = module.filter(|_| dependency.module == block.module);
                let is_new = match module {
                    Some(module) => coverage.spared.insert(AbsResource {
                        module: module.clone(),
                        resource: dependency.resource.clone(),
                    }),
                    None => coverage.excluded.insert(dependency.clone()),
                };
                pending.extend(is_new.then(|| (dependency.clone(), module)));
            }
        }
    }

    /// Leaves an indirectly excluded object at its old address. Rejects an exclusion that names
    /// either end of a move, because the user may mean the object or the address.
    fn postpone_excluded_moves(&mut self) {
        for (address, moved) in &self.unclaimed {
            let Some(previous) = &moved.previous_address else {
                continue;
            };
            if self.is_named(previous) || self.is_named(address) {
                let summary =
                    format!("-exclude leaves out the move of `{previous}` to `{address}`");
                let hint = "Exclude neither address, or apply the move first.";
                (self.report).push(Diagnostic::error(summary).with_detail(hint));
            } else if self.plan.coverage.excludes_instance(address) {
                self.plan.coverage.unmoved.insert(previous.clone());
            }
        }
    }

    pub(super) fn check_excludes(&self) {
        if !self.options.excludes.is_empty() {
            self.report.push(
                Diagnostic::warning("the plan is limited by -exclude").with_detail(
                    "The plan may omit changes to the excluded resources, and to the resources and \
                     outputs that are related to them.",
                ),
            );
        }
        for exclude in &self.options.excludes {
            let is_declared = match exclude {
                Target::Instance(address) => (self.plan.resource_keys)
                    .get(&address.abs_resource())
                    .is_some_and(|keys| keys.contains(&address.key)),
                _ => (self.plan.dependencies.keys()).any(|block| exclude.may_contain(block)),
            };
            let mut stored = self.stored.values().flatten();
            if !is_declared && !stored.any(|address| exclude.contains(address)) {
                let summary = format!("-exclude={exclude} matches no resource");
                self.report.push(Diagnostic::warning(summary));
            }
        }
    }
}
