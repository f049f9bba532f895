//! Updates `value_specs`, the property that passes arbitrary fields to Neutron.

use anneal_provider::Values;
use serde_json::Value;

use crate::object::compare::satisfies;

const BINDING_PROFILE: &str = "binding:profile";

/// Returns `properties` with only those `value_specs` that an update of `object` needs to send.
///
/// Neutron rejects a read-only field even if its value stays the same, so entries that the object
/// already has are dropped. A port's binding profile is merged into the current profile, because
/// Nova stores the PCI address of an SR-IOV port there. A null value removes a key of the profile.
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
