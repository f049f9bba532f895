//! Postpones graph nodes to a later plan if they need values that are known only after other
//! changes are applied.
//!
//! The current plan skips such a node and its dependents, in all module instances.
//!
//! As in OpenTofu, a provider is configured even with unknown settings. Only its calls show whether
//! that works, so a failed walk proposes the nodes that the next walk should postpone.

use std::collections::{BTreeMap, BTreeSet};

use anneal_budget as budget;
use anneal_tf_modules::Repetition;

use super::{Mode, Walk};
use crate::changes::Action;
use crate::coverage::{DeferralReason, keep_dependencies};
use crate::expansion::{argument_name, expand};
use crate::graph::{ModuleId, NodeId, NodeKind};
use crate::providers::ProviderInstance;

/// The nodes that a walk postpones, whatever their values are.
pub(crate) type Postponed = BTreeMap<NodeId, DeferralReason>;

/// What a walk has learned about the nodes that cannot be planned yet.
#[derive(Default)]
pub(crate) struct Obstacles {
    pub(crate) nodes: Postponed,
    /// The number of errors that postponing `nodes` avoids.
    pub(crate) errors: usize,
}

impl Walk<'_> {
    /// Records `errors` of a call to `provider`, which a later plan avoids if the provider has unknown
    /// settings, or has `requested` to postpone a resource.
    pub(super) fn note_obstacle(
        &self,
        provider: &ProviderInstance,
        requested: Option<(NodeId, DeferralReason)>,
        errors: usize,
    ) {
        let unknown = self.unknown_providers.get(provider).map(|id| {
            let reason = DeferralReason::UnknownProvider(provider.config.to_string());
            (*id, reason)
        });
        if let Some((id, reason)) = requested.or(unknown).filter(|_| self.may_defer()) {
            let mut obstacles = self.obstacles.borrow_mut();
            obstacles.nodes.entry(id).or_insert(reason);
            obstacles.errors += errors;
        }
    }

    /// Notes the providers with unknown settings whose answers cannot be applied safely.
    pub(super) fn check_unknown_providers(&self) {
        if self.unknown_providers.is_empty() {
            return;
        }
        // The provider may have fallen back to another account. The plan would then abandon the
        // objects that seem to be missing.
        let missing = self
            .plan
            .drift
            .iter()
            .filter(|it| it.action == Action::Delete);
        missing.for_each(|change| self.note_obstacle(&change.provider, None, 0));
    }

    pub(super) fn may_defer(&self) -> bool {
        self.mode == Mode::Plan && self.options.allow_deferral
    }

    /// Postpones the node to a later plan if the node needs values that are not known yet, or
    /// depends on a postponed node. Returns whether the node was postponed.
    pub(super) fn defer_if_unknown(&mut self, id: NodeId) -> bool {
        if !self.may_defer() {
            return false;
        }
        let reason = self.inherited_reason(id).or_else(|| self.own_reason(id));
        let reason = reason.or_else(|| self.postponed.get(&id).cloned());
        reason.map(|reason| self.defer_node(id, reason)).is_some()
    }

    fn defer_node(&mut self, id: NodeId, reason: DeferralReason) {
        if let Some(block) = self.graph.config_resource(id) {
            self.plan.deferred.insert(block, reason.clone());
        }
        self.omit_check(id);
        self.deferred.insert(id, reason);
    }

    fn inherited_reason(&self, id: NodeId) -> Option<DeferralReason> {
        let mut dependencies = self.graph.nodes[id].dependencies.iter();
        let (dependency, reason) = dependencies.find_map(|it| self.deferred.get_key_value(it))?;
        let block = self.graph.config_resource(*dependency);
        Some(block.map_or_else(|| reason.clone(), DeferralReason::Dependency))
    }

    fn own_reason(&self, id: NodeId) -> Option<DeferralReason> {
        let node = &self.graph.nodes[id];
        let is_unknown =
            |repetition: &Repetition, module| self.is_expansion_pending(id, repetition, module);
        match &node.kind {
            NodeKind::Expand => {
                let module = &self.graph.modules[node.module];
                let (parent, call) = module.caller?;
                is_unknown(&call.repetition, parent)
                    .then(|| DeferralReason::UnknownModule(module.config.path.to_string()))
            }
            NodeKind::Resource(resource) => {
                let repetition = &resource.block.repetition;
                is_unknown(repetition, node.module)
                    .then(|| DeferralReason::UnknownInstances(argument_name(repetition)))
            }
            NodeKind::Provider(provider) => {
                is_unknown(&super::providers::repetition(provider), node.module)
                    .then(|| DeferralReason::UnknownProvider(provider.address.to_string()))
            }
            _ => None,
        }
    }

    /// Returns whether the block's `count`, `for_each` or `enabled` is unknown in any instance of
    /// `module`, and may become known after the apply. Evaluation errors are ignored here, and are
    /// reported when the block is expanded.
    fn is_expansion_pending(&self, id: NodeId, repetition: &Repetition, module: ModuleId) -> bool {
        let is_unknown = |site| {
            budget::credit_resource();
            !self.is_omitted(id, site) && matches!(expand(repetition, &self.scope(site)), Ok(None))
        };
        repetition.expr().is_some()
            && self.values.sites(module).any(is_unknown)
            && self.awaits_changes(id)
    }

    /// Returns whether a node depends, directly or indirectly, on a managed resource with planned
    /// changes, or on an output that the plan of another stack leaves unknown.
    ///
    /// If not, deferring the node to a later plan would not help. Its unknown values come from a
    /// function such as `timestamp`, and would be unknown in the next plan too.
    pub(super) fn awaits_changes(&self, id: NodeId) -> bool {
        let (mut visited, mut stack) = (BTreeSet::new(), vec![id]);
        while let Some(next) = stack.pop() {
            let node = &self.graph.nodes[next];
            let is_managed = node.is_managed() || matches!(node.kind, NodeKind::Close);
            if (is_managed && !self.changed[next].is_empty()) || self.unknown_reads.contains(&next)
            {
                return true;
            }
            if visited.insert(next) && budget::spend(1).is_ok() {
                stack.extend(&node.dependencies);
            }
        }
        false
    }

    pub(super) fn list_provider_prerequisites(&mut self) {
        let (graph, deferred) = (&self.graph, self.deferred.keys().copied());
        let is_provider = |id: &NodeId| matches!(graph.nodes[*id].kind, NodeKind::Provider(_));
        let providers = Vec::from_iter(deferred.clone().filter(is_provider));
        if providers.is_empty() {
            return;
        }
        let is_upstream = graph.with_dependencies(providers);
        for (id, block) in deferred.filter_map(|id| Some((id, graph.config_resource(id)?))) {
            let read = graph.read_by(id);
            let dependencies = self.plan.dependencies[&block].iter();
            let unread = dependencies.filter(|dependency| {
                (graph.find_resource(dependency))
                    .is_some_and(|node| is_upstream[node] && !read.contains(&node))
            });
            (self.plan.provider_prerequisites).insert(block, unread.cloned().collect());
        }
    }

    /// Defers the deletions that cannot be planned yet. A deletion must wait if the object's
    /// provider configuration or any of the object's dependents is deferred.
    pub(super) fn defer_deletions(&mut self) {
        let is_declared = |block: &_| self.graph.find_resource(block).is_some();
        for (address, moved) in &self.unclaimed {
            let provider = self.graph.providers.get(&moved.object.provider.config);
            if let Some(reason) = provider.and_then(|id| self.deferred.get(id))
                && !is_declared(&address.config_resource())
                && self.is_selected(address)
            {
                (self.plan.deferred).insert(address.config_resource(), reason.clone());
            }
        }
        let objects = self.unclaimed.iter().map(|(it, moved)| (it, &moved.object));
        keep_dependencies(&mut self.plan.deferred, objects, is_declared);
        for (address, moved) in &self.unclaimed {
            if self.plan.deferred.contains_key(&address.config_resource()) {
                (self.plan.coverage.unmoved).extend(moved.previous_address.clone());
            }
        }
    }
}
