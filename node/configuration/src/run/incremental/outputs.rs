//! Supplies the attributes from which the stored outputs get their values before the plan.

use std::cell::RefCell;
use std::collections::BTreeSet;

use anneal_definition::{KnownValue, Lookup};
use anneal_planner::configuration::{UnchangedModule, split_name};

use super::summary::Summary;
use crate::stored::Stored;

/// Reads an attribute from the loaded part of the stack, or from the summary of a skipped module.
pub(in crate::run) struct StoredAttributes<'a> {
    stored: &'a Stored<'a>,
    omitted: &'a [&'a UnchangedModule],
    /// The prefixes of the skipped modules whose summaries lacked a requested attribute.
    incomplete: RefCell<BTreeSet<String>>,
}

impl<'a> StoredAttributes<'a> {
    /// `omitted` must be sorted by prefix.
    pub(in crate::run) fn new(stored: &'a Stored<'a>, omitted: &'a [&'a UnchangedModule]) -> Self {
        Self {
            stored,
            omitted,
            incomplete: RefCell::default(),
        }
    }

    /// Returns whether an output has asked for an attribute that only loading `module` can supply.
    pub(super) fn lacks_any_of(&self, module: &UnchangedModule) -> bool {
        self.incomplete.borrow().contains(&module.prefix)
    }
}

impl Lookup for StoredAttributes<'_> {
    fn stack_id(&self) -> Option<String> {
        None
    }

    fn reference_id(&self, _resource: &str) -> Option<KnownValue> {
        None
    }

    fn attribute(&self, resource: &str, attribute: &str) -> Option<KnownValue> {
        let (prefix, block) = split_name(resource);
        let position =
            (self.omitted).binary_search_by_key(&prefix, |module| module.prefix.as_str());
        let module = position.ok().map(|position| self.omitted[position]);
        let Some(module) = module.filter(|module| module.blocks.contains(block)) else {
            return self.stored.attribute(resource, attribute);
        };
        let cached = Summary::of(module).attribute(resource, attribute);
        if cached.is_none() {
            self.incomplete.borrow_mut().insert(prefix.to_owned());
        }
        cached
    }
}
