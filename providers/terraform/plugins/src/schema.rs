//! Provider, resource and data source schemas, independent of the protocol version.
//!
//! Use [`FromWire`] to convert the wire message of either version. This module does not depend on
//! templates.

#[cfg(test)]
pub(crate) mod examples;
mod from_wire;
mod members;
mod secret;

use std::collections::BTreeMap;

pub use anneal_tf_value::schema::{
    Attribute, AttributeKind, Block, FunctionSchema, NestedBlock, Nesting, Parameter, Schema,
};

pub use from_wire::FromWire;
pub(crate) use members::Members;
pub(crate) use secret::is_secret;

/// All schemas of a provider.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct ProviderSchema {
    /// The schema of the provider configuration.
    pub config: Schema,
    /// Resource type schemas by name.
    pub resources: BTreeMap<String, Schema>,
    /// Data source schemas by name.
    pub data_sources: BTreeMap<String, Schema>,
    /// Whether the provider expects a plan request before each deletion.
    pub plans_deletions: bool,
}

#[cfg(test)]
mod tests;

/// The attribute that holds an object's id in almost all resource types.
pub(crate) const ID: &str = "id";
