//! Stores the changes that a client has made to a nested stack directly, without editing the parent
//! template. The compiler applies such an *override* on top of the parent's declaration.

use serde_json::{Map, Value as Json};

use crate::definition::{ParameterValue, ParameterValues};

/// Prefix of the hidden parameters that store overrides. An override is a change that a client has
/// made directly to a nested template or group, without editing the parent template.
pub const OVERRIDE_PREFIX: &str = "$override.";

/// The JSON key that lets a scaling group's override survive updates of the parent stack.
///
/// An override is a change that a client made directly to a nested stack or group. Updating the
/// parent normally discards the override. If this key is present, the override is kept until the
/// group's member definition changes. The key stores a digest of that definition to detect the
/// change.
pub const OVERRIDE_BASE: &str = "base";

/// Number of map levels to merge when a new override of a group's `members` is added to the stored
/// override. Merging stops at `NAME.properties.PROPERTY`, so a property's value is replaced as a
/// whole.
const MEMBER_DEPTH: usize = 3;

/// A client can update a nested stack directly with a new template. Returns the file name under
/// which that template is stored for the nested stack at `path`.
pub fn override_file(path: &str) -> String {
    let flat = path.replace('%', "%25").replace('/', "%2F");
    format!("nested-update.{flat}.yaml")
}

/// Merges `change` into the override of the nested stack at `path`. An override accumulates the
/// changes that clients made directly to a nested stack.
///
/// Updating a stack resets its descendants, so the overrides below `path` are cleared as in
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

/// Discards the overrides, which are changes that clients made directly to nested stacks. Called
/// when the root stack is updated.
///
/// Keeps overrides that have the `OVERRIDE_BASE` key, which stay valid until their scaling group's
/// member definition changes.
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
