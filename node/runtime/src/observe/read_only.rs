//! Detects drift of a read-only resource, such as a data source, by comparing a fresh read with the
//! stored attributes.

use std::collections::BTreeSet;

use anneal_mask::MASK;
use anneal_provider_core::{IgnoredPaths, ObjectState, PropertyDifference, PropertyPath};
use anneal_resource::values::canonical;
use anneal_statemachine::{digest::value_digest, id::Text, row::AttributeRow};
use serde_json::Value;

/// Maximum number of differences reported per resource. A data source's result can be arbitrarily
/// large, but its differences must fit into a log entry.
const MAX_DIFFERENCES: usize = 20;

/// Compares the `stored` attributes with those `found`, and returns each difference at its most
/// specific path. The `desired` field of a difference holds the stored value. The values of secret
/// attributes are masked.
pub(super) fn changed_results(
    stored: &[(Text, AttributeRow)],
    found: &ObjectState,
    ignored: &IgnoredPaths,
) -> Vec<PropertyDifference> {
    let names = stored.iter().map(|(name, _)| &**name);
    let names: BTreeSet<&str> = names
        .chain(found.attributes.keys().map(String::as_str))
        .collect();
    let mut differences = Vec::new();
    for name in names {
        let row = stored.iter().find(|(stored, _)| **stored == *name);
        let row = row.map(|(_, row)| row);
        let now = found.attributes.get(name).unwrap_or(&Value::Null);
        if row.is_some_and(|row| row.digest == value_digest(&canonical(now))) {
            continue;
        }
        let before = row.and_then(|row| serde_json::from_slice(&row.bytes).ok());
        let (path, start) = (PropertyPath::property(name), differences.len());
        compare(
            &path,
            &before.unwrap_or_default(),
            now,
            ignored,
            &mut differences,
        );
        let is_secret = row.is_some_and(|row| row.sensitive)
            || found.secret_attributes.iter().any(|secret| secret == name);
        if is_secret && differences.len() > start {
            // Do not report individual paths within a secret attribute, because they would reveal
            // the keys of a secret map.
            differences.truncate(start);
            differences.push(PropertyDifference {
                path,
                desired: MASK.into(),
                found: MASK.into(),
            });
        }
    }
    differences
}

fn compare(
    path: &PropertyPath,
    before: &Value,
    now: &Value,
    ignored: &IgnoredPaths,
    differences: &mut Vec<PropertyDifference>,
) {
    if before == now || differences.len() >= MAX_DIFFERENCES || ignored.covers(path) {
        return;
    }
    match (before, now) {
        (Value::Object(old), Value::Object(new)) => {
            let added = new.keys().filter(|key| !old.contains_key(*key));
            for key in old.keys().chain(added) {
                compare(
                    &path.name(key),
                    &before[key],
                    &now[key],
                    ignored,
                    differences,
                );
            }
        }
        (Value::Array(old), Value::Array(new)) if old.len() == new.len() => {
            for (index, (old, new)) in old.iter().zip(new).enumerate() {
                compare(&path.index(index), old, new, ignored, differences);
            }
        }
        _ => differences.push(PropertyDifference {
            path: path.clone(),
            desired: before.clone(),
            found: now.clone(),
        }),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn row(name: &str, value: &Value, sensitive: bool) -> (Text, AttributeRow) {
        let bytes = canonical(value);
        let row = AttributeRow {
            digest: value_digest(&bytes),
            bytes,
            sensitive,
        };
        (name.into(), row)
    }

    #[test]
    fn changed_attributes_are_listed_except_ignored_paths_and_secret_values() {
        let stored = [
            row("body", &json!({"address": "one", "time": 1}), false),
            row("same", &json!(0.1), false),
            row("token", &json!({"old": "hunter2"}), true),
        ];
        let now =
            json!({"body": {"address": "two", "time": 2}, "same": 0.1, "token": {"new": "x"}});
        let found = ObjectState {
            attributes: now.as_object().cloned().unwrap(),
            ..ObjectState::default()
        };
        let ignored = IgnoredPaths::from_pointers(["/body/time"]);
        let differences = changed_results(&stored, &found, &ignored).into_iter();
        let shown = differences.map(|it| format!("{} {} {}", it.path, it.desired, it.found));
        assert_eq!(
            shown.collect::<Vec<_>>(),
            [r#"body.address "one" "two""#, r#"token "******" "******""#]
        );
    }
}
