//! The parts of module instances that an incremental plan can omit.
//!
//! The *interior* of a child module consists of the managed resources, local values and outputs
//! that nothing outside the interior depends on, and whose evaluation has no effects. An interior
//! is therefore a function of its source, its inputs and its stored objects, and omitting the
//! interior changes no other part of the plan.

use std::collections::{BTreeMap, BTreeSet};

use anneal_hcl_config::address::{
    ConfigResource, ModuleInstance, Name, ProviderConfigAddress, ResourceAddress,
};
use anneal_hcl_value::Value;

/// The module instances whose interiors, as defined in the module documentation, an incremental
/// plan skips.
///
/// The skipped blocks are not evaluated, and their objects are absent from the prior state. After
/// planning, the caller must verify that all skipped interiors are unchanged, or else discard the
/// plan.
#[derive(Clone, Debug, Default)]
pub struct Omitted {
    pub modules: BTreeSet<ModuleInstance>,
    /// The resource blocks for which the plan skips at least one existing object.
    pub blocks: BTreeSet<ConfigResource>,
    /// Number of omitted objects.
    pub instances: usize,
}

/// The part of a module that an incremental plan can skip, as defined in the module documentation.
/// Contains at least one resource.
#[derive(Clone, Debug, Default)]
pub struct Interior {
    /// The resource blocks, with their providers.
    pub blocks: BTreeMap<ResourceAddress, ProviderConfigAddress>,
    /// For each instance of the module, the outside values that this part of the module reads, such
    /// as variables. Also covers the instances that the plan skipped.
    pub inputs: Vec<(ModuleInstance, Vec<Input>)>,
    /// The module instances in which a resource of `blocks` was not known to be unchanged, so that
    /// its provider had to be called to plan the resource.
    pub unsettled: BTreeSet<ModuleInstance>,
}

/// A value that an `Interior` reads from outside, such as a module variable. An incremental plan
/// may skip the interior only if all such values are unchanged.
#[derive(Clone, Debug)]
pub struct Input {
    /// The module instance that declares the value. For an output, this is a child of the instance
    /// that reads the value. Otherwise, this is the reading instance itself.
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
