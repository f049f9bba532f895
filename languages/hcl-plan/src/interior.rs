//! Defines which parts of a configuration an incremental plan can skip.
//!
//! The *interior* of a child module is a subset of its managed resources, locals and outputs.
//! Evaluating them uses no provider functions, time or randomness, and only files with fixed paths.
//! The interior's plan therefore depends only on its source code, these files, its inputs and its
//! stored objects.
//!
//! A resource of the interior is *exported* if an expression outside the interior reads it, such as
//! an output that the caller uses. A plan that skips the interior takes the exported objects from
//! an earlier plan. If every skipped interior turns out to have the same inputs as in that plan,
//! then, by induction over the dependency order, every value is the same as in a full plan.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use anneal_hcl_config::address::{
    ConfigResource, InstanceAddress, ModuleInstance, Name, ProviderConfigAddress, ResourceAddress,
};
use anneal_hcl_value::Value;

/// Specifies what an incremental plan skips: the interior of each listed module instance.
///
/// Skipped blocks are not evaluated, and their objects are absent from the prior state. After
/// planning, the caller must verify that everything skipped is unchanged, or else discard the plan.
#[derive(Clone, Debug, Default)]
pub struct Omitted {
    pub modules: BTreeMap<ModuleInstance, Arc<OmittedModule>>,
    /// The resource blocks for which the plan skips at least one existing object.
    pub blocks: BTreeSet<ConfigResource>,
    /// Number of existing resource instances that the incremental plan skips.
    pub instances: usize,
}

/// The interior of a module instance, as an earlier plan without changes found it.
#[derive(Debug)]
pub struct OmittedModule {
    /// Sorted by address.
    pub instances: Vec<OmittedInstance>,
    /// The earlier plan's [`Interior::exported`].
    pub exported: Arc<BTreeSet<ResourceAddress>>,
}

/// A resource instance that an incremental plan skips.
#[derive(Debug)]
pub struct OmittedInstance {
    pub address: InstanceAddress,
    /// The object with its marks. Set only if the resource is exported.
    pub object: Option<Value>,
}

impl OmittedModule {
    /// Returns the instances of `resource` in the order of their keys.
    pub fn instances_of(&self, resource: &ResourceAddress) -> &[OmittedInstance] {
        let all = &self.instances;
        let start = all.partition_point(|instance| instance.address.resource < *resource);
        &all[start..all.partition_point(|instance| instance.address.resource <= *resource)]
    }

    /// Like [`Self::instances_of`], but returns `None` unless the instances have their objects.
    pub fn exported_instances(&self, resource: &ResourceAddress) -> Option<&[OmittedInstance]> {
        (self.exported.contains(resource)).then(|| self.instances_of(resource))
    }
}

/// The resources, locals and outputs of a child module that an incremental plan can skip if they
/// are unchanged. Contains at least one resource. See the module documentation.
#[derive(Clone, Debug, Default)]
pub struct Interior {
    /// Maps each skippable resource block to its provider configuration.
    pub blocks: BTreeMap<ResourceAddress, ProviderConfigAddress>,
    /// The `blocks` that an expression outside the interior reads.
    pub exported: Arc<BTreeSet<ResourceAddress>>,
    /// The text of each template that the interior renders, and the result of each of its other
    /// calls of a file function.
    pub files: Vec<Value>,
    /// For each module instance, the values that the skippable blocks depend on, such as module
    /// variables. Includes the instances that this plan skipped.
    pub inputs: Vec<(ModuleInstance, Vec<Input>)>,
    /// The module instances in which a resource in `blocks` may have changed. A resource counts as
    /// possibly changed if the planner had to call its provider.
    pub unsettled: BTreeSet<ModuleInstance>,
}

/// A value that a module's skippable blocks (its `Interior`) use but do not define, such as a
/// module variable. An incremental plan may skip those blocks only if all their inputs are
/// unchanged.
#[derive(Clone, Debug)]
pub struct Input {
    /// The module instance that declares the input value. Usually this is the instance that reads
    /// the value. For `module.child.out`, this is the instance of `child`.
    pub module: ModuleInstance,
    pub name: InputName,
    pub value: Value,
    /// Whether the value is computed from literals and root variables alone, by pure functions.
    pub is_constant: bool,
}

/// The name of an [`Input`] in its module.
#[derive(Clone, Debug)]
pub enum InputName {
    Variable(Name),
    Local(Name),
    Output(Name),
    Resource(ResourceAddress),
}
