//! Validates property values against their schemas and coerces them to the declared type, following
//! Heat's rules. Callers map the errors to source positions.

use anneal_definition::value::{Entries, Value};
use anneal_definition::{Kind, Nested, PropertySchema, budget};
use serde_json::Value as Json;

use crate::eval::constraint;
use crate::eval::python::{parse_number, python_eq};
use anneal_definition::{ProblemCode, ProblemMessage};

/// A schema violation in a value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct SchemaViolation {
    /// Path from the property's value to the invalid part.
    pub path: Vec<PathStep>,
    pub message: ProblemMessage,
    /// For an unknown key: the key, and the valid keys from which to pick a suggestion.
    pub unknown: Option<(String, Vec<String>)>,
}

/// A component of the path to a schema violation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum PathStep {
    Key(String),
    Index(usize),
}

/// Coerces values to a schema and collects the violations. Values that are not known yet match any
/// schema.
#[derive(Default)]
pub(crate) struct Coercer {
    pub violations: Vec<SchemaViolation>,
    /// Whether a fractional number was truncated, such as 1.5 to 1, because the schema requires an
    /// integer.
    pub has_truncated: bool,
    path: Vec<PathStep>,
}

/// Maximum number of characters of a value that are quoted in a message.
const MAX_QUOTED_CHARS: usize = 40;

/// Maximum number of mismatches recorded for one value. A list may have a million invalid items.
const MAX_VIOLATIONS: usize = 10_000;

impl Coercer {
    fn record_violation(&mut self, message: impl Into<ProblemMessage>) {
        self.violations.push(SchemaViolation {
            path: self.path.clone(),
            message: message.into(),
            unknown: None,
        });
    }

    /// Coerces `value` to `schema`, and records any violations.
    pub(crate) fn coerce(&mut self, value: Value, schema: &PropertySchema, secret: bool) -> Value {
        if self.violations.len() >= MAX_VIOLATIONS {
            return Value::Null;
        }
        let secret = secret || schema.secret;
        match value {
            Value::Sensitive(inner) => return self.coerce(*inner, schema, true).marked(true),
            Value::Call(_) | Value::Unknown => return value.marked(schema.secret),
            _ => {}
        }
        let Some(value) = self.coerce_kind(value, schema, secret) else {
            return Value::Null;
        };
        let value = match (&value, schema.single_item_schema(), &schema.nested) {
            // A single map is accepted in place of a list of maps. Validate the map as an item, but
            // do not wrap it in a list: a path such as `a.key` would have to become `a[0].key`.
            (Value::Map(_), Some(item), _) => self.coerce(value, item, secret),
            (_, _, Some(nested)) => self.coerce_children(value, nested, secret),
            (_, _, None) => value,
        };
        for constraint in &schema.constraints {
            if let Some(violation) =
                constraint::describe_violation(&value, constraint, || display_value(&value, secret))
            {
                self.record_violation(violation);
            }
        }
        value.marked(schema.secret)
    }

    fn coerce_kind(
        &mut self,
        value: Value,
        schema: &PropertySchema,
        secret: bool,
    ) -> Option<Value> {
        let kinds = &schema.kinds;
        if kinds.is_empty() || kinds.iter().any(|kind| has_kind(&value, *kind)) {
            return Some(value);
        }
        if let Some(converted) = kinds.iter().find_map(|kind| converted(&value, *kind)) {
            self.has_truncated |=
                matches!((&value, &converted), (Value::Number(_), Value::Number(_)))
                    && !python_eq(&value, &converted);
            return Some(converted);
        }
        let expected: Vec<&str> = kinds.iter().map(|kind| kind.describe()).collect();
        let mut message = format!(
            "{} is not {}",
            display_value(&value, secret),
            expected.join(" or ")
        );
        if kinds.contains(&Kind::String) && matches!(value, Value::Number(_)) {
            message.push_str("; quote it");
        }
        let message = ProblemCode::WrongType
            .message(message)
            .with("expected", expected.join(" or "));
        self.record_violation(message.with("value", display_value(&value, secret)));
        None
    }

    fn coerce_children(&mut self, value: Value, nested: &Nested, secret: bool) -> Value {
        match (value, nested) {
            (Value::List(items), Nested::Each(schema)) => {
                let mut fitted = Vec::with_capacity(items.len());
                for (index, item) in items.into_iter().enumerate() {
                    self.path.push(PathStep::Index(index));
                    fitted.push(self.coerce(item, schema, secret));
                    self.path.pop();
                }
                Value::List(fitted)
            }
            (Value::Map(entries), Nested::Each(schema)) => {
                let mut fitted = Entries::with_capacity(entries.len());
                for (key, value) in entries {
                    self.path.push(PathStep::Key(key.clone()));
                    fitted.insert(key, self.coerce(value, schema, secret));
                    self.path.pop();
                }
                Value::Map(fitted)
            }
            (Value::Map(entries), Nested::Keys(schemas)) => {
                let mut fitted = Entries::with_capacity(entries.len());
                for (key, value) in entries {
                    self.path.push(PathStep::Key(key.clone()));
                    self.known_key(key, value, schemas, secret, &mut fitted);
                    self.path.pop();
                }
                for (key, _) in schemas
                    .iter()
                    .filter(|(key, schema)| missing(schema, fitted.contains_key(*key)))
                {
                    self.record_violation(format!("{key:?} is required"));
                }
                Value::Map(fitted)
            }
            (value, _) => value,
        }
    }

    fn known_key(
        &mut self,
        key: String,
        value: Value,
        schemas: &std::collections::BTreeMap<String, PropertySchema>,
        secret: bool,
        fitted: &mut Entries,
    ) {
        match schemas.get(&key) {
            // A null value counts as unset.
            Some(_) if value == Value::Null => {}
            Some(schema) => {
                if let Some(reason) = &schema.unsupported {
                    self.record_violation(reason.clone());
                }
                let value = self.coerce(value, schema, secret);
                fitted.insert(key, value);
            }
            None => {
                let message = format!("unknown key {key:?}");
                let message = ProblemCode::UnknownName.message(message).with("name", &key);
                let known = schemas.keys().cloned().collect();
                self.violations.push(SchemaViolation {
                    path: self.path.clone(),
                    message,
                    unknown: Some((key, known)),
                });
            }
        }
    }
}

fn missing(schema: &PropertySchema, present: bool) -> bool {
    !present && schema.required && schema.default.is_none()
}

/// Formats a value for a message, without revealing secrets.
fn display_value(value: &Value, secret: bool) -> String {
    match value {
        _ if secret => "the value".to_owned(),
        Value::List(_) | Value::Map(_) => value.describe_type().to_owned(),
        scalar => {
            let text = scalar.to_json().to_string();
            if text.chars().count() <= MAX_QUOTED_CHARS {
                return text;
            }
            let start: String = text.chars().take(MAX_QUOTED_CHARS).collect();
            format!("{start}…")
        }
    }
}

fn has_kind(value: &Value, kind: Kind) -> bool {
    match (value, kind) {
        (_, Kind::Any)
        | (Value::Text(_), Kind::String)
        | (Value::Number(_), Kind::Number)
        | (Value::Bool(_), Kind::Boolean)
        | (Value::List(_), Kind::List)
        | (Value::Map(_), Kind::Map) => true,
        (Value::Number(number), Kind::Integer) => !number.is_f64(),
        _ => false,
    }
}

/// Converts `value` to `kind`, if Heat would accept the conversion.
fn converted(value: &Value, kind: Kind) -> Option<Value> {
    match (kind, value) {
        (Kind::String, Value::Bool(flag)) => {
            Some(Value::Text(if *flag { "True" } else { "False" }.to_owned()))
        }
        (Kind::String, Value::Number(number)) if !number.is_f64() => {
            Some(Value::Text(number.to_string()))
        }
        (Kind::String, Value::Null) => Some(Value::Text(String::new())),
        (Kind::Integer, Value::Bool(flag)) => Some(Value::Number(u8::from(*flag).into())),
        (Kind::Integer, Value::Number(number)) => truncated(number.as_f64()?),
        (Kind::Integer, Value::Text(text)) => text
            .trim()
            .parse::<i64>()
            .ok()
            .map(|n| Value::Number(n.into())),
        (Kind::Number, Value::Text(text)) => parse_number(text).map(Value::Number),
        (Kind::Boolean, Value::Text(text)) if text.eq_ignore_ascii_case("true") => {
            Some(Value::Bool(true))
        }
        (Kind::Boolean, Value::Text(text)) if text.eq_ignore_ascii_case("false") => {
            Some(Value::Bool(false))
        }
        (Kind::List, Value::Text(text)) => {
            parsed(text).filter(|value| matches!(value, Value::List(_)))
        }
        (Kind::Map, Value::Text(text)) => {
            parsed(text).filter(|value| matches!(value, Value::Map(_)))
        }
        _ => None,
    }
}

fn parsed(text: &str) -> Option<Value> {
    budget::probe_values_in(text).ok()?;
    serde_json::from_str::<Json>(text)
        .ok()
        .map(|json| Value::from_json(&json))
}

/// Converts a float to an integer by dropping its fraction.
fn truncated(value: f64) -> Option<Value> {
    // Above 2^53, a float no longer identifies a unique integer.
    const EXACT: f64 = 9_007_199_254_740_992.0;
    (value.abs() <= EXACT).then(|| Value::Number((value as i64).into()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use anneal_definition::Constraint;
    use serde_json::json;

    fn fitted(value: Json, schema: &PropertySchema) -> Result<Json, String> {
        let mut coercer = Coercer::default();
        let value = coercer.coerce(Value::from_json(&value), schema, false);
        match coercer.violations.first() {
            Some(violation) => Err(violation.message.text.clone()),
            None => Ok(value.to_json()),
        }
    }

    #[test]
    fn coerces_values_like_heat() {
        let cases = [
            (Kind::String, json!(5), json!("5")),
            (Kind::String, json!(true), json!("True")),
            (Kind::Integer, json!("5"), json!(5)),
            (Kind::Integer, json!(5.0), json!(5)),
            (Kind::Number, json!("1.5"), json!(1.5)),
            (Kind::Boolean, json!("False"), json!(false)),
            (Kind::List, json!("[1]"), json!([1])),
            (Kind::Map, json!("{\"a\": 1}"), json!({"a": 1})),
            (Kind::Any, json!([{}]), json!([{}])),
        ];
        for (kind, given, expected) in cases {
            assert_eq!(fitted(given, &PropertySchema::of(kind)), Ok(expected));
        }
    }

    #[test]
    fn rejects_values_of_the_wrong_type() {
        let refused = |kind, value| fitted(value, &PropertySchema::of(kind)).unwrap_err();
        assert_eq!(
            refused(Kind::Integer, json!("abc")),
            "\"abc\" is not an integer"
        );
        assert_eq!(
            refused(Kind::String, json!(1.5)),
            "1.5 is not a string; quote it"
        );
        assert_eq!(refused(Kind::List, json!({})), "a map is not a list");
        assert_eq!(
            refused(Kind::Boolean, json!("yes")),
            "\"yes\" is not a boolean"
        );
    }

    #[test]
    fn string_is_unchanged_if_schema_accepts_list_or_string() {
        let schema = PropertySchema {
            kinds: vec![Kind::List, Kind::String],
            ..PropertySchema::default()
        };
        assert_eq!(fitted(json!("[1]"), &schema), Ok(json!("[1]")));
    }

    #[test]
    fn validates_nested_values() {
        let inner = PropertySchema {
            constraints: vec![Constraint::Range {
                min: Some(1.0),
                max: None,
            }],
            ..PropertySchema::of(Kind::Integer).required()
        };
        let keys = [("n".to_owned(), inner)].into_iter().collect();
        let map = PropertySchema {
            nested: Some(Nested::Keys(keys)),
            ..PropertySchema::of(Kind::Map)
        };
        let list = PropertySchema {
            nested: Some(Nested::Each(Box::new(map))),
            ..PropertySchema::of(Kind::List)
        };
        assert_eq!(fitted(json!([{"n": "2"}]), &list), Ok(json!([{"n": 2}])));
        assert_eq!(
            fitted(json!([{"n": 0}]), &list).unwrap_err(),
            "0 does not satisfy range: at least 1"
        );
        assert_eq!(fitted(json!([{}]), &list).unwrap_err(), "\"n\" is required");
        assert_eq!(
            fitted(json!([{"n": 1, "m": 1}]), &list).unwrap_err(),
            "unknown key \"m\""
        );
    }

    #[test]
    fn single_map_is_validated_as_a_list_item() {
        let keys = [(
            "port".to_owned(),
            PropertySchema::of(Kind::Integer).required(),
        )];
        let item = PropertySchema {
            nested: Some(Nested::Keys(keys.into())),
            ..PropertySchema::of(Kind::Map)
        };
        let list = PropertySchema {
            nested: Some(Nested::Each(Box::new(item))),
            ..PropertySchema::of(Kind::List)
        };
        let either = PropertySchema {
            kinds: vec![Kind::List, Kind::Map],
            ..list.clone()
        };
        assert_eq!(
            fitted(json!({"port": "80"}), &either),
            Ok(json!({"port": 80}))
        );
        assert_eq!(
            fitted(json!([{"port": "80"}]), &either),
            Ok(json!([{"port": 80}]))
        );
        let refused = |value, schema| fitted(value, schema).unwrap_err();
        assert_eq!(refused(json!({}), &either), "\"port\" is required");
        assert_eq!(
            refused(json!({"prot": 80}), &either),
            "unknown key \"prot\""
        );
        assert_eq!(refused(json!({"port": 80}), &list), "a map is not a list");
    }

    #[test]
    fn error_message_does_not_reveal_a_secret() {
        let schema = PropertySchema {
            secret: true,
            ..PropertySchema::of(Kind::Integer)
        };
        assert_eq!(
            fitted(json!("hunter2"), &schema).unwrap_err(),
            "the value is not an integer"
        );
    }
}
