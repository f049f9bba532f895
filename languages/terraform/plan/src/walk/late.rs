//! Evaluates, during the apply, a value that the plan could not store, such as an ephemeral or
//! write-only value. Visits only the part of the dependency graph that the value needs.

use anneal_tf_modules::Repetition;
use anneal_tf_modules::address::{InstanceAddress, InstanceKey};
use anneal_tf_syntax::Traversal;
use anneal_tf_value::{Name, Value};

use super::Walk;
use super::providers::repetition;
use crate::body::Template;
use crate::expansion::{Item, collect, expand};
use crate::graph::{ModuleId, NodeId, NodeKind, ProviderBody};
use crate::late::{LateError, LateRequest, LateTarget};
use crate::scope::Site;

/// The parts of a provider or resource block to evaluate. `names` selects arguments and nested
/// blocks of `body`, and `key` selects the instance.
struct Members<'a> {
    body: &'a Template,
    names: &'a [Name],
    repetition: Repetition,
    key: &'a InstanceKey,
}

impl<'a> Walk<'a> {
    /// Evaluates `request.target` and its dependencies during the apply, and returns the target's
    /// value, which may be unknown. Errors in the dependencies are added to `self.report`.
    pub(crate) fn evaluate_late(mut self, request: &'a LateRequest) -> Result<Value, LateError> {
        (self.late, self.values.is_applying) = (Some(request), true);
        let module = self
            .graph
            .find_module(request.target.module().path().names());
        let module = module.ok_or(LateError::Undeclared)?;
        let members = match &request.target {
            LateTarget::Value(address) => {
                let id = self.named_node(module, address);
                let id = id.ok_or(LateError::Undeclared)?;
                let site = self.run_closure(request, module, vec![id])?;
                return Ok(self.values.get(id, site.instance));
            }
            target => self.members(target).ok_or(LateError::Undeclared)?,
        };
        self.evaluate_members(request, module, &members)
    }

    fn named_node(&self, module: ModuleId, address: &InstanceAddress) -> Option<NodeId> {
        let (symbols, name) = (&self.graph.modules[module], &*address.resource.name);
        match &*address.resource.type_name {
            "var" => symbols.variables.get(name).copied(),
            "output" => symbols.outputs.get(name).copied(),
            _ => self.graph.find_resource(&address.config_resource()),
        }
    }

    fn members(&self, target: &'a LateTarget) -> Option<Members<'a>> {
        let graph = self.graph;
        match target {
            LateTarget::Provider(instance, names) => {
                let id = graph.providers.get(&instance.config)?;
                let NodeKind::Provider(node) = &graph.nodes[*id].kind else {
                    return None;
                };
                let ProviderBody::Written(body) = &node.body else {
                    return None;
                };
                Some(Members {
                    body,
                    names,
                    repetition: repetition(node),
                    key: &instance.key,
                })
            }
            LateTarget::Arguments(address, names) => {
                let id = graph.find_resource(&address.config_resource())?;
                let node = graph.nodes[id].resource()?;
                Some(Members {
                    body: &node.body,
                    names,
                    repetition: node.block.repetition.clone(),
                    key: &address.key,
                })
            }
            LateTarget::Value(_) => None,
        }
    }

    fn evaluate_members(
        &mut self,
        request: &LateRequest,
        module: ModuleId,
        members: &Members<'_>,
    ) -> Result<Value, LateError> {
        let mut traversals = (members.body).traversals_of(|name| members.names.contains(name));
        let is_each_value =
            |it: &&Traversal| it.root.as_str() == "each" && it.attr(0) == Some("value");
        let for_each = (members.repetition.expr()).filter(|_| traversals.iter().any(is_each_value));
        traversals.extend(for_each.iter().flat_map(|expr| expr.traversals()));
        let site = self.run_closure(request, module, self.graph.referenced(module, &traversals))?;
        let scope = self.scope(site);
        let mut item = Item {
            key: members.key.clone(),
            value: None,
        };
        if for_each.is_some() {
            let items = expand(&members.repetition, &scope);
            let items = items.map_err(|error| LateError::Failed(vec![error]))?;
            let mut items = items.into_iter().flatten();
            item = (items.find(|it| it.key == item.key)).ok_or(LateError::Undeclared)?;
        }
        let value = (members.body).evaluate_members(&scope.with_item(&item), members.names);
        value.map_err(LateError::Failed)
    }

    /// Evaluates only the nodes in `start` and the nodes needed to compute their values, skipping
    /// the rest of the graph. Returns the module instance that contains `request.target`.
    fn run_closure(
        &mut self,
        request: &LateRequest,
        module: ModuleId,
        mut start: Vec<NodeId>,
    ) -> Result<Site, LateError> {
        start.push(self.graph.modules[module].expand);
        self.selected.fill(false);
        for id in self.graph.value_closure(start) {
            let node = &self.graph.nodes[id];
            if let NodeKind::Variable(variable) = &node.kind
                && self.graph.modules[node.module].caller.is_none()
                && request.lost_variables.contains(&variable.name)
            {
                return Err(LateError::LostVariable(variable.name.clone()));
            }
            self.selected[id] = true;
        }
        self.run();
        let address = request.target.module();
        let mut sites = self.values.sites(module);
        let site = sites.find(|site| self.values.module(*site).address == address);
        site.ok_or(LateError::Undeclared)
    }

    /// Evaluates a batch of resource nodes during the apply. Managed resources take their values
    /// from `LateRequest::objects`. Data sources and ephemeral resources are read from their
    /// providers.
    pub(super) fn read_resources(&mut self, mut batch: Vec<NodeId>) {
        let (graph, Some(request)) = (self.graph, self.late) else {
            return;
        };
        for id in batch.extract_if(.., |id| graph.nodes[*id].is_managed()) {
            self.store(id, |_, scope| {
                let block = graph.nodes[id].block()?;
                let first = block.address.instance(scope.module(), InstanceKey::None);
                let objects = request.objects.range(&first..);
                let own = objects.take_while(|(it, _)| it.abs_resource() == first.abs_resource());
                let instances = own.map(|(address, value)| (&address.key, value.clone()));
                Some(collect(&block.repetition, instances))
            });
        }
        self.plan_resources(&batch);
    }

    /// Returns whether `site` is in a sibling of the module instance that `evaluate_late` is
    /// evaluating. For example, `module.a[1]` is a sibling of `module.a[0]`. Nothing is read in a
    /// sibling, because its dependencies may not exist yet.
    pub(super) fn is_beside_late_target(&self, site: Site) -> bool {
        self.late.is_some_and(|request| {
            let (target, own) = (request.target.module(), &self.values.module(site).address);
            let steps = target.steps().iter().zip(own.steps());
            let mut shared = steps.take_while(|(a, b)| a.name == b.name);
            shared.any(|(a, b)| a.key != b.key)
        })
    }
}
