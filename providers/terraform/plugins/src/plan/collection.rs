//! Helpers that replace the elements of a nested block or nested attribute value, while keeping its
//! kind of collection, such as a list, set or map.

use crate::schema::Nesting;
use crate::value::{Data, Type, Value, list_of, map_of, set_of};

/// Returns a collection of the same kind as `original`, with new elements.
pub(super) fn with_items(nesting: Nesting, original: &Value, items: Vec<Value>) -> Value {
    let element = original.ty().element().unwrap_or(&Type::Dynamic);
    match (nesting, original.data()) {
        (Nesting::Set, _) => set_of(element, items),
        (_, Data::List(_)) => list_of(element, items),
        _ => Value::tuple(items),
    }
}

/// Returns a map or object with the same keys as `original`, and values from `replace`.
pub(super) fn map_entries(original: &Value, replace: impl Fn(&str, &Value) -> Value) -> Value {
    let entries = original.entries().iter();
    let entries = entries.map(|(name, value)| (name.clone(), replace(name, value)));
    match original.ty() {
        Type::Map(element) => map_of(element, entries.collect()),
        ty => Value::object_like(ty, entries),
    }
}

/// Applies `replace` to each object in `value`. Depending on `nesting`, `value` is a single object
/// or a collection of objects.
pub(super) fn map_objects(
    nesting: Nesting,
    value: &Value,
    replace: impl Fn(&Value) -> Value,
) -> Value {
    match (nesting, value.as_slice(), value.as_entries()) {
        (Nesting::List | Nesting::Set, Some(items), _) => {
            with_items(nesting, value, items.iter().map(replace).collect())
        }
        (Nesting::Map, _, Some(_)) => map_entries(value, |_, item| replace(item)),
        _ => replace(value),
    }
}
