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

/// The interiors that are neither evaluated nor part of the prior state. The caller must discard
/// the plan unless each of them proves to be unchanged.
#[derive(Clone, Debug, Default)]
pub struct Omitted {
    pub modules: BTreeSet<ModuleInstance>,
    /// The blocks that have omitted objects.
    pub blocks: BTreeSet<ConfigResource>,
    /// Number of omitted objects.
    pub instances: usize,
}

/// The interior of a module that has at least one interior resource.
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
