//! Small schemas for tests.

use super::{Attribute, AttributeKind, Block, NestedBlock, Nesting};
use crate::value::Type;

/// One that may be set, and that nobody else sets.
pub(crate) fn attribute(kind: AttributeKind) -> Attribute {
    Attribute {
        kind,
        description: String::new(),
        required: false,
        optional: true,
        computed: false,
        sensitive: false,
        write_only: false,
    }
}

/// An attribute of this type.
pub(crate) fn of(of: Type) -> Attribute {
    attribute(AttributeKind::Value(of))
}

/// One with text.
pub(crate) fn text() -> Attribute {
    of(Type::String)
}

/// One with text that the provider may set too.
pub(crate) fn text_or_computed() -> Attribute {
    Attribute {
        computed: true,
        ..text()
    }
}

/// One with text that only the provider sets.
pub(crate) fn computed() -> Attribute {
    Attribute {
        optional: false,
        computed: true,
        ..text()
    }
}

/// One with text that must be set.
pub(crate) fn required() -> Attribute {
    Attribute {
        required: true,
        optional: false,
        ..text()
    }
}

/// Attributes in an attribute.
pub(crate) fn objects<const N: usize>(
    nesting: Nesting,
    attributes: [(&str, Attribute); N],
) -> Attribute {
    attribute(AttributeKind::Nested {
        nesting,
        attributes: block(attributes, []).attributes,
    })
}

/// Any number of blocks.
pub(crate) fn nested(nesting: Nesting, block: Block) -> NestedBlock {
    NestedBlock {
        nesting,
        block,
        min_items: 0,
        max_items: 0,
    }
}

pub(crate) fn block<const A: usize, const B: usize>(
    attributes: [(&str, Attribute); A],
    blocks: [(&str, NestedBlock); B],
) -> Block {
    let attributes = attributes.map(|(name, attribute)| (name.to_owned(), attribute));
    let blocks = blocks.map(|(name, nested)| (name.to_owned(), nested));
    Block {
        attributes: attributes.into(),
        blocks: blocks.into(),
        description: String::new(),
    }
}
