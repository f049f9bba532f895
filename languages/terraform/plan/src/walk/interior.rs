//! Implements incremental planning: skips each [interior](crate::interior) that is expected to be
//! unchanged. Also records the values that the interior depends on, so that the caller can detect
//! changes.

use std::collections::{BTreeMap, BTreeSet};

use anneal_tf_eval::evaluate;
use anneal_tf_modules::address::{AbsResource, ModuleInstance, Name};
use anneal_tf_modules::is_override;
use anneal_tf_syntax::Span;

use super::Walk;
use crate::graph::{Graph, ModuleId, NodeId, NodeKind, ROOT, Role};
use crate::interior::{Input, InputName, Interior, Omitted};
use crate::options::Options;
use crate::scope::{InstanceScope, Site, Values};

/// Minimum number of instances in an interior of the root module. Each change of a skipped interior
/// costs another attempt at the plan.
const MIN_ROOT_INSTANCES: usize = 16;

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

/// Returns whether each node is skipped in the module instances that skip anything.
pub(super) fn skippable(graph: &Graph<'_>, roles: &[Role], omitted: &Omitted) -> Vec<bool> {
    let (root, nodes) = (ModuleInstance::root(), || graph.nodes.iter().zip(roles));
    let in_root = nodes().filter(|(node, _)| node.module == ROOT);
    let skipped = BTreeSet::from_iter(in_root.filter_map(|(node, role)| {
        let is_omitted = omitted.has_part_of(&root, &node.block()?.address);
        role.interior.filter(|_| is_omitted)
    }));
    let is_skippable = nodes().map(|(node, role)| {
        (role.interior).is_some_and(|id| node.module != ROOT || skipped.contains(&id))
    });
    is_skippable.collect()
}

impl Walk<'_> {
    pub(super) fn is_omitted(&self, id: NodeId, site: Site) -> bool {
        self.values.omitted.is_skippable(id) && self.values.module(site).is_omitted
    }

    /// Keeps the plan from deleting the loaded objects of a block that is skipped with its interior.
    /// [`Self::is_root_interior`] makes the caller discard such a plan.
    pub(super) fn ignore_objects_of_skipped_blocks(&mut self) {
        let blocks = self.stored.iter().filter(|(block, _)| {
            let node = self
                .graph
                .find_resource(block)
                .filter(|_| block.module.is_root());
            node.is_some_and(|id| self.values.omitted.is_skippable(id))
        });
        for address in blocks.flat_map(|(_, addresses)| addresses) {
            self.unclaimed.remove(address);
        }
    }

    pub(super) fn describe_interiors(&mut self) {
        let graph = self.graph;
        let mut members = BTreeMap::<(ModuleId, NodeId), Vec<NodeId>>::new();
        for (id, (node, role)) in graph.nodes.iter().zip(&self.roles).enumerate() {
            if let Some(interior) = role.interior {
                members.entry((node.module, interior)).or_default().push(id);
            }
        }
        members.retain(|(module, _), ids| match *module {
            ROOT => self.is_root_interior(ids),
            _ => ids.iter().any(|id| graph.nodes[*id].is_managed()),
        });
        for ((module, _), ids) in members {
            let boundary = self.boundary(&ids);
            let describe = |site| {
                let address = self.values.module(site).address.clone();
                (address, self.inputs(site, &boundary))
            };
            let mut interior = Interior {
                module: graph.modules[module].config.path.clone(),
                source: self.source(module, &ids),
                calls: self.calls(module, &ids),
                blocks: BTreeMap::new(),
                files: Vec::new(),
                inputs: self.values.sites(module).map(describe).collect(),
            };
            for id in ids {
                interior.files.append(&mut self.roles[id].files);
                if let Some(resource) = graph.nodes[id].resource()
                    && let NodeKind::Provider(provider) = &graph.nodes[resource.provider].kind
                {
                    let address = &resource.block.address;
                    (interior.blocks).insert(address.clone(), provider.address.clone());
                }
            }
            self.plan.interiors.push(interior);
        }
    }

    /// Returns whether `members` are large enough to be skipped, or else were skipped as a whole.
    fn is_root_interior(&self, members: &[NodeId]) -> bool {
        let mut blocks = members
            .iter()
            .filter_map(|id| self.graph.config_resource(*id));
        if members.iter().any(|id| self.is_omitted(*id, Site::ROOT)) {
            return !blocks.any(|block| self.stored.contains_key(&block));
        }
        let counts = blocks.filter_map(|block| {
            let (module, resource) = (ModuleInstance::root(), block.resource);
            Some(
                self.plan
                    .resource_keys
                    .get(&AbsResource { module, resource })?
                    .len(),
            )
        });
        counts.sum::<usize>() >= MIN_ROOT_INSTANCES
    }

    /// Returns source code that includes `members`. An override file can change any block.
    fn source(&self, module: ModuleId, members: &[NodeId]) -> Vec<Span> {
        let declarations = &self.graph.modules[module].config.module;
        let files = &declarations.sources;
        if module != ROOT || files.iter().any(|file| is_override(file.name())) {
            return Vec::from_iter(files.iter().map(|file| file.span(0..file.text().len())));
        }
        let spans = members
            .iter()
            .filter_map(|id| match &self.graph.nodes[*id].kind {
                NodeKind::Local(local) => Some(local.span.to(local.expr.span())),
                NodeKind::Resource(node) => Some(node.block.span.to(node.block.body.span())),
                _ => None,
            });
        let metas = declarations.provider_metas.values();
        (spans.chain(metas.map(|meta| meta.span.to(meta.body.span())))).collect()
    }

    /// Returns the `module` blocks in `module` on which `members` directly depend.
    fn calls(&self, module: ModuleId, members: &[NodeId]) -> BTreeSet<Name> {
        let graph = self.graph;
        let dependencies = members.iter().flat_map(|id| &graph.nodes[*id].dependencies);
        let callers = dependencies.filter_map(|id| graph.modules[graph.nodes[*id].module].caller);
        let calls = callers.filter(|(caller, _)| *caller == module);
        calls.map(|(_, call)| call.name.clone()).collect()
    }

    /// Returns the nodes outside the interior on which its `members` directly depend.
    fn boundary(&self, members: &[NodeId]) -> BTreeSet<NodeId> {
        let graph = self.graph;
        let dependencies = members.iter().flat_map(|id| &graph.nodes[*id].dependencies);
        let mut boundary = BTreeSet::new();
        for &outer in dependencies.filter(|id| self.roles[**id].interior.is_none()) {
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
