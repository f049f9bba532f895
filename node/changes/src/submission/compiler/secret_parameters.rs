//! Tracks the parameters whose values come from `PARAM_*` secrets, so that an update that keeps the
//! stack's parameters still follows a rotation.

use anneal_definition::{ParameterValue, ParameterValues};
use anneal_provider_core::Sandbox;
use serde_json::Value;

/// Prefix of the internal parameter that holds the value that a parameter last took from its secret.
const PREFIX: &str = "$secret.";

/// Returns the namespace's secret for the parameter `name`.
pub(super) fn secret(name: &str) -> Option<String> {
    let sandbox = Sandbox::current();
    sandbox.secrets().get(&format!("PARAM_{name}")).cloned()
}

fn came_from_secret(stored: &ParameterValues, name: &str, value: &Value) -> bool {
    (stored.get(&format!("{PREFIX}{name}"))).is_some_and(|marker| marker.value == *value)
}

/// Marks the `values` that equal their secrets, or did so in an earlier revision.
pub(super) fn record(values: &mut ParameterValues, before: &ParameterValues) {
    let mut markers = Vec::new();
    for (name, parameter) in values
        .iter()
        .filter(|(_, parameter)| parameter.hidden && parameter.given)
    {
        let value = &parameter.value;
        let is_current = secret(name).is_some_and(|text| {
            value.as_str() == Some(text.as_str())
                || text.parse::<Value>().is_ok_and(|parsed| parsed == *value)
        });
        if is_current || came_from_secret(before, name, value) {
            let marker = ParameterValue {
                given: false,
                ..parameter.clone()
            };
            markers.push((format!("{PREFIX}{name}"), marker));
        }
    }
    values.extend(markers);
}

/// Returns the current secret if the `stored` value of the parameter `name` came from that secret.
pub(super) fn rotated(stored: &ParameterValues, name: &str) -> Option<Value> {
    let is_bound = came_from_secret(stored, name, &stored.get(name)?.value);
    secret(name).filter(|_| is_bound).map(Value::from)
}
