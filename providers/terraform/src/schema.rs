//! What a provider says of its configuration and of each type, whatever version of the protocol it speaks.
//!
//! A schema is read with `try_from` from the message of either version. Knows nothing about templates.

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

/// The schema of one resource type, data source, or configuration.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Schema {
    /// Grows when a stored state has to be converted.
    pub version: i64,
    /// What it has.
    pub block: Block,
}

/// Attributes, and blocks within.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Block {
    /// By name.
    pub attributes: BTreeMap<String, Attribute>,
    /// By name.
    pub blocks: BTreeMap<String, NestedBlock>,
    /// For people.
    pub description: String,
}

/// One value.
#[derive(Clone, Debug, PartialEq)]
pub struct Attribute {
    /// What it is.
    pub kind: AttributeKind,
    /// For people.
    pub description: String,
    /// A configuration must have it.
    pub required: bool,
    /// A configuration may have it.
    pub optional: bool,
    /// The provider may give it a value.
    pub computed: bool,
    /// Nobody should see it.
    pub sensitive: bool,
    /// It stands in configurations only, and in no state.
    pub write_only: bool,
}

impl Attribute {
    /// Only the provider gives it a value.
    pub fn is_read_only(&self) -> bool {
        self.computed && !self.optional && !self.required
    }
}

/// What an attribute is.
#[derive(Clone, Debug, PartialEq)]
pub enum AttributeKind {
    /// A value of a type.
    Value(Type),
    /// Attributes of its own, which may be null or unknown as a whole.
    Nested {
        /// One, or many.
        nesting: Nesting,
        /// By name.
        attributes: BTreeMap<String, Attribute>,
    },
}

/// Blocks of one name.
#[derive(Clone, Debug, PartialEq)]
pub struct NestedBlock {
    /// One, or many.
    pub nesting: Nesting,
    /// What each has.
    pub block: Block,
    /// At least so many.
    pub min_items: u64,
    /// At most so many; 0: any number.
    pub max_items: u64,
}

/// All that a provider has.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct ProviderSchema {
    /// Its configuration.
    pub config: Schema,
    /// Resource types, by name.
    pub resources: BTreeMap<String, Schema>,
    /// Data sources, by name.
    pub data_sources: BTreeMap<String, Schema>,
    /// It wants to be asked about deletions too.
    pub plans_deletions: bool,
}

#[cfg(test)]
mod tests;

/// The attribute that names an object, in nearly all types.
pub(crate) const ID: &str = "id";
