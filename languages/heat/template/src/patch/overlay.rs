//! Resolves resource names against the patch first, and then against the stored stack.

use std::collections::BTreeMap;

use anneal_definition::lookup::LookupTable;
use anneal_definition::{Catalog, Position, StackView};

use crate::compile::fold::{Neighbour, Neighbours};
use crate::compile::resource::Outline;
use crate::tree::NodeRef;

pub(super) struct Overlay<'x, 't, 'a> {
    outlines: &'x [Outline<'t, 'a>],
    index: LookupTable<&'t str, usize>,
    removed: &'x BTreeMap<&'x str, NodeRef<'x>>,
    view: &'a dyn StackView,
    catalog: &'a dyn Catalog,
}

impl<'x, 't, 'a> Overlay<'x, 't, 'a> {
    pub(super) fn new(
        outlines: &'x [Outline<'t, 'a>],
        removed: &'x BTreeMap<&'x str, NodeRef<'x>>,
        view: &'a dyn StackView,
        catalog: &'a dyn Catalog,
    ) -> Self {
        let index = outlines
            .iter()
            .enumerate()
            .map(|(at, outline)| (outline.name, at))
            .collect();
        Self {
            outlines,
            index,
            removed,
            view,
            catalog,
        }
    }

    /// Returns the source position of a resource that is being compiled.
    pub(super) fn position(&self, name: &str) -> Option<Position> {
        self.index.get(name).map(|at| self.outlines[*at].position())
    }
}

impl Neighbours for Overlay<'_, '_, '_> {
    fn neighbour(&self, name: &str) -> Neighbour<'_> {
        if let Some(at) = self.index.get(name) {
            return self.outlines[*at].as_neighbour();
        }
        if self.removed.contains_key(name) {
            return Neighbour::Missing;
        }
        match self.view.type_of(name) {
            Some(type_name) => {
                Neighbour::of_type(&type_name, self.catalog.resource_type(&type_name))
            }
            None if self.view.fragment(name).is_some() => Neighbour::Disabled,
            None => Neighbour::Missing,
        }
    }

    /// Returns the candidate names for spelling suggestions. Lists only the resources being
    /// compiled, because scanning the whole stack would be too slow.
    fn names(&self) -> Box<dyn Iterator<Item = &str> + '_> {
        Box::new(self.outlines.iter().map(|outline| outline.name))
    }
}
