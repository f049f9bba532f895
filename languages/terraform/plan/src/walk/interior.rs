//! Implements incremental planning. In a module instance that is expected to be unchanged, skips
//! the [interior](crate::interior). Also records the values that the interior depends on, so that
//! the caller can detect changes.

use std::collections::{BTreeMap, BTreeSet};

use anneal_tf_eval::evaluate;

use super::Walk;
use crate::graph::{Graph, ModuleId, NodeId, NodeKind, Role};
use crate::interior::{Input, InputName};
use crate::options::Options;
use crate::scope::{InstanceScope, Site, Values};

/// Returns the role of each node. Without `options.omitted`, no node belongs to an interior.
pub(super) fn roles(graph: &Graph<'_>, options: &Options) -> Vec<Role> {
    if options.omitted.is_none() {
        return vec![Role::default(); graph.nodes.len()];
    }
    let values = Values::new(graph);
    graph.roles(&|module, expr| {
        let site = Site {
            module,
            instance: 0,
        };
        evaluate(expr, &InstanceScope::new(graph, &values, site)).ok()
    })
}

impl Walk<'_> {
    pub(super) fn is_omitted(&self, id: NodeId, site: Site) -> bool {
        self.roles[id].is_interior && self.values.module(site).is_omitted
    }

    pub(super) fn describe_interiors(&mut self) {
        let graph = self.graph;
        let mut members = BTreeMap::<ModuleId, Vec<NodeId>>::new();
        for id in (0..graph.nodes.len()).filter(|id| self.roles[*id].is_interior) {
            members.entry(graph.nodes[id].module).or_default().push(id);
        }
        members.retain(|_, ids| ids.iter().any(|id| graph.nodes[*id].is_managed()));
        for (module, ids) in members {
            let boundary = self.boundary(&ids);
            let describe = |site| {
                let address = self.values.module(site).address.clone();
                (address, self.inputs(site, &boundary))
            };
            let inputs = self.values.sites(module).map(describe).collect();
            let path = graph.modules[module].config.path.clone();
            let interior = self.plan.interiors.entry(path).or_default();
            interior.inputs = inputs;
            for id in ids {
                interior.files.append(&mut self.roles[id].files);
                if let Some(resource) = graph.nodes[id].resource()
                    && let NodeKind::Provider(provider) = &graph.nodes[resource.provider].kind
                {
                    let address = &resource.block.address;
                    (interior.blocks).insert(address.clone(), provider.address.clone());
                }
            }
        }
    }

    /// Returns the nodes outside the interior on which its `members` directly depend.
    fn boundary(&self, members: &[NodeId]) -> BTreeSet<NodeId> {
        let graph = self.graph;
        let dependencies = members.iter().flat_map(|id| &graph.nodes[*id].dependencies);
        let mut boundary = BTreeSet::new();
        for &outer in dependencies.filter(|id| !self.roles[**id].is_interior) {
            let module = &graph.modules[graph.nodes[outer].module];
            if outer == module.close {
                boundary.extend(module.outputs.values());
            } else {
                boundary.insert(outer);
            }
        }
        boundary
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
                is_constant: self.roles[id].is_constant,
            }));
        }
        inputs
    }
}
