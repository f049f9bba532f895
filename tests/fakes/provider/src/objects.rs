//! Helpers that read and write attributes of Terraform values and fill in computed values.

use anneal_terraform::value::{Type, Value, ValueExt as _};

/// Returns a string attribute, or `None` if the attribute is null or unknown.
pub(crate) fn text<'a>(object: &'a Value, name: &str) -> Option<&'a str> {
    object.get(name)?.as_str()
}

/// Returns an integer attribute, or `None` if the attribute is null or unknown.
pub(crate) fn number(object: &Value, name: &str) -> Option<u64> {
    object.get(name)?.as_number()?.to_u64()
}

/// Returns the known strings in a list attribute.
pub(crate) fn texts(object: &Value, name: &str) -> Vec<String> {
    let items = object.part(name).items().iter();
    items
        .filter_map(|item| Some(item.as_str()?.to_owned()))
        .collect()
}

/// Returns the known integers in a list attribute.
pub(crate) fn numbers(object: &Value, name: &str) -> Vec<u64> {
    let items = object.part(name).items().iter();
    items
        .filter_map(|item| item.as_number()?.to_u64())
        .collect()
}

/// Sets the attribute `name`, if `object` is a known object.
pub(crate) fn set(object: &mut Value, name: &str, value: Value) {
    if let Some(values) = object.as_entries() {
        *object = Value::object(values.clone().into_iter().chain([(name.into(), value)]));
    }
}

/// Returns a null that can be encoded as any type.
pub(crate) fn null() -> Value {
    Value::null(Type::Dynamic)
}

/// Recursively replaces every unknown value with a placeholder of the matching type.
pub(crate) fn resolve_unknowns(value: &Value) -> Value {
    match value.ty() {
        _ if value.is_known() => value.map_children(|_, child| resolve_unknowns(child)),
        Type::Bool => Value::bool(true),
        Type::Number => Value::number(1),
        Type::String => Value::string("given by the provider"),
        ty => Value::null(ty.clone()),
    }
}
