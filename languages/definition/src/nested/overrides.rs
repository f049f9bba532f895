//! Stores the changes that a client has made to a nested stack directly, without editing the parent
//! template. The compiler applies such an *override* on top of the parent's declaration.

use serde_json::{Map, Value as Json};

use crate::definition::{ParameterValue, ParameterValues};

/// Prefix of the hidden parameters that store overrides. An override is a change that a client has
/// made directly to a nested template or group, without editing the parent template.
pub const OVERRIDE_PREFIX: &str = "$override.";

/// The key under which a scaling group's override stores a digest of the member definition that the
/// override is based on. Other overrides are cleared when the parent stack is updated, but an
/// override with this key lasts until the member definition changes.
pub const OVERRIDE_BASE: &str = "base";

/// Number of map levels below `members` that are merged when two overrides are combined. A value at
/// `members.NAME.properties.PROPERTY` is replaced as a whole.
const MEMBER_DEPTH: usize = 3;

/// Returns the name of the file that holds the overriding template of the nested stack at `path`.
pub fn override_file(path: &str) -> String {
    let flat = path.replace('%', "%25").replace('/', "%2F");
    format!("nested-update.{flat}.yaml")
}

/// Merges `change` into the stored override of the nested stack at `path`. For the stacks nested
/// further below, this is an update of their parent, so their overrides are cleared as in
/// `clear_overrides`.
pub fn store_override(values: &mut ParameterValues, path: &str, change: Map<String, Json>) {
    let name = format!("{OVERRIDE_PREFIX}{path}");
    clear_with_prefix(values, &format!("{name}/"));
    let stored = values.entry(name).or_insert_with(|| ParameterValue {
        value: Map::new().into(),
        hidden: true,
        given: false,
    });
    for (key, value) in change {
        let depth = match key.as_str() {
            "members" => MEMBER_DEPTH,
            "parameters" => 1,
            _ => 0,
        };
        merge(&mut stored.value[key], value, depth);
    }
}

/// Discards the changes that clients have made directly to nested stacks, for an update of the root
/// stack. Overrides that have the `OVERRIDE_BASE` key are kept.
pub fn clear_overrides(values: &mut ParameterValues) {
    clear_with_prefix(values, OVERRIDE_PREFIX);
}

fn clear_with_prefix(values: &mut ParameterValues, prefix: &str) {
    values.retain(|name, it| !name.starts_with(prefix) || it.value.get(OVERRIDE_BASE).is_some());
}

fn merge(stored: &mut Json, change: Json, depth: usize) {
    match (stored, change) {
        (Json::Object(stored), Json::Object(change)) if depth > 0 => {
            for (key, value) in change {
                let depth = match (depth, key.as_str()) {
                    (2, "metadata") => 0,
                    _ => depth - 1,
                };
                merge(stored.entry(key).or_insert(Json::Null), value, depth);
            }
        }
        (stored, change) => *stored = change,
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn store(values: &mut ParameterValues, path: &str, change: &Json) {
        store_override(values, path, change.as_object().unwrap().clone());
    }

    #[test]
    fn later_override_replaces_only_the_values_that_it_names() {
        let mut values = ParameterValues::new();
        let member = |fields: Json| json!({ "members": { "0": fields } });
        let first = json!({ "properties": { "a": { "x": 1 }, "b": 1 }, "metadata": { "x": 1 } });
        store(&mut values, "g", &member(first));
        let second = json!({ "properties": { "a": { "y": 2 } }, "metadata": { "y": 2 } });
        store(&mut values, "g", &member(second));
        let both = json!({ "properties": { "a": { "y": 2 }, "b": 1 }, "metadata": { "y": 2 } });
        assert_eq!(values["$override.g"].value, member(both));
    }

    #[test]
    fn update_of_a_parent_clears_the_overrides_inside() {
        let mut values = ParameterValues::new();
        store(&mut values, "a/b", &json!({}));
        store(&mut values, "a/pool", &json!({ OVERRIDE_BASE: "digest" }));
        store(&mut values, "ab", &json!({}));
        store(&mut values, "a", &json!({}));
        let expected = ["$override.a", "$override.a/pool", "$override.ab"];
        assert!(values.keys().eq(expected), "{values:?}");
        clear_overrides(&mut values);
        assert!(values.keys().eq(["$override.a/pool"]), "{values:?}");
    }
}
