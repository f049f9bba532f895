//! Resolves references during planning. A reference to a resource that has already been planned
//! yields the value that the resource will have after the change.

use crate::submission::values::StackValues;
use anneal_definition::{KnownValue, Lookup};
use anneal_resource::computed::NewValues;

use super::planner::Planner;

/// A [`Lookup`] that prefers planned values and falls back to the current ones.
pub(super) struct PlannedValues<'a> {
    planner: &'a Planner<'a>,
    values: StackValues<'a>,
}

impl<'a> PlannedValues<'a> {
    pub(super) fn new(planner: &'a Planner<'a>) -> Self {
        let values = planner.values();
        Self { planner, values }
    }
}

impl NewValues for PlannedValues<'_> {
    fn stored_name<'n>(&'n self, resource: &'n str) -> &'n str {
        self.planner.stored_name(resource)
    }

    fn new_value(&self, resource: &str, attribute: Option<&str>) -> Option<Option<KnownValue>> {
        let (change, _) = self.planner.planned(resource)?;
        let attributes = change.attributes.as_ref()?;
        Some(match attribute {
            None if change.reference_id.is_some() => change.reference_id.clone(),
            None if !change.may_change_id() => return None,
            None => None,
            Some(name) if change.kept_attributes.contains(name) => return None,
            Some(name) => attributes.get(name).map(|value| KnownValue {
                value: value.clone(),
                sensitive: change.secret_attributes.contains(name),
            }),
        })
    }
}

impl Lookup for PlannedValues<'_> {
    fn stack_id(&self) -> Option<String> {
        self.planner.stack().map(|id| id.to_string())
    }

    fn reference_id(&self, resource: &str) -> Option<KnownValue> {
        match self.new_value(resource, None) {
            Some(found) => found,
            None => self.values.reference_id(self.planner.stored_name(resource)),
        }
    }

    fn attribute(&self, resource: &str, attribute: &str) -> Option<KnownValue> {
        match self.new_value(resource, Some(attribute)) {
            Some(found) => found,
            None => {
                let stored = self.planner.stored_name(resource);
                self.values.attribute(stored, attribute)
            }
        }
    }
}
