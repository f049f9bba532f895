//! Defines which parts of a configuration an incremental plan can skip.
//!
//! The *interior* of a child module is a subset of its managed resources, locals and outputs.
//! Nothing outside the interior depends on them, and evaluating them uses no files, provider
//! functions, time or randomness.
//!
//! Skipping an interior therefore cannot affect the rest of the plan. The interior's own plan
//! depends only on its source code, its inputs and its stored objects.

use std::collections::{BTreeMap, BTreeSet};

use anneal_hcl_config::address::{
    ConfigResource, ModuleInstance, Name, ProviderConfigAddress, ResourceAddress,
};
use anneal_hcl_value::Value;

/// Specifies what an incremental plan skips. In each listed module instance, the plan skips the
/// interior: the blocks that the rest of the configuration does not depend on.
///
/// Skipped blocks are not evaluated, and their objects are absent from the prior state. After
/// planning, the caller must verify that everything skipped is unchanged, or else discard the plan.
#[derive(Clone, Debug, Default)]
pub struct Omitted {
    pub modules: BTreeSet<ModuleInstance>,
    /// The resource blocks for which the plan skips at least one existing object.
    pub blocks: BTreeSet<ConfigResource>,
    /// Number of existing resource instances that the incremental plan skips.
    pub instances: usize,
}

/// The resources, locals and outputs of a child module that the rest of the configuration does not
/// depend on. An incremental plan can skip them if they are unchanged. Contains at least one
/// resource. See the module documentation.
#[derive(Clone, Debug, Default)]
pub struct Interior {
    /// Maps each skippable resource block to its provider configuration.
    pub blocks: BTreeMap<ResourceAddress, ProviderConfigAddress>,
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
}

/// The name of an [`Input`] in its module.
#[derive(Clone, Debug)]
pub enum InputName {
    Variable(Name),
    Local(Name),
    Output(Name),
    Resource(ResourceAddress),
}
