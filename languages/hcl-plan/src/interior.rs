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

/// The module interiors that a plan skips. They are not evaluated, and their objects are absent
/// from the prior state. The caller must verify afterwards that all of them are unchanged, or else
/// discard the plan.
#[derive(Clone, Debug, Default)]
pub struct Omitted {
    pub modules: BTreeSet<ModuleInstance>,
    /// The blocks that have omitted objects.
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
    /// The values that the interior reads in each module instance, including omitted instances.
    pub inputs: Vec<(ModuleInstance, Vec<Input>)>,
    /// The module instances in which a provider had to plan an interior resource.
    pub unsettled: BTreeSet<ModuleInstance>,
}

/// A value outside an interior that the interior reads.
#[derive(Clone, Debug)]
pub struct Input {
    /// The interior's own module instance or, for an output, a child of that instance.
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
