//! Constructors for Terraform values, including collections whose schema leaves the element type
//! open (dynamic).

use std::sync::LazyLock;

use anneal_tf_value::Name;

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

/// Chooses the element type of a collection, normally the schema's type `declared`.
///
/// If `declared` contains `dynamic` (any type) and all elements have the same type, returns the
/// type of the elements. A template may also mix types, as in `[1, "a"]`. The element type then
/// stays dynamic, and each element is encoded with its own type.
fn element_type<'v>(declared: &Type, elements: impl Iterator<Item = &'v Value>) -> Type {
    let mut types = elements.map(Value::ty);
    match types.next() {
        Some(first) if declared.has_dynamic() && types.all(|ty| ty == first) => first.clone(),
        _ => declared.clone(),
    }
}
