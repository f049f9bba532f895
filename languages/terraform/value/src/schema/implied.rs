//! Derives value types and empty values from schemas.

use super::{Attribute, AttributeKind, Block, NestedBlock, Nesting};
use crate::types::Type;
use crate::value::{Entries, Value};

impl Block {
    /// Returns the object type of this block, with an attribute for every attribute and nested
    /// block type. Traverses the whole schema.
    pub fn implied_type(&self) -> Type {
        let attributes = self.attributes.iter();
        let attributes = attributes.map(|(name, attribute)| (&**name, attribute.implied_type()));
        let blocks = self.blocks.iter();
        let blocks = blocks.map(|(name, nested)| (&**name, nested.implied_type()));
        Type::object(attributes.chain(blocks))
    }

    /// Returns a value in which every attribute is null and every nested block type is empty.
    pub fn empty(&self) -> Value {
        self.filled(|attribute| Value::null(attribute.implied_type()))
    }

    /// Builds an object for this schema, calling `fill` for the value of each attribute. Nested
    /// blocks are empty.
    pub fn filled(&self, fill: impl Fn(&Attribute) -> Value) -> Value {
        let attributes = self.attributes.iter();
        let attributes = attributes.map(|(name, attribute)| (&**name, fill(attribute)));
        let blocks = self.blocks.iter();
        let blocks = blocks.map(|(name, nested)| (&**name, nested.empty()));
        Value::object(attributes.chain(blocks))
    }
}

impl Attribute {
    /// Returns the type of the attribute's value.
    pub fn implied_type(&self) -> Type {
        match &self.kind {
            AttributeKind::Value(ty) => ty.clone(),
            AttributeKind::Nested {
                nesting,
                attributes,
            } => {
                let types = attributes.iter();
                let types = types.map(|(name, attribute)| (&**name, attribute.implied_type()));
                nesting.collection_type(Type::object(types))
            }
        }
    }
}

impl NestedBlock {
    /// Returns the type of the value that holds all blocks of this block type.
    pub fn implied_type(&self) -> Type {
        self.nesting.collection_type(self.block.implied_type())
    }

    /// Returns the value used when no blocks of this type are present.
    pub fn empty(&self) -> Value {
        let item = || self.block.implied_type();
        match self.nesting {
            Nesting::Single => Value::null(item()),
            Nesting::Group => self.block.empty(),
            Nesting::Set => Value::set(item(), []),
            Nesting::List => match item() {
                item if item.has_dynamic() => Value::tuple([]),
                item => Value::list(item, []),
            },
            Nesting::Map => match item() {
                item if item.has_dynamic() => Value::object(Entries::new()),
                item => Value::map(item, Entries::new()),
            },
        }
    }
}

impl Nesting {
    /// Returns the type of a collection of `item`. A list or map of dynamically typed items is
    /// itself dynamic, because the items may have different types: its value is a tuple or object.
    pub fn collection_type(self, item: Type) -> Type {
        match self {
            Self::Single | Self::Group => item,
            Self::List | Self::Map if item.has_dynamic() => Type::Dynamic,
            Self::List => Type::list(item),
            Self::Set => Type::set(item),
            Self::Map => Type::map(item),
        }
    }
}
