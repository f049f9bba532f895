//! Derives value types and empty values from schemas.

use std::collections::BTreeMap;

use super::{Attribute, AttributeKind, Block, NestedBlock, Nesting};
use crate::value::{Type, Value};

impl Block {
    /// Returns the object type of this block, with a field for every attribute and nested block
    /// type.
    pub fn implied_type(&self) -> Type {
        let attributes = self.attributes.iter();
        let attributes = attributes.map(|(name, attribute)| (name, attribute.implied_type()));
        let blocks = self.blocks.iter();
        let blocks = blocks.map(|(name, nested)| (name, nested.implied_type()));
        let all = attributes.chain(blocks);
        Type::Object(all.map(|(name, of)| (name.clone(), of)).collect())
    }

    /// Returns a value in which every attribute is null and every nested block type is empty.
    pub fn empty(&self) -> Value {
        self.filled(|_| Value::Null)
    }

    /// Returns a value with empty nested blocks, in which `fill` supplies each attribute.
    pub(crate) fn filled(&self, fill: fn(&Attribute) -> Value) -> Value {
        let attributes = self.attributes.iter();
        let attributes = attributes.map(|(name, attribute)| (name, fill(attribute)));
        let blocks = self
            .blocks
            .iter()
            .map(|(name, nested)| (name, nested.empty()));
        let all = attributes.chain(blocks);
        Value::Map(all.map(|(name, value)| (name.clone(), value)).collect())
    }
}

impl Attribute {
    /// Returns the type of the attribute's value.
    pub fn implied_type(&self) -> Type {
        match &self.kind {
            AttributeKind::Value(of) => of.clone(),
            AttributeKind::Nested {
                nesting,
                attributes,
            } => nested_type(*nesting, object_type(attributes)),
        }
    }
}

impl NestedBlock {
    /// Returns the type of the value that holds all blocks of this block type.
    pub fn implied_type(&self) -> Type {
        nested_type(self.nesting, self.block.implied_type())
    }

    /// Returns the value used when no blocks of this type are present.
    pub fn empty(&self) -> Value {
        match self.nesting {
            Nesting::Invalid | Nesting::Single => Value::Null,
            Nesting::List | Nesting::Set => Value::List(Vec::new()),
            Nesting::Map => Value::Map(BTreeMap::new()),
            Nesting::Group => self.block.empty(),
        }
    }
}

fn object_type(attributes: &BTreeMap<String, Attribute>) -> Type {
    let typed = |(name, attribute): (&String, &Attribute)| (name.clone(), attribute.implied_type());
    Type::Object(attributes.iter().map(typed).collect())
}

/// Returns the type of a collection of `item`. A list or map of dynamically typed items is itself
/// dynamic, because the items may have different types.
fn nested_type(nesting: Nesting, item: Type) -> Type {
    match nesting {
        Nesting::Invalid | Nesting::Single | Nesting::Group => item,
        Nesting::List | Nesting::Map if item.has_dynamic() => Type::Dynamic,
        Nesting::List => Type::List(Box::new(item)),
        Nesting::Set => Type::Set(Box::new(item)),
        Nesting::Map => Type::Map(Box::new(item)),
    }
}
