//! Resolves the attribute values that a definition references.
//!
//! Values produced by an earlier step in the same chunk take precedence over values stored in the
//! replica.

use std::collections::BTreeMap;

use anneal_definition::{KnownValue, Lookup};
use anneal_statemachine::command::{Input, Reference, Value};
use anneal_statemachine::digest::{Digest, missing_value, value_digest};
use anneal_statemachine::id::Text;
use anneal_statemachine::row::AttributeRow;
use bytes::Bytes;
use serde_json::Value as Json;

/// An attribute value in its stored form.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoredValue {
    pub(crate) digest: Digest,
    /// The value as canonical JSON.
    pub(crate) bytes: Bytes,
    /// Whether the value must be masked in all output.
    pub(crate) sensitive: bool,
}

impl From<AttributeRow> for StoredValue {
    fn from(row: AttributeRow) -> Self {
        Self {
            digest: row.digest,
            bytes: row.bytes,
            sensitive: row.sensitive,
        }
    }
}

/// A stored value could not be parsed as JSON.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("failed to parse the stored value of {resource}: {message}")]
pub struct UnreadableValue {
    pub(crate) resource: Text,
    pub(crate) message: String,
}

/// The attribute values that earlier actions of a chunk produced, by resource name. A chunk is a
/// sequence of actions that one engine runs without waiting for their results to be committed.
#[derive(Clone, Debug, Default)]
pub struct ChunkValues(BTreeMap<Text, Vec<Value>>);

impl ChunkValues {
    /// Records the attribute values from a completed action on `resource`, so that later actions in
    /// the same chunk can reference them.
    pub fn add(&mut self, resource: Text, values: Vec<Value>) {
        self.0.insert(resource, values);
    }

    /// Returns whether an earlier action has produced the values of `resource`.
    pub fn contains(&self, resource: &Text) -> bool {
        self.0.contains_key(resource)
    }

    /// Returns the values that `resource` has produced, if any.
    pub fn of(&self, resource: &Text) -> &[Value] {
        self.0.get(resource).map_or(&[], |values| values)
    }

    pub(crate) fn find(&self, reference: &Reference) -> Option<Option<StoredValue>> {
        let values = self.0.get(&reference.resource)?;
        let value = values
            .iter()
            .find(|value| value.name == reference.attribute);
        Some(value.map(|value| StoredValue {
            digest: value.digest,
            bytes: value.bytes.clone(),
            sensitive: value.sensitive,
        }))
    }
}

/// The resolved values of all references in a definition.
#[derive(Debug, Default)]
pub struct ResolvedValues {
    stack_id: String,
    /// The resolved values, sorted by their `Reference` key.
    known: Vec<(Reference, KnownValue)>,
    inputs: Vec<Input>,
}

impl ResolvedValues {
    /// Resolves `references`. `stored` looks a value up in the replica: it returns `None` if the
    /// resource does not exist, and `Some(None)` if the resource lacks the attribute.
    ///
    /// # Errors
    ///
    /// Returns an error if a stored value is not valid JSON.
    pub fn collect(
        stack_id: String,
        references: &[Reference],
        produced: &ChunkValues,
        mut stored: impl FnMut(&Reference) -> Option<Option<StoredValue>>,
    ) -> Result<Self, UnreadableValue> {
        let mut values = Self {
            stack_id,
            ..Self::default()
        };
        for reference in references {
            if let Some(found) = produced.find(reference).or_else(|| stored(reference)) {
                values.add(reference, found)?;
            }
        }
        values.known.sort_by(|a, b| a.0.cmp(&b.0));
        values.known.dedup_by(|a, b| a.0 == b.0);
        Ok(values)
    }

    /// Returns the digests of the resolved values, for inclusion in the action's report.
    pub fn inputs(&self) -> &[Input] {
        &self.inputs
    }

    /// Returns the values that are marked as sensitive.
    pub fn sensitive(&self) -> impl Iterator<Item = &Json> {
        let sensitive = self.known.iter().filter(|(_, known)| known.sensitive);
        sensitive.map(|(_, known)| &known.value)
    }

    fn add(
        &mut self,
        reference: &Reference,
        found: Option<StoredValue>,
    ) -> Result<(), UnreadableValue> {
        let digest = found
            .as_ref()
            .map_or_else(missing_value, |stored| stored.digest);
        let known = match found {
            Some(stored) => KnownValue {
                value: serde_json::from_slice(&stored.bytes).map_err(|error| UnreadableValue {
                    resource: reference.resource.clone(),
                    message: error.to_string(),
                })?,
                sensitive: stored.sensitive,
            },
            None => KnownValue {
                value: Json::Null,
                sensitive: false,
            },
        };
        self.inputs.push(Input {
            resource: reference.resource.clone(),
            attribute: reference.attribute.clone(),
            digest,
        });
        self.known.push((reference.clone(), known));
        Ok(())
    }

    fn find(&self, resource: &str, attribute: Option<&str>) -> Option<KnownValue> {
        let at = self.known.binary_search_by(|(it, _)| {
            (&*it.resource, it.attribute.as_deref()).cmp(&(resource, attribute))
        });
        Some(self.known[at.ok()?].1.clone())
    }
}

impl Lookup for ResolvedValues {
    fn stack_id(&self) -> Option<String> {
        Some(self.stack_id.clone())
    }

    fn reference_id(&self, resource: &str) -> Option<KnownValue> {
        self.find(resource, None)
    }

    fn attribute(&self, resource: &str, attribute: &str) -> Option<KnownValue> {
        self.find(resource, Some(attribute))
    }
}

/// Serializes a value to the canonical form used for digests: compact JSON with sorted keys.
pub fn canonical(value: &Json) -> Bytes {
    let mut text = Vec::new();
    write_sorted(value, &mut text);
    Bytes::from(text)
}

/// Encodes an attribute value for a report.
pub fn reported_value(name: Option<&str>, value: &Json, sensitive: bool) -> Value {
    let bytes = canonical(value);
    Value {
        name: name.map(Into::into),
        digest: value_digest(&bytes),
        bytes,
        sensitive,
    }
}

fn write_sorted(value: &Json, text: &mut Vec<u8>) {
    match value {
        Json::Array(items) => {
            text.push(b'[');
            for (index, item) in items.iter().enumerate() {
                if index > 0 {
                    text.push(b',');
                }
                write_sorted(item, text);
            }
            text.push(b']');
        }
        Json::Object(entries) => {
            let mut sorted: Vec<_> = entries.iter().collect();
            sorted.sort_by_key(|(key, _)| *key);
            text.push(b'{');
            for (index, (key, item)) in sorted.into_iter().enumerate() {
                if index > 0 {
                    text.push(b',');
                }
                write_plain(&Json::from(key.as_str()), text);
                text.push(b':');
                write_sorted(item, text);
            }
            text.push(b'}');
        }
        plain => write_plain(plain, text),
    }
}

fn write_plain(value: &Json, text: &mut Vec<u8>) {
    serde_json::to_writer(text, value).expect("writing JSON to a Vec cannot fail");
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn reference(resource: &str, attribute: Option<&str>) -> Reference {
        Reference {
            resource: resource.into(),
            attribute: attribute.map(Into::into),
        }
    }

    fn stored(value: &Json) -> StoredValue {
        let value = reported_value(None, value, false);
        StoredValue {
            digest: value.digest,
            bytes: value.bytes,
            sensitive: false,
        }
    }

    #[test]
    fn canonical_form_ignores_key_order() {
        let one = canonical(&json!({"b": [1, {"z": null, "a": "é"}], "a": 1.5}));
        let other = canonical(&json!({"a": 1.5, "b": [1, {"a": "é", "z": null}]}));
        assert_eq!(one, other);
        assert_eq!(one, r#"{"a":1.5,"b":[1,{"a":"é","z":null}]}"#);
    }

    #[test]
    fn chunk_values_take_precedence_over_replica() {
        let mut produced = ChunkValues::default();
        produced.add("a".into(), vec![reported_value(None, &json!("new"), false)]);
        let references = [reference("a", None), reference("b", Some("x"))];
        let values = ResolvedValues::collect("7".into(), &references, &produced, |requested| {
            assert_ne!(&*requested.resource, "a", "the replica must not be queried");
            Some(Some(stored(&json!("old"))))
        });
        let values = values.expect("readable");
        assert_eq!(
            values.reference_id("a").map(|known| known.value),
            Some(json!("new"))
        );
        assert_eq!(
            values.attribute("b", "x").map(|known| known.value),
            Some(json!("old"))
        );
        assert_eq!(values.inputs().len(), 2);
    }

    #[test]
    fn missing_attribute_is_null_and_missing_resource_is_unknown() {
        let references = [reference("a", Some("x")), reference("b", None)];
        let values = ResolvedValues::collect(
            "7".into(),
            &references,
            &ChunkValues::default(),
            |requested| (&*requested.resource == "a").then_some(None),
        );
        let values = values.expect("readable");
        assert_eq!(
            values.attribute("a", "x").map(|known| known.value),
            Some(Json::Null)
        );
        assert_eq!(values.reference_id("b"), None);
        assert_eq!(values.inputs()[0].digest, missing_value());
    }
}
