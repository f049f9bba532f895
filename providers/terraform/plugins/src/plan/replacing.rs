//! Filters a provider's `requires_replace` list down to the attributes that actually change.

use anneal_provider_core::{PropertyPath, Step};

use crate::schema::{Block, Members};
use crate::value::{Value, ValueExt as _, null, stored_order};
use crate::wire::{AttributePath, Selector};

/// Returns the paths in `requires_replace` whose values differ or are still unknown. Write-only
/// attributes cannot be compared, so they are always included.
pub fn replacement_paths(
    block: &Block,
    prior: &Value,
    planned: &Value,
    requires_replace: &[AttributePath],
) -> Vec<PropertyPath> {
    let mut changed = Vec::new();
    for path in requires_replace.iter().map(property_path) {
        let (before, after) = (value_at(prior, &path), value_at(planned, &path));
        let attribute = Members::from(block).find(&path);
        let write_only = attribute.is_some_and(|attribute| attribute.write_only);
        let differs = !before.is_same(&after) || !after.is_wholly_known();
        if (differs || write_only) && !changed.contains(&path) {
            changed.push(path);
        }
    }
    changed
}

/// Converts a wire attribute path. The result stops at the first empty or invalid step.
pub fn property_path(path: &AttributePath) -> PropertyPath {
    let steps = path.steps.iter().map_while(|step| {
        Some(match step.selector.as_ref()? {
            Selector::AttributeName(name) | Selector::ElementKeyString(name) => {
                Step::Name(name.clone())
            }
            Selector::ElementKeyInt(position) => Step::Index(usize::try_from(*position).ok()?),
        })
    });
    PropertyPath(steps.collect())
}

fn value_at(value: &Value, path: &PropertyPath) -> Value {
    path.0.iter().fold(value.clone(), |value, step| match step {
        Step::Name(name) => value.part(name).clone(),
        Step::Index(_) if value.is_unknown() => value,
        Step::Index(position) => stored_order(&value)
            .get(*position)
            .unwrap_or(null())
            .clone(),
    })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::schema::examples::{block, text};
    use crate::wire;

    fn path(name: &str) -> AttributePath {
        AttributePath {
            steps: vec![wire::Step {
                selector: Some(Selector::AttributeName(name.to_owned())),
            }],
        }
    }

    #[test]
    fn only_changed_attributes_force_replacement() {
        let mut password = text();
        password.write_only = true;
        let schema = block(
            [
                ("a", text()),
                ("b", text()),
                ("c", text()),
                ("password", password),
            ],
            [],
        );
        let value = |json| Value::from_json(&json).expect("a value");
        let prior = value(json!({"a": "1", "b": "1", "c": "1", "password": null}));
        let mut planned = prior.entries().clone();
        planned.insert("b".into(), Value::string("2"));
        planned.insert("c".into(), Value::dynamic());
        let requested_paths = ["a", "b", "b", "c", "password", "nothing"].map(path);
        let changed = replacement_paths(&schema, &prior, &Value::object(planned), &requested_paths);
        assert_eq!(changed, ["b", "c", "password"].map(PropertyPath::property));
    }
}
