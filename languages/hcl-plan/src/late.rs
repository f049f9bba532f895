//! Evaluates late inputs: the values that cannot be stored with a plan, because they are ephemeral
//! or write-only, or because they expire.

use std::collections::{BTreeMap, BTreeSet};

use anneal_hcl_config::address::{InstanceAddress, ModuleInstance};
use anneal_hcl_syntax::Diagnostics;
use anneal_hcl_value::{Name, Value};

use crate::providers::ProviderInstance;

/// A request to evaluate part of a configuration after its plan.
pub struct LateRequest {
    pub target: LateTarget,
    /// The value of each managed instance. Unknown if the instance has no object yet.
    pub objects: BTreeMap<InstanceAddress, Value>,
    /// The root variables whose values were given to the plan, but are no longer available.
    pub lost_variables: BTreeSet<Name>,
}

/// The part of a configuration to evaluate.
pub enum LateTarget {
    /// An object with the named arguments and blocks of a provider configuration.
    Provider(ProviderInstance, Vec<Name>),
    /// An object with the named arguments and blocks of a resource instance.
    Arguments(InstanceAddress, Vec<Name>),
    /// All instances of an ephemeral resource. With the type name `var` or `output`, a variable or
    /// an output of the module instance.
    Value(InstanceAddress),
}

impl LateTarget {
    pub(crate) fn module(&self) -> ModuleInstance {
        match self {
            Self::Provider(provider, _) => provider.config.module.unkeyed_instance(),
            Self::Arguments(address, _) | Self::Value(address) => address.module.clone(),
        }
    }
}

/// The reason why a [`LateTarget`] has no value.
#[derive(Debug)]
pub enum LateError {
    /// The configuration does not contain the target.
    Undeclared,
    /// The target depends on this member of [`LateRequest::lost_variables`].
    LostVariable(Name),
    Failed(Diagnostics),
}
