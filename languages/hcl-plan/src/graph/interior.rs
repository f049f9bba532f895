//! Finds the graph nodes that an incremental plan may skip, which form the
//! [interior](crate::interior) of each module.

use anneal_hcl_syntax::{Expr, ExprKind};

use super::{Graph, Node, NodeId, NodeKind, ROOT, ResourceNode};

impl Graph<'_> {
    /// Returns a flag per node id that is `true` if an incremental plan may skip the node.
    ///
    /// A node can be skipped only if it is in a child module and does not affect anything outside
    /// that module. `crate::interior` calls these nodes the module's *interior*.
    pub(crate) fn interior_nodes(&self) -> Vec<bool> {
        // `is_needed[id]` means that an incremental plan cannot skip the node. A node is needed if
        // another module uses it, or if any of its dependents cannot be skipped.
        let mut is_needed = vec![false; self.nodes.len()];
        let mut precedes_resource = is_needed.clone();
        let mut is_interior = is_needed.clone();
        for id in self.order().rev() {
            let node = &self.nodes[id];
            let is_close = matches!(node.kind, NodeKind::Close);
            if is_close && !precedes_resource[id] {
                // A `Close` node depends on every node in its module, so following all its edges
                // would make the whole module unskippable. That is only necessary if a resource
                // waits for the module. None does here, so follow only the edges to the outputs.
                for &output in self.modules[node.module].outputs.values() {
                    is_needed[output] |= is_needed[id];
                }
                continue;
            }
            is_interior[id] = !is_needed[id] && self.is_self_contained(node);
            for &dependency in &node.dependencies {
                precedes_resource[dependency] |= precedes_resource[id] || node.block().is_some();
                is_needed[dependency] |=
                    !is_interior[id] || self.nodes[dependency].module != node.module;
            }
        }
        is_interior
    }

    /// Returns whether the node is a pure function of the values that it references, which is
    /// required for an incremental plan to skip the node. Only locals, outputs and managed
    /// resources in child modules can qualify.
    fn is_self_contained(&self, node: &Node<'_>) -> bool {
        // Never skip the root module or a module with JSON files. The function calls in a JSON body
        // cannot be listed without a schema, so impure calls cannot be ruled out.
        let mut sources = self.modules[node.module].config.module.sources.iter();
        if node.module == ROOT || sources.any(|it| it.name().ends_with(".json")) {
            return false;
        }
        let is_import = |id: &NodeId| matches!(self.nodes[*id].kind, NodeKind::Import(_));
        match &node.kind {
            NodeKind::Local(local) => is_pure(&local.expr),
            NodeKind::Output(output) => output.preconditions.is_empty() && is_pure(&output.value),
            NodeKind::Resource(resource) => {
                node.is_managed() && is_plain(resource) && !node.dependencies.iter().any(is_import)
            }
            _ => false,
        }
    }
}

fn is_plain(resource: &ResourceNode<'_>) -> bool {
    let block = resource.block;
    !resource.has_conditions()
        && resource.provisioning.is_empty()
        && resource.passed_key.is_none()
        && block.provider.as_ref().is_none_or(|it| it.key.is_none())
        && block.lifecycle.replace_triggered_by.is_empty()
        && block.repetition.expr().is_none_or(is_pure)
        && block.lifecycle.prevent_destroy.as_ref().is_none_or(is_pure)
        && block.body.expressions().iter().all(is_pure)
}

/// Returns whether an expression uses neither files, providers, the time nor randomness.
fn is_pure(expr: &Expr) -> bool {
    let mut result = match expr.kind() {
        ExprKind::Call(call) => !has_effects(call.name.as_str()),
        _ => true,
    };
    (expr.kind()).for_each_child(&mut |child| result = result && is_pure(child));
    result
}

/// Returns whether a function may use files, providers, the time or randomness. Template functions
/// count, because a template may call any other function.
fn has_effects(function: &str) -> bool {
    let name = function.strip_prefix("core::").unwrap_or(function);
    let prefixes = ["provider::", "file", "template"];
    prefixes.iter().any(|prefix| name.starts_with(prefix))
        || matches!(
            name,
            "abspath" | "bcrypt" | "pathexpand" | "plantimestamp" | "timestamp" | "uuid"
        )
}
