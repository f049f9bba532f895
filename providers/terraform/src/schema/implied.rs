//! The type that a value has by its schema.

use std::collections::BTreeMap;

use super::{Attribute, AttributeKind, Block, NestedBlock, Nesting};
use crate::value::{Type, Value};

impl Block {
    /// The type of a value of this schema: an object that has every attribute and every kind of block.
    pub fn implied_type(&self) -> Type {
        let attributes = self.attributes.iter();
        let attributes = attributes.map(|(name, attribute)| (name, attribute.implied_type()));
        let blocks = self.blocks.iter();
        let blocks = blocks.map(|(name, nested)| (name, nested.implied_type()));
        let all = attributes.chain(blocks);
        Type::Object(all.map(|(name, of)| (name.clone(), of)).collect())
    }

    /// The value that has nothing: every attribute null, and no block.
    pub fn empty(&self) -> Value {
        self.filled(|_| Value::Null)
    }

    /// The value that has no block, and in every attribute what `fill` gives it.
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
    /// The type of its value.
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
    /// The type of all blocks of this name.
    pub fn implied_type(&self) -> Type {
        nested_type(self.nesting, self.block.implied_type())
    }

    /// What stands for no block.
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

/// Items that say their own types can't be of one type, so a list or map of them says its own too.
fn nested_type(nesting: Nesting, item: Type) -> Type {
    match nesting {
        Nesting::Invalid | Nesting::Single | Nesting::Group => item,
        Nesting::List | Nesting::Map if item.has_dynamic() => Type::Dynamic,
        Nesting::List => Type::List(Box::new(item)),
        Nesting::Set => Type::Set(Box::new(item)),
        Nesting::Map => Type::Map(Box::new(item)),
    }
}
