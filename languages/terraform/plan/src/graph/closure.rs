//! Finds the nodes that are needed to evaluate an expression against the stored state.

use std::collections::BTreeSet;

use anneal_tf_modules::address::{ModulePath, ResourceMode};
use anneal_tf_syntax::{Expr, Traversal};
use anneal_tf_value::Name;

use super::{Graph, ModuleId, NodeId, NodeKind, ROOT, Referent, ResourceNode};
use crate::body::Template;

impl Graph<'_> {
    /// Returns the nodes that `traversals` name in `module`.
    pub(crate) fn referenced(&self, module: ModuleId, traversals: &[&Traversal]) -> Vec<NodeId> {
        let node = |traversal: &&Traversal| match self.lookup(module, traversal).ok()?.0 {
            Referent::Node(id) => Some(id),
            Referent::Module(child) => {
                let output = self.selected_output(child, traversal);
                Some(output.unwrap_or(self.modules[child].close))
            }
            _ => None,
        };
        traversals.iter().filter_map(node).collect()
    }

    /// Returns the nodes in `start` and, transitively, every node that is needed to compute their
    /// values.
    pub(crate) fn value_closure(&self, mut start: Vec<NodeId>) -> BTreeSet<NodeId> {
        let mut closure = BTreeSet::new();
        while let Some(id) = start.pop() {
            if closure.insert(id) {
                start.extend(self.value_dependencies(id));
            }
        }
        closure
    }

    /// Returns the nodes that are needed to compute the value of `id`, ignoring `depends_on`. A
    /// managed resource's value is read from the state, so the nodes that its arguments reference
    /// are not needed.
    pub(super) fn value_dependencies(&self, id: NodeId) -> Vec<NodeId> {
        let node = &self.nodes[id];
        let module = &self.modules[node.module];
        let referenced = match &node.kind {
            _ if node.is_managed() => return vec![module.expand],
            NodeKind::Close => {
                let outputs = module.outputs.values().copied();
                return outputs.chain([module.expand]).collect();
            }
            NodeKind::Expand => module.caller.map_or_else(Vec::new, |(parent, call)| {
                self.referenced(parent, &traversals(call.repetition.expr()))
            }),
            NodeKind::Output(output) => self.referenced(node.module, &output.value.traversals()),
            NodeKind::Resource(resource) => {
                let mut all = resource.body.traversals();
                all.extend(traversals(resource.block.repetition.expr()));
                // An ephemeral resource has a value only if its conditions hold.
                if resource.block.address.mode == ResourceMode::Ephemeral {
                    let lifecycle = &resource.block.lifecycle;
                    for check in (lifecycle.preconditions.iter()).chain(&lifecycle.postconditions) {
                        all.extend(check.condition.traversals());
                        all.extend(check.error_message.traversals());
                    }
                }
                self.referenced(node.module, &all)
            }
            _ => Vec::new(),
        };
        let is_needed = |it: &NodeId| !node.awaited.contains(it) || referenced.contains(it);
        let dependencies = node.dependencies.iter().copied();
        dependencies.filter(is_needed).collect()
    }

    /// Returns the nodes whose values the resource `id` reads, other than through a provider.
    pub(crate) fn read_by(&self, id: NodeId) -> BTreeSet<NodeId> {
        let node = &self.nodes[id];
        let mut start = node.dependencies.clone();
        start.retain(|dependency| !node.awaited.contains(dependency));
        if let Some(resource) = node.resource() {
            for body in resource.provisioning.iter().chain([&resource.body]) {
                start.extend(self.referenced(node.module, &body.traversals()));
            }
        }
        let mut read = BTreeSet::new();
        while let Some(id) = start.pop() {
            if !matches!(self.nodes[id].kind, NodeKind::Provider(_)) && read.insert(id) {
                start.extend(self.value_dependencies(id));
            }
        }
        read
    }

    /// Returns the outputs of child modules that have preconditions and feed the value of `id`.
    pub(crate) fn checked_outputs(&self, id: NodeId) -> Vec<(ModulePath, Name)> {
        let nodes = self.value_closure(vec![id]).into_iter();
        let checked = nodes.filter_map(|id| match (&self.nodes[id].kind, self.nodes[id].module) {
            (NodeKind::Output(output), module)
                if module != ROOT && !output.preconditions.is_empty() =>
            {
                let path = &self.modules[module].config.path;
                Some((path.clone(), output.name.clone()))
            }
            _ => None,
        });
        checked.collect()
    }

    /// Returns the nodes that a destroy plan needs in order to visit `id`. The arguments of a
    /// managed resource are not evaluated, so only its instance keys, its provider and its
    /// `prevent_destroy` count.
    pub(crate) fn destroy_dependencies(&self, id: NodeId) -> Vec<NodeId> {
        let node = &self.nodes[id];
        let has_provider_key = |resource: &ResourceNode<'_>| {
            let own = resource.block.provider.as_ref();
            resource.passed_key.is_some() || own.is_some_and(|provider| provider.key.is_some())
        };
        match node.resource() {
            Some(resource) if node.is_managed() && !has_provider_key(resource) => {
                let mut used = traversals(resource.block.repetition.expr());
                used.extend(traversals(
                    resource.block.lifecycle.prevent_destroy.as_ref(),
                ));
                let mut needed = self.referenced(node.module, &used);
                needed.extend([self.modules[node.module].expand, resource.provider]);
                needed
            }
            _ => node.dependencies.clone(),
        }
    }

    /// Returns the names of the arguments and nested blocks in `body` that depend on a data source,
    /// directly or indirectly. Data sources of the built-in provider do not count.
    pub(crate) fn data_members(&self, module: ModuleId, body: &Template) -> BTreeSet<Name> {
        let is_data = |id: &NodeId| {
            self.nodes[*id].resource().is_some_and(|resource| {
                let provider = &self.nodes[resource.provider].kind;
                resource.block.address.mode == ResourceMode::Data
                    && matches!(provider, NodeKind::Provider(it) if !it.address.provider.is_builtin())
            })
        };
        let reads_data = |name: &&Name| {
            let start = self.referenced(module, &body.traversals_of(|it| it == *name));
            self.value_closure(start).iter().any(is_data)
        };
        body.names().filter(reads_data).cloned().collect()
    }
}

fn traversals(expr: Option<&Expr>) -> Vec<&Traversal> {
    expr.map(Expr::traversals).unwrap_or_default()
}
