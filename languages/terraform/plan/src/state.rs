//! The objects that exist before a plan.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use anneal_tf_modules::address::{ConfigResource, InstanceAddress, Name};
use anneal_tf_value::Value;

use crate::providers::{ProviderInstance, ResourceIdentity};

/// The recorded objects and root outputs of a stack.
#[derive(Clone, Debug, Default)]
pub struct State {
    pub resources: BTreeMap<InstanceAddress, StateObject>,
    /// The root module's outputs by name. The values of sensitive outputs carry the sensitive mark.
    pub outputs: BTreeMap<Name, Value>,
}

/// A managed object, or the result of a data source.
#[derive(Clone, Debug)]
pub struct StateObject {
    pub provider: Arc<ProviderInstance>,
    /// The attributes, with their sensitive parts marked.
    pub value: Value,
    pub schema_version: i64,
    pub private: Vec<u8>,
    pub identity: Option<ResourceIdentity>,
    /// Whether the creation failed partway, so that the object must be replaced.
    pub tainted: bool,
    pub create_before_destroy: bool,
    /// Whether the object was last applied with `destroy = false`, which outlives its block.
    pub skip_destroy: bool,
    /// Whether the object was last applied with `prevent_destroy`. Counts only if the block still
    /// has that argument, and the plan cannot evaluate it.
    pub prevent_destroy: bool,
    /// The resources that the object depended on when it was last applied.
    pub dependencies: Arc<BTreeSet<ConfigResource>>,
}
