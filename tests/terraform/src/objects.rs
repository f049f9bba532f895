//! Helpers that read and write attributes of Terraform values and fill in computed values.

use anneal_terraform::value::{Type, Value};

/// Returns a string attribute, or `None` if the attribute is null or unknown.
pub(crate) fn text<'a>(object: &'a Value, name: &str) -> Option<&'a str> {
    match object.get(name)? {
        Value::String(text) => Some(text),
        _ => None,
    }
}

/// Returns an integer attribute, or `None` if the attribute is null or unknown.
pub(crate) fn number(object: &Value, name: &str) -> Option<u64> {
    match object.get(name)? {
        Value::Number(number) => number.parse().ok(),
        _ => None,
    }
}

/// Returns the known strings in a list attribute.
pub(crate) fn texts(object: &Value, name: &str) -> Vec<String> {
    match object.get(name) {
        Some(Value::List(items)) => items
            .iter()
            .filter_map(|item| match item {
                Value::String(text) => Some(text.clone()),
                _ => None,
            })
            .collect(),
        _ => Vec::new(),
    }
}

/// Returns the known integers in a list attribute.
pub(crate) fn numbers(object: &Value, name: &str) -> Vec<u64> {
    match object.get(name) {
        Some(Value::List(items)) => items
            .iter()
            .filter_map(|item| match item {
                Value::Number(number) => number.parse().ok(),
                _ => None,
            })
            .collect(),
        _ => Vec::new(),
    }
}

/// Sets the attribute `name`, if `object` is a map.
pub(crate) fn set(object: &mut Value, name: &str, value: Value) {
    if let Value::Map(values) = object {
        values.insert(name.to_owned(), value);
    }
}

/// Converts an integer to a Terraform number.
pub(crate) fn number_value(number: u64) -> Value {
    Value::Number(number.to_string())
}

/// Recursively replaces every unknown value with a placeholder of the matching type.
pub(crate) fn resolve_unknowns(value: &mut Value, ty: &Type) {
    match (value, ty) {
        (value @ Value::Unknown, ty) => {
            *value = match ty {
                Type::Bool => Value::Bool(true),
                Type::Number => number_value(1),
                Type::String => Value::String("given by the provider".to_owned()),
                _ => Value::Null,
            }
        }
        (Value::List(items), Type::List(ty) | Type::Set(ty)) => {
            items.iter_mut().for_each(|item| resolve_unknowns(item, ty));
        }
        (Value::Map(values), Type::Map(ty)) => {
            values
                .values_mut()
                .for_each(|value| resolve_unknowns(value, ty));
        }
        (Value::Map(values), Type::Object(types)) => {
            for (name, value) in values {
                if let Some(ty) = types.get(name) {
                    resolve_unknowns(value, ty);
                }
            }
        }
        _ => {}
    }
}
