//! Evaluates late inputs: the values that cannot be stored with a plan, because they are ephemeral
//! or write-only, or because they expire.

use std::collections::{BTreeMap, BTreeSet};

use anneal_tf_modules::address::{InstanceAddress, ModuleInstance};
use anneal_tf_syntax::Diagnostics;
use anneal_tf_value::{Name, Value};

use crate::providers::ProviderInstance;

/// A request to evaluate, during the apply, a value that could not be stored with the plan, such as
/// a write-only argument.
pub struct LateRequest {
    pub target: LateTarget,
    /// The current attributes of each managed resource instance. The value is unknown if the
    /// instance has not been created yet.
    pub objects: BTreeMap<InstanceAddress, Value>,
    /// The root variables that were set at plan time, but whose values are no longer available.
    /// Evaluation fails with `LateError::LostVariable` if it needs any of them.
    pub lost_variables: BTreeSet<Name>,
}

/// Selects the value to evaluate during the apply, just before a provider call needs the value.
pub enum LateTarget {
    /// Evaluates the listed arguments and nested blocks of a provider configuration, and returns
    /// them as an object.
    Provider(ProviderInstance, Vec<Name>),
    /// Evaluates the listed arguments and nested blocks of a resource instance, and returns them as
    /// an object.
    Arguments(InstanceAddress, Vec<Name>),
    /// Evaluates an ephemeral resource, with all its instances. If the address has the pseudo
    /// resource type `var` or `output`, evaluates the variable or output of that name instead.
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

/// An error from evaluating a [`LateTarget`]: a value that the plan could not store, and that is
/// computed during the apply instead.
#[derive(Debug)]
pub enum LateError {
    /// The configuration does not contain the target.
    Undeclared,
    /// The requested value needs this root variable, whose value is no longer available. See
    /// [`LateRequest::lost_variables`].
    LostVariable(Name),
    Failed(Diagnostics),
}
