//! An insertion-ordered table of JSON objects, and JSON helpers.

use indexmap::IndexMap;
use serde_json::Value;

/// JSON objects, keyed by their `id` field.
#[derive(Debug, Default)]
pub(crate) struct Table(IndexMap<String, Value>);

impl Table {
    pub(crate) fn add(&mut self, object: Value) -> Value {
        let id = text(&object["id"]).to_owned();
        self.0.insert(id, object.clone());
        object
    }

    pub(crate) fn get(&self, id: &str) -> Option<&Value> {
        self.0.get(id)
    }

    pub(crate) fn get_mut(&mut self, id: &str) -> Option<&mut Value> {
        self.0.get_mut(id)
    }

    pub(crate) fn remove(&mut self, id: &str) -> Option<Value> {
        self.0.shift_remove(id)
    }

    pub(crate) fn all(&self) -> impl DoubleEndedIterator<Item = &Value> {
        self.0.values()
    }

    pub(crate) fn all_mut(&mut self) -> impl Iterator<Item = &mut Value> {
        self.0.values_mut()
    }

    /// Returns the objects whose `field` equals `value`.
    pub(crate) fn filter_by<'a>(
        &'a self,
        field: &'a str,
        value: &'a str,
    ) -> impl Iterator<Item = &'a Value> {
        self.all().filter(move |object| object[field] == value)
    }

    /// Merges `changes` into the object with the given ID, if the object exists.
    pub(crate) fn set(&mut self, id: &str, changes: &Value) {
        if let Some(object) = self.0.get_mut(id) {
            merge(object, changes);
        }
    }

    /// Returns all objects as a JSON array.
    pub(crate) fn list(&self) -> Value {
        self.all().cloned().collect()
    }
}

/// Copies the top-level fields of `changes` into `object`.
pub(crate) fn merge(object: &mut Value, changes: &Value) {
    for (name, value) in changes.as_object().into_iter().flatten() {
        object[name.as_str()] = value.clone();
    }
}

/// Returns `value` as a string, or `""` for any other JSON type.
pub(crate) fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

/// Formats `value` as in a query string, without quotes around strings.
pub(crate) fn to_query_value(value: &Value) -> String {
    value
        .as_str()
        .map_or_else(|| value.to_string(), str::to_owned)
}

/// Returns the elements of an array, or an empty slice for any other JSON type.
pub(crate) fn items(value: &Value) -> &[Value] {
    value.as_array().map_or(&[], Vec::as_slice)
}

/// Formats `value` like Python's `repr`, which OpenStack uses to quote input in error messages.
pub(crate) fn python_repr(value: &Value) -> String {
    match value {
        Value::Null => "None".to_owned(),
        Value::Bool(true) => "True".to_owned(),
        Value::Bool(false) => "False".to_owned(),
        Value::Number(number) => number.to_string(),
        Value::String(text) => format!("'{text}'"),
        Value::Array(values) => {
            let values: Vec<String> = values.iter().map(python_repr).collect();
            format!("[{}]", values.join(", "))
        }
        Value::Object(fields) => {
            let fields = fields
                .iter()
                .map(|(name, value)| format!("'{name}': {}", python_repr(value)));
            format!("{{{}}}", fields.collect::<Vec<_>>().join(", "))
        }
    }
}
