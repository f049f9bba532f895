//! Builds a plan by comparing previous and desired properties.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize, Serializer};
use serde_json::Value;

use crate::failure::Failure;
use crate::path::PropertyPath;
use crate::read_values::digest;
use crate::request::{PlanRequest, PlanResponse, PlannedAction, Values};
use crate::schema::{OnChange, TypeSchema};

/// Digests of the last applied properties, by property name. Digests keep the stored state small
/// and do not reveal secret values.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct PropertyDigests(BTreeMap<String, String>);

impl PropertyDigests {
    /// Computes the digest of each property. Null properties are treated as unset.
    pub fn of(properties: &Values) -> Self {
        let non_null = properties.iter().filter(|(_, value)| !value.is_null());
        Self(
            non_null
                .map(|(name, value)| (name.clone(), value_digest(value)))
                .collect(),
        )
    }

    /// Stores the digest of `properties[name]`, or removes the digest if that property is unset.
    pub fn record(&mut self, name: &str, properties: &Values) {
        match properties.get(name).filter(|value| !value.is_null()) {
            Some(value) => self.0.insert(name.to_owned(), value_digest(value)),
            None => self.0.remove(name),
        };
    }

    /// Returns the properties that differ from the recorded digests. Setting a property to its
    /// default value is not a change.
    pub fn changed(&self, schema: &TypeSchema, properties: &Values) -> Vec<PropertyPath> {
        self.changed_to(schema, &Self::of(properties))
    }

    /// Returns the changed properties that force a replacement.
    #[doc(hidden)]
    pub fn changes_forcing_replacement(
        &self,
        schema: &TypeSchema,
        properties: &Values,
    ) -> Vec<PropertyPath> {
        let mut changed = self.changed(schema, properties);
        changed.retain(|path| {
            schema.effect_of_change(path.top().unwrap_or_default()) == OnChange::Replace
        });
        changed
    }

    /// Returns the properties whose digests differ between `self` and `now`, taking defaults into
    /// account.
    #[doc(hidden)]
    pub fn changed_to(&self, schema: &TypeSchema, now: &Self) -> Vec<PropertyPath> {
        let names: std::collections::BTreeSet<&String> =
            self.0.keys().chain(now.0.keys()).collect();
        let differs = |name: &&&String| {
            let default = schema
                .property(name)
                .and_then(|property| property.default.as_ref())
                .map(value_digest);
            let value =
                |recorded: &Self| recorded.0.get(**name).cloned().or_else(|| default.clone());
            value(self) != value(now)
        };
        names
            .iter()
            .filter(differs)
            .map(|name| PropertyPath::property(name))
            .collect()
    }
}

fn value_digest(value: &Value) -> String {
    digest(&serde_json::to_vec(&SortedKeys(value)).expect("a JSON value can be serialized"))
}

/// Serializes a value with all map keys sorted, recursively.
struct SortedKeys<'a>(&'a Value);

impl Serialize for SortedKeys<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match self.0 {
            Value::Object(entries) => {
                let entries = entries.iter().map(|(name, value)| (name, Self(value)));
                BTreeMap::from_iter(entries).serialize(serializer)
            }
            Value::Array(items) => serializer.collect_seq(items.iter().map(Self)),
            scalar => scalar.serialize(serializer),
        }
    }
}

/// Collects the changed properties and whether each change forces a replacement.
pub struct Comparison<'a> {
    unknown: &'a [PropertyPath],
    changed: Vec<PropertyPath>,
    replaced: Vec<PropertyPath>,
}

impl<'a> Comparison<'a> {
    /// Starts a comparison. Properties with unknown values count as changed.
    pub fn new(request: &PlanRequest<'a>) -> Self {
        Self {
            unknown: request.unknown,
            changed: request.unknown.to_vec(),
            replaced: Vec::new(),
        }
    }

    /// Compares a single property. Skips the property if its value is not known yet.
    pub fn property(
        &mut self,
        name: &str,
        update: OnChange,
        differs: impl FnOnce() -> Result<bool, Failure>,
    ) -> Result<(), Failure> {
        let path = PropertyPath::property(name);
        if !self
            .unknown
            .iter()
            .any(|unknown| path.covers(unknown) || unknown.covers(&path))
            && differs()?
        {
            match update {
                OnChange::Replace => self.replaced.push(path),
                OnChange::InPlace | OnChange::Depends => self.changed.push(path),
            }
        }
        Ok(())
    }

    /// Compares all properties with the recorded digests.
    pub fn recorded(
        &mut self,
        previous: &PropertyDigests,
        schema: &TypeSchema,
        properties: &Values,
        on_change: impl Fn(&str) -> OnChange,
    ) {
        for path in previous.changed(schema, properties) {
            if self.unknown.iter().any(|unknown| path.covers(unknown)) {
                continue;
            }
            match on_change(path.top().unwrap_or_default()) {
                OnChange::Replace => self.replaced.push(path),
                OnChange::InPlace | OnChange::Depends => self.changed.push(path),
            }
        }
    }

    /// Returns the plan for an existing instance: replace, update or no change.
    pub fn into_plan(self) -> PlanResponse {
        let action = match (self.replaced.is_empty(), self.changed.is_empty()) {
            (false, _) => PlannedAction::Replace {
                because: self.replaced,
            },
            (true, false) => PlannedAction::Update {
                changed: self.changed,
            },
            (true, true) => PlannedAction::Nothing,
        };
        PlanResponse {
            action,
            attributes: Values::new(),
        }
    }
}

impl PlanResponse {
    /// Returns a plan to create the object, with all attributes unknown.
    pub fn create() -> Self {
        Self {
            action: PlannedAction::Create,
            attributes: Values::new(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn digest_covers_compact_json_with_sorted_keys() {
        let value = serde_json::json!({"b": [1.5, {"z": null, "a": "é\n"}], "a": true});
        let stored = r#"{"a":true,"b":[1.5,{"a":"é\n","z":null}]}"#;
        assert_eq!(value_digest(&value), digest(stored.as_bytes()));
    }
}
