//! Implements incremental planning. In a module instance that is expected to be unchanged, skips
//! the pure blocks that the rest of the plan does not need (its [interior](crate::interior)). Also
//! records the values that those blocks depend on, so that the caller can detect changes.

use std::collections::{BTreeMap, BTreeSet};

use super::Walk;
use super::task::InstanceTask;
use crate::graph::{ModuleId, NodeId, NodeKind};
use crate::interior::{Input, InputName};
use crate::scope::Site;

impl Walk<'_> {
    pub(super) fn is_omitted(&self, id: NodeId, site: Site) -> bool {
        self.is_interior[id] && self.values.module(site).is_omitted
    }

    pub(super) fn note_unsettled(&mut self, task: &InstanceTask<'_>) {
        if self.is_interior[task.detail.id] && !task.is_settled {
            let path = &self.graph.modules[task.detail.site.module].config.path;
            let interior = self.plan.interiors.entry(path.clone()).or_default();
            interior.unsettled.insert(task.address.module.clone());
        }
    }

    pub(super) fn describe_interiors(&mut self) {
        let graph = self.graph;
        let mut boundaries = BTreeMap::<ModuleId, BTreeSet<NodeId>>::new();
        for id in graph.order().filter(|id| self.is_interior[*id]) {
            let node = &graph.nodes[id];
            let boundary = boundaries.entry(node.module).or_default();
            for &outer in node
                .dependencies
                .iter()
                .filter(|it| !self.is_interior[**it])
            {
                let module = &graph.modules[graph.nodes[outer].module];
                if outer == module.close {
                    boundary.extend(module.outputs.values())
                } else {
                    boundary.extend([outer])
                }
            }
            if let Some(resource) = node.resource()
                && let NodeKind::Provider(provider) = &graph.nodes[resource.provider].kind
            {
                let path = graph.modules[node.module].config.path.clone();
                let blocks = &mut self.plan.interiors.entry(path).or_default().blocks;
                blocks.insert(resource.block.address.clone(), provider.address.clone());
            }
        }
        for (module, boundary) in boundaries {
            let describe = |site| {
                let address = self.values.module(site).address.clone();
                (address, self.inputs(site, &boundary))
            };
            let inputs = self.values.sites(module).map(describe).collect();
            let path = &graph.modules[module].config.path;
            if let Some(interior) = self.plan.interiors.get_mut(path) {
                interior.inputs = inputs;
            }
        }
    }

    fn inputs(&self, site: Site, boundary: &BTreeSet<NodeId>) -> Vec<Input> {
        let mut inputs = Vec::new();
        for &id in boundary {
            let node = &self.graph.nodes[id];
            let name = match &node.kind {
                NodeKind::Variable(it) => InputName::Variable(it.name.clone()),
                NodeKind::Local(it) => InputName::Local(it.name.clone()),
                NodeKind::Output(it) => InputName::Output(it.name.clone()),
                NodeKind::Resource(it) => InputName::Resource(it.block.address.clone()),
                _ => continue,
            };
            let instances = if node.module == site.module {
                Some(site.instance..site.instance + 1)
            } else {
                (self.values.calls[node.module].get(site.instance).cloned()).flatten()
            };
            inputs.extend(instances.into_iter().flatten().map(|instance| Input {
                module: self.values.instances[node.module][instance].address.clone(),
                name: name.clone(),
                value: self.values.get(id, instance),
            }));
        }
        inputs
    }
}
