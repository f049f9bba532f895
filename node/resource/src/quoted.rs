//! Records the secrets that the public attributes of an object quote.
//!
//! A provider may copy a secret into an id, and a host name may contain a password by chance. Text
//! cannot tell the two apart, so a match never makes a value secret. The matching text is stored in
//! an internal attribute instead, which outlives a rotation of the secret. That list only masks
//! messages and displayed values.

use std::{collections::BTreeSet, io};

use anneal_statemachine::{
    command::Value,
    id::{InstanceId, Text},
    row::InstanceRow,
};
use anneal_store::replica::Rows;
use serde_json::{Value as Json, json};

use crate::{secrets::SecretSet, values::reported_value};

/// Returns whether [`load`] would find a secret. Reads no storage.
pub fn exist(instance: &InstanceRow) -> bool {
    let mut names = instance.outputs.iter().map(|output| output.name.as_deref());
    names.any(|name| name == Some(Rows::QUOTED_ATTRIBUTE))
}

/// Returns the secrets that the attributes of `instance` quote.
///
/// # Errors
///
/// Returns an error if the list cannot be read.
pub fn load(rows: &Rows<'_>, instance: InstanceId) -> io::Result<Vec<String>> {
    let row = rows.attribute(instance, Some(&Text::from(Rows::QUOTED_ATTRIBUTE)))?;
    Ok(row.map_or(Ok(Vec::new()), |row| serde_json::from_slice(&row.bytes))?)
}

/// Returns the secrets that [`record`] has added to `values`.
pub fn among(values: &[Value]) -> Vec<String> {
    let is_list = |value: &&Value| value.name.as_deref() == Some(Rows::QUOTED_ATTRIBUTE);
    let list = values.iter().find(is_list);
    list.and_then(|list| serde_json::from_slice(&list.bytes).ok())
        .unwrap_or_default()
}

/// Adds the list of the `secrets` that the public `values` quote.
pub fn record(values: &mut Vec<Value>, secrets: &SecretSet) {
    if secrets.is_empty() {
        return;
    }
    let mut quoted = BTreeSet::new();
    for value in values.iter().filter(|value| !value.sensitive) {
        let value = serde_json::from_slice(&value.bytes).unwrap_or_default();
        quoted.extend(find(&value, secrets));
    }
    if !quoted.is_empty() {
        let name = Some(Rows::QUOTED_ATTRIBUTE);
        values.push(reported_value(name, &json!(quoted), true));
    }
}

/// Returns the parts of the strings, numbers and keys in `value` that match a secret.
pub fn find(value: &Json, secrets: &SecretSet) -> Vec<String> {
    let in_text = |text: &str| Vec::from_iter(secrets.matches(text).map(str::to_owned));
    match value {
        _ if secrets.is_empty() => Vec::new(),
        Json::Null | Json::Bool(_) => Vec::new(),
        Json::Number(number) => in_text(&number.to_string()),
        Json::String(text) => in_text(text),
        Json::Array(items) => items.iter().flat_map(|item| find(item, secrets)).collect(),
        Json::Object(entries) => (entries.iter())
            .flat_map(|(key, item)| in_text(key).into_iter().chain(find(item, secrets)))
            .collect(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn value_that_quotes_a_secret_stays_public() {
        let mut values = vec![
            reported_value(Some("host"), &json!(["orders.db"]), false),
            reported_value(Some("pins"), &json!({ "swordfish": 4321 }), false),
            reported_value(Some("port"), &json!(5432), false),
            reported_value(Some("token"), &json!("hunter2"), true),
        ];
        let secrets = SecretSet::from_iter(["orders", "swordfish", "4321", "hunter2", "unused"]);
        record(&mut values, &secrets);
        let marks = Vec::from_iter(values.iter().map(|value| value.sensitive));
        assert_eq!(marks, [false, false, false, true, true]);
        assert_eq!(among(&values), ["4321", "orders", "swordfish"]);
    }
}
