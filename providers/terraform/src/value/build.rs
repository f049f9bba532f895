//! Builds values whose declared type may contain dynamic parts.

use std::sync::LazyLock;

use anneal_hcl_value::Name;

use super::{Type, Value};

/// Returns a null without a type.
pub(crate) fn null() -> &'static Value {
    static NULL: LazyLock<Value> = LazyLock::new(|| Value::null(Type::Dynamic));
    &NULL
}

/// Returns an unknown value without a type.
pub(crate) fn unknown() -> &'static Value {
    static UNKNOWN: LazyLock<Value> = LazyLock::new(Value::dynamic);
    &UNKNOWN
}

pub(crate) fn list_of(declared: &Type, items: Vec<Value>) -> Value {
    Value::list(element_type(declared, items.iter()), items)
}

pub(crate) fn set_of(declared: &Type, items: Vec<Value>) -> Value {
    Value::set(element_type(declared, items.iter()), items)
}

pub(crate) fn map_of<K: Into<Name>>(declared: &Type, entries: Vec<(K, Value)>) -> Value {
    let element = element_type(declared, entries.iter().map(|(_, value)| value));
    Value::map(element, entries)
}

/// Returns the element type for a collection. If `declared` has dynamic parts and all elements have
/// the same type, returns that type. Otherwise returns `declared`. Templates may mix types in a
/// dynamic collection, and each element is then encoded with its own type.
fn element_type<'v>(declared: &Type, elements: impl Iterator<Item = &'v Value>) -> Type {
    let mut types = elements.map(Value::ty);
    match types.next() {
        Some(first) if declared.has_dynamic() && types.all(|ty| ty == first) => first.clone(),
        _ => declared.clone(),
    }
}
