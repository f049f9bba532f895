//! Removes unknown values and write-only attributes from a state before it is stored.

use crate::schema::{Attribute, AttributeKind, Block, Members, Nesting};
use crate::value::Value;

/// Returns `state` with unknown values and write-only attributes set to null, even if the provider
/// returned values for them.
pub fn storable(block: &Block, state: &Value) -> Value {
    item(block.into(), state)
}

fn item(of: Members<'_>, value: &Value) -> Value {
    let Value::Map(values) = value.bare() else {
        return unknown_to_null(value);
    };
    let stored_value = values.iter().map(|(name, value)| {
        let stored_value = match (of.attributes.get(name), of.blocks.get(name)) {
            (Some(schema), _) => attribute(schema, value),
            (None, Some(nested)) => many(nested.nesting, (&nested.block).into(), value),
            (None, None) => unknown_to_null(value),
        };
        (name.clone(), stored_value)
    });
    Value::Map(stored_value.collect())
}

fn attribute(schema: &Attribute, value: &Value) -> Value {
    match &schema.kind {
        _ if schema.write_only => Value::Null,
        AttributeKind::Value(_) => unknown_to_null(value),
        AttributeKind::Nested {
            nesting,
            attributes,
        } => many(*nesting, attributes.into(), value),
    }
}

fn many(nesting: Nesting, of: Members<'_>, value: &Value) -> Value {
    match (nesting, value.bare()) {
        (Nesting::List, Value::List(items)) => {
            Value::List(items.iter().map(|value| item(of, value)).collect())
        }
        (Nesting::Set, Value::List(items)) => {
            Value::set(items.iter().map(|value| item(of, value)).collect())
        }
        (Nesting::Map, Value::Map(values)) => {
            let stored_value = values
                .iter()
                .map(|(name, value)| (name.clone(), item(of, value)));
            Value::Map(stored_value.collect())
        }
        (_, value) => item(of, value),
    }
}

fn unknown_to_null(value: &Value) -> Value {
    match value {
        _ if value.is_wholly_known() => value.clone(),
        Value::List(items) => Value::List(items.iter().map(unknown_to_null).collect()),
        Value::Map(values) => {
            let values = values.iter();
            Value::Map(
                values
                    .map(|(name, value)| (name.clone(), unknown_to_null(value)))
                    .collect(),
            )
        }
        Value::Dynamic(typed) => {
            Value::Dynamic(Box::new((typed.0.clone(), unknown_to_null(&typed.1))))
        }
        _ => Value::Null,
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::schema::examples::{block, nested, objects, text};

    #[test]
    fn unknown_and_write_only_values_are_not_stored() {
        let mut password = text();
        password.write_only = true;
        let user = || [("name", text()), ("password", password.clone())];
        let schema = block(
            [("login", objects(Nesting::List, user())), ("name", text())],
            [("user", nested(Nesting::Map, block(user(), [])))],
        );
        let user = json!({"name": "eve", "password": "p"});
        let state = json!({"name": "x", "login": [user], "user": {"a": user}});
        let mut state = Value::from_json(&state).expect("a value").entries().clone();
        state.insert("name".to_owned(), Value::Unknown);
        let user = json!({"name": "eve", "password": null});
        let stored_value = json!({"name": null, "login": [user], "user": {"a": user}});
        let stored = storable(&schema, &Value::Map(state));
        assert_eq!(stored, Value::from_json(&stored_value).expect("a value"));
        assert!(stored.to_state(&schema.implied_type()).is_ok());
    }
}
