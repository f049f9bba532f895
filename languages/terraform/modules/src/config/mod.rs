//! The module tree of a configuration.

mod import_targets;
mod providers;

use std::collections::BTreeMap;
use std::sync::Arc;

use anneal_tf_eval::evaluate_constant;
use anneal_tf_syntax::Expr;
pub use providers::ResolvedProvider;

use crate::address::{ConfigResource, ModulePath};
use crate::module::{IGNORE_DEPRECATIONS, Module, ModuleCall, Resource};

/// A root module and the modules that it calls, directly or indirectly.
#[derive(Clone, Debug)]
pub struct Config {
    /// All modules, by path. The tree is complete: the root module, every module's parent and the
    /// target of every `module` block are present.
    pub(crate) modules: BTreeMap<ModulePath, ModuleNode>,
}

/// A node of the module tree: the root module, or the module that a particular `module` block
/// calls. Several nodes can share the same `Module`.
#[derive(Clone, Debug)]
pub struct ModuleNode {
    pub path: ModulePath,
    pub module: Arc<Module>,
    /// The value of `path.module`: `.` for the root module, and `m` for the source `./m`.
    pub directory: Arc<str>,
    /// The value of the call's `source`. Empty for the root module.
    pub source: String,
    /// The `version` argument of the `module` block that calls this module.
    pub version_constraint: Option<String>,
}

impl Config {
    pub fn root(&self) -> &ModuleNode {
        &self.modules[&ModulePath::root()]
    }

    pub fn module(&self, path: &ModulePath) -> Option<&ModuleNode> {
        self.modules.get(path)
    }

    /// Iterates over all modules depth first, parents before their children.
    pub fn modules(&self) -> impl Iterator<Item = &ModuleNode> {
        self.modules.values()
    }

    /// Iterates over the calls in a module, and the called modules.
    pub fn children<'a>(
        &'a self,
        node: &'a ModuleNode,
    ) -> impl Iterator<Item = (&'a ModuleCall, &'a ModuleNode)> {
        let calls = node.module.module_calls.values();
        calls.filter_map(|call| Some((call, self.module(&node.path.child(call.name.clone()))?)))
    }

    /// Returns whether the module at `path` is inside a `module` block with
    /// `ignore_nested_deprecations = true`.
    pub fn ignores_deprecations(&self, path: &ModulePath) -> bool {
        let mut enclosing = std::iter::successors(Some(path.clone()), ModulePath::parent);
        enclosing.any(|path| {
            let setting = self
                .module(&path)
                .and_then(|it| self.deprecation_setting(it));
            setting.is_some_and(|expr| {
                evaluate_constant(expr).is_ok_and(|it| it.as_bool() == Some(true))
            })
        })
    }

    /// Returns `ignore_nested_deprecations` in the block that calls `node`, unless that argument
    /// sets a variable.
    fn deprecation_setting(&self, node: &ModuleNode) -> Option<&Expr> {
        if node.module.variables.contains_key(IGNORE_DEPRECATIONS) {
            return None;
        }
        let (_, call) = self.caller(&node.path)?;
        Some(&call.arguments.get(IGNORE_DEPRECATIONS)?.expr)
    }

    /// Returns the calling module and its `module` block, or `None` for the root module.
    pub fn caller(&self, path: &ModulePath) -> Option<(&ModuleNode, &ModuleCall)> {
        let parent = self.module(&path.parent()?)?;
        let call = parent.module.module_calls.get(path.names().last()?)?;
        Some((parent, call))
    }

    pub fn resource(&self, address: &ConfigResource) -> Option<&Resource> {
        let module = &self.module(&address.module)?.module;
        module.resources.get(&address.resource)
    }
}
