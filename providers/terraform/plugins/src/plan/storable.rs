//! Removes unknown values and write-only attributes from a state before it is stored.

use super::collection::{map_entries, map_objects};
use crate::schema::{Attribute, AttributeKind, Block, Members, Nesting};
use crate::value::{Type, Value, null, stored_order};

/// Returns `state` with unknown values and write-only attributes set to null, even if the provider
/// returned values for them.
pub fn storable(block: &Block, state: &Value) -> Value {
    item(block.into(), state)
}

fn item(of: Members<'_>, value: &Value) -> Value {
    if value.as_entries().is_none() {
        return value.unknown_as_null();
    }
    map_entries(value, |name, value| {
        match (of.attributes.get(name), of.blocks.get(name)) {
            (Some(schema), _) => attribute(schema, value),
            (None, Some(nested)) => many(nested.nesting, (&nested.block).into(), value),
            (None, None) => value.unknown_as_null(),
        }
    })
}

fn attribute(schema: &Attribute, value: &Value) -> Value {
    match &schema.kind {
        _ if schema.write_only => Value::null(schema.implied_type()),
        AttributeKind::Value(_) => value.unknown_as_null(),
        AttributeKind::Nested {
            nesting,
            attributes,
        } => many(*nesting, attributes.into(), value),
    }
}

fn many(nesting: Nesting, of: Members<'_>, value: &Value) -> Value {
    let stored = map_objects(nesting, value, |value| item(of, value));
    match (nesting, of.implied_type()) {
        (Nesting::List, ty) if ty.has_dynamic() => with_inferred_type(&stored, &Type::list(ty)),
        (Nesting::Map, ty) if ty.has_dynamic() => with_inferred_type(&stored, &Type::map(ty)),
        _ => stored,
    }
}

/// Converts `value` to the type that would be inferred without a schema. Lists and sets become
/// tuples, maps become objects, and nulls become untyped. Where `declared` allows any type, the
/// value is unchanged.
///
/// Used when storing a collection of objects that have dynamically typed attributes.
fn with_inferred_type(value: &Value, declared: &Type) -> Value {
    let part = |ty: Option<&Type>, value: &Value| {
        with_inferred_type(value, ty.or(declared.element()).unwrap_or(&Type::Dynamic))
    };
    match (value.as_slice(), value.as_entries()) {
        _ if declared.is_dynamic() => value.clone(),
        _ if value.is_null() => null().clone(),
        (Some(_), _) => {
            let types = declared.tuple_elements().unwrap_or_default();
            let items = stored_order(value);
            let items = items.iter().enumerate();
            Value::tuple(items.map(|(position, item)| part(types.get(position), item)))
        }
        (_, Some(entries)) => Value::object(entries.iter().map(|(name, value)| {
            let ty = declared.attributes().and_then(|types| types.get(name));
            (name.clone(), part(ty, value))
        })),
        _ => value.clone(),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::schema::examples::{block, nested, objects, of, text};
    use crate::value::ValueExt as _;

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
        state.insert("name".into(), Value::dynamic());
        let user = json!({"name": "eve", "password": null});
        let stored_value = json!({"name": null, "login": [user], "user": {"a": user}});
        let stored = storable(&schema, &Value::object(state));
        assert_eq!(stored.to_json(), stored_value);
        assert!(stored.to_state(&schema.implied_type()).is_ok());
    }

    #[test]
    fn blocks_with_dynamic_attributes_keep_their_stored_type() {
        let names = Type::list(Type::String);
        let rule = block(
            [
                ("any", of(Type::Dynamic)),
                ("names", of(names.clone())),
                ("note", text()),
            ],
            [],
        );
        let schema = block([], [("rule", nested(Nesting::List, rule))]);
        let names = Value::list(Type::String, ["a".into()]);
        let note = Value::null(Type::String);
        let rule = Value::object([("any", names.clone()), ("names", names), ("note", note)]);
        let stored = storable(&schema, &Value::object([("rule", Value::tuple([rule]))]));
        assert_eq!(
            stored.to_state(&schema.implied_type()).as_deref(),
            Ok(concat!(
                r#"{"rule":{"type":["tuple",[["object",{"any":["list","string"],"#,
                r#""names":["tuple",["string"]],"note":"dynamic"}]]],"#,
                r#""value":[{"any":["a"],"names":["a"],"note":null}]}}"#
            ))
        );
    }
}
