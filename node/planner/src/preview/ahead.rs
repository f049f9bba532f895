//! Values as they will be after a change, as far as a walk through it knows them by now.

use anneal_definition::{Known, Lookup};

use super::walk::Walk;
use crate::submit::values::StackValues;

/// Looks values up for a definition that is weighed.
pub(super) struct Ahead<'a> {
    walk: &'a Walk<'a>,
    values: StackValues<'a>,
}

impl<'a> Ahead<'a> {
    pub(super) fn of(walk: &'a Walk<'a>) -> Self {
        let values = walk.values();
        Self { walk, values }
    }

    /// `Some(None)`: it changes, and to what is not known yet.
    fn changing(&self, resource: &str, attribute: Option<&str>) -> Option<Option<Known>> {
        let (weighed, _) = self.walk.weighed(resource)?;
        let attributes = weighed.attributes.as_ref()?;
        let is_replaced = matches!(weighed.action, "create" | "replace");
        Some(match attribute {
            None if weighed.reference_id.is_some() => weighed.reference_id.clone(),
            // An update in place keeps its id.
            None if !is_replaced => return None,
            None => None,
            Some(name) => attributes.get(name).map(|value| Known {
                value: value.clone(),
                sensitive: weighed.secret_attributes.contains(name),
            }),
        })
    }
}

impl Lookup for Ahead<'_> {
    fn stack_id(&self) -> Option<String> {
        self.walk.stack().map(|id| id.to_string())
    }

    fn reference_id(&self, resource: &str) -> Option<Known> {
        match self.changing(resource, None) {
            Some(found) => found,
            None => self.values.reference_id(self.walk.stored_name(resource)),
        }
    }

    fn attribute(&self, resource: &str, attribute: &str) -> Option<Known> {
        match self.changing(resource, Some(attribute)) {
            Some(found) => found,
            None => {
                let stored = self.walk.stored_name(resource);
                self.values.attribute(stored, attribute)
            }
        }
    }
}
