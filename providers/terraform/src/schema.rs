//! Provider, resource and data source schemas, independent of the protocol version.
//!
//! Use `try_from` to convert the wire message of either version. This module does not depend on
//! templates.

#[cfg(test)]
pub(crate) mod examples;
mod from_wire;
mod implied;
mod members;
mod secret;

use std::collections::BTreeMap;

use crate::value::Type;
pub use crate::wire::Nesting;
pub(crate) use members::Members;

/// The schema of a resource type, data source or provider configuration.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Schema {
    /// The schema version, which the provider increases when stored states need an upgrade.
    pub version: i64,
    /// The top-level attributes and blocks.
    pub block: Block,
}

/// A set of attributes and nested blocks.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Block {
    /// Attributes by name.
    pub attributes: BTreeMap<String, Attribute>,
    /// Nested block types by name.
    pub blocks: BTreeMap<String, NestedBlock>,
    /// The user-facing description.
    pub description: String,
}

/// The schema of an attribute.
#[derive(Clone, Debug, PartialEq)]
pub struct Attribute {
    /// The attribute's type or nested attributes.
    pub kind: AttributeKind,
    /// The user-facing description.
    pub description: String,
    /// Whether the configuration must set the attribute.
    pub required: bool,
    /// Whether the configuration may set the attribute.
    pub optional: bool,
    /// Whether the provider may supply a value.
    pub computed: bool,
    /// Whether the value must be redacted in output.
    pub sensitive: bool,
    /// Whether the value appears only in the configuration and is never stored in the state.
    pub write_only: bool,
}

impl Attribute {
    /// Returns `true` if only the provider can set the attribute.
    pub fn is_read_only(&self) -> bool {
        self.computed && !self.optional && !self.required
    }
}

/// The shape of an attribute's value.
#[derive(Clone, Debug, PartialEq)]
pub enum AttributeKind {
    /// A plain value of the given type.
    Value(Type),
    /// Objects with their own attribute schemas. Unlike a nested block, the whole value may be null
    /// or unknown.
    Nested {
        /// Whether the value is a single object or a list, set or map of objects.
        nesting: Nesting,
        /// The nested attributes by name.
        attributes: BTreeMap<String, Attribute>,
    },
}

/// The schema of a nested block type.
#[derive(Clone, Debug, PartialEq)]
pub struct NestedBlock {
    /// Whether the value is a single block or a list, set or map of blocks.
    pub nesting: Nesting,
    /// The schema of each block.
    pub block: Block,
    /// Minimum number of blocks.
    pub min_items: u64,
    /// Maximum number of blocks, or 0 for no limit.
    pub max_items: u64,
}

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
