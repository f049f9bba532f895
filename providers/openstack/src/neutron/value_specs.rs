//! Updates `value_specs`, the property that passes arbitrary fields to Neutron.

use anneal_provider_core::Values;
use serde_json::Value;

use crate::object::compare::satisfies;

const BINDING_PROFILE: &str = "binding:profile";

/// Returns a copy of `properties` with `value_specs` prepared for an update of `object`.
///
/// Entries that already match the object are dropped, because Neutron rejects a read-only field
/// even if its value stays the same.
///
/// A port's binding profile is merged with the current profile, to preserve the PCI address that
/// Nova stores there for an SR-IOV port. To remove a key from the profile, the template sets it to
/// null.
pub(super) fn for_update(object: &Value, properties: &Values) -> Values {
    let mut properties = properties.clone();
    if let Some(Value::Object(specs)) = properties.get_mut("value_specs") {
        if let (Some(Value::Object(declared)), Some(current)) = (
            specs.get_mut(BINDING_PROFILE),
            object[BINDING_PROFILE].as_object(),
        ) {
            for (key, value) in current {
                declared.entry(key).or_insert_with(|| value.clone());
            }
            declared.retain(|_, value| !value.is_null());
        }
        specs.retain(|field, value| {
            !object
                .get(field)
                .is_some_and(|it| is_same(field, value, it))
        });
    }
    properties
}

/// Returns whether a `value_specs` entry matches the object's current value. A quoted scalar
/// matches its unquoted form, so `"1500"` equals `1500`. Lists and maps must be exactly equal.
fn is_same(field: &str, declared: &Value, current: &Value) -> bool {
    match declared {
        Value::String(text) if !text.is_empty() => satisfies(field, declared, current),
        _ => declared == current,
    }
}
