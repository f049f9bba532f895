//! A common view of blocks and nested attributes, so that the same code can traverse both.

use std::collections::BTreeMap;

use anneal_provider_core::{PropertyPath, Step};

use super::{Attribute, AttributeKind, Block, NestedBlock, Nesting};
use crate::value::Type;

/// The attributes and nested blocks of an object.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Members<'s> {
    pub(crate) attributes: &'s BTreeMap<String, Attribute>,
    pub(crate) blocks: &'s BTreeMap<String, NestedBlock>,
}

static NO_BLOCKS: BTreeMap<String, NestedBlock> = BTreeMap::new();

impl<'s> From<&'s Block> for Members<'s> {
    fn from(block: &'s Block) -> Self {
        Self {
            attributes: &block.attributes,
            blocks: &block.blocks,
        }
    }
}

impl<'s> From<&'s BTreeMap<String, Attribute>> for Members<'s> {
    fn from(attributes: &'s BTreeMap<String, Attribute>) -> Self {
        Self {
            attributes,
            blocks: &NO_BLOCKS,
        }
    }
}

impl<'s> Members<'s> {
    /// Returns the type of an object with these members.
    pub(crate) fn implied_type(self) -> Type {
        let attributes = self
            .attributes
            .iter()
            .map(|(name, it)| (&**name, it.implied_type()));
        let blocks = self
            .blocks
            .iter()
            .map(|(name, it)| (&**name, it.implied_type()));
        Type::object(attributes.chain(blocks))
    }

    /// Returns the attribute at `path`, or the innermost attribute that contains the path.
    pub(crate) fn find(self, path: &PropertyPath) -> Option<&'s Attribute> {
        self.find_by(&path.0)
    }

    fn find_by(self, steps: &[Step]) -> Option<&'s Attribute> {
        let Some((Step::Name(name), rest)) = steps.split_first() else {
            return None;
        };
        if let Some(nested) = self.blocks.get(name) {
            let rest = into_item(nested.nesting, rest);
            return Members::from(&nested.block).find_by(rest);
        }
        let attribute = self.attributes.get(name)?;
        let AttributeKind::Nested {
            nesting,
            attributes,
        } = &attribute.kind
        else {
            return Some(attribute);
        };
        let inner = Members::from(attributes).find_by(into_item(*nesting, rest));
        Some(inner.unwrap_or(attribute))
    }
}

/// Drops the leading index or key from `steps`, so that `[0].name` becomes `name`. Returns `steps`
/// unchanged if `nesting` is not a collection.
pub(super) fn into_item(nesting: Nesting, steps: &[Step]) -> &[Step] {
    match nesting {
        Nesting::List | Nesting::Set | Nesting::Map => steps.get(1..).unwrap_or(&[]),
        Nesting::Single | Nesting::Group => steps,
    }
}
