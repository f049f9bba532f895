//! Addresses that select a part of a configuration.

use std::fmt;

use super::{
    AbsResource, ConfigResource, InstanceAddress, ModuleInstance, ModulePath, ModuleStep,
    ResourceAddress,
};

/// The address of a module or resource, as written in `-target`, or in the `from` or `to` argument
/// of a `moved` or `removed` block.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Target {
    /// A module instance, such as `module.a[0]`. Without a final key, as in `module.a`, the address
    /// covers all instances of that `module` block.
    Module(ModuleInstance),
    /// All instances of a resource.
    Resource(AbsResource),
    /// An instance whose key is not `InstanceKey::None`.
    Instance(InstanceAddress),
}

impl Target {
    /// Returns the targeted module, or the module of the targeted resource.
    pub fn module(&self) -> &ModuleInstance {
        match self {
            Self::Module(module) => module,
            Self::Resource(address) => &address.module,
            Self::Instance(address) => &address.module,
        }
    }

    pub fn resource(&self) -> Option<&ResourceAddress> {
        match self {
            Self::Module(_) => None,
            Self::Resource(address) => Some(&address.resource),
            Self::Instance(address) => Some(&address.resource),
        }
    }

    /// Returns whether the target selects the instance.
    pub fn contains(&self, instance: &InstanceAddress) -> bool {
        match self {
            Self::Module(_) => self.contains_module(&instance.module),
            Self::Resource(address) => {
                address.resource == instance.resource && address.module == instance.module
            }
            Self::Instance(address) => address == instance,
        }
    }

    /// Returns whether the target selects everything in the module instance.
    pub fn contains_module(&self, module: &ModuleInstance) -> bool {
        let Self::Module(target) = self else {
            return false;
        };
        let Some((last, outer)) = target.steps().split_last() else {
            return true;
        };
        let is_selected = |step: &ModuleStep| {
            step.name == last.name && (last.key.is_none() || step.key == last.key)
        };
        let inner = module.steps().strip_prefix(outer);
        inner.and_then(<[_]>::first).is_some_and(is_selected)
    }

    /// Returns whether the target can select an instance of the resource block.
    pub fn may_contain(&self, block: &ConfigResource) -> bool {
        match self.resource() {
            None => self.may_contain_module(&block.module),
            Some(resource) => *resource == block.resource && self.module().path() == block.module,
        }
    }

    /// Returns whether the target is the module at `path` or an ancestor of that module, ignoring
    /// instance keys.
    pub fn may_contain_module(&self, path: &ModulePath) -> bool {
        matches!(self, Self::Module(target) if path.starts_with(&target.path()))
    }
}

impl fmt::Display for Target {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Module(address) => address.fmt(f),
            Self::Resource(address) => address.fmt(f),
            Self::Instance(address) => address.fmt(f),
        }
    }
}
