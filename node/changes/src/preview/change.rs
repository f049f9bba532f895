//! Formats the old and new values of a resource's properties for display, with secrets masked.
//! Performs no I/O.

use std::{cell::Cell, collections::BTreeSet};

use anneal_definition::PartlyEvaluated;
use anneal_mask::{MASK, mask_pointers};
use anneal_proto::v1;
use anneal_provider_core::{TypeSchema, Values, scrub};
use anneal_resource::{mask::MaskedDifference, secrets::SecretSet};
use serde_json::Value as Json;

/// Locations of the secrets in a resource's properties, as JSON pointers.
///
/// If either the old or the new value is secret, both are masked. Otherwise, a change that marks a
/// parameter as hidden would reveal the secret as the old value.
pub(super) struct SecretMask<'a> {
    pub(super) pointers: BTreeSet<String>,
    pub(super) schema: Option<&'a TypeSchema>,
    /// The secrets to mask inside public values.
    pub(super) quoted: &'a SecretSet,
}

impl SecretMask<'_> {
    /// Returns the value with its secrets masked, and whether the value contains a secret.
    fn apply(&self, property: &str, value: &Json) -> (Json, bool) {
        let by_type = self.schema.and_then(|schema| schema.property(property));
        if by_type.is_some_and(|property| property.secret) {
            return (MASK.into(), true);
        }
        let (mut value, mut hidden) = (value.clone(), false);
        for pointer in &self.pointers {
            let Some(within) = relative_pointer(pointer, property) else {
                continue;
            };
            hidden = true;
            mask_pointers(&mut value, &[within]);
        }
        scrub::json(self.quoted, &mut value);
        (value, hidden)
    }
}

/// Returns `pointer` relative to `property`, or `None` if the pointer refers to another property.
pub(super) fn relative_pointer<'p>(pointer: &'p str, property: &str) -> Option<&'p str> {
    if pointer.is_empty() {
        return Some(pointer);
    }
    let name = property.replace('~', "~0").replace('/', "~1");
    let rest = pointer.strip_prefix('/')?.strip_prefix(&name)?;
    (rest.is_empty() || rest.starts_with('/')).then_some(rest)
}

/// Returns the old and new values of the changed or unknown properties. Skips values that exceed
/// the remaining byte budget.
pub(super) fn property_changes(
    changed: &BTreeSet<String>,
    before: &Values,
    after: &PartlyEvaluated,
    mask: &SecretMask<'_>,
    budget: &Cell<usize>,
) -> Vec<v1::PropertyChange> {
    let mut changes = Vec::new();
    for property in changed {
        let (old, new) = (before.get(property), after.properties.get(property));
        let unknown_paths: Vec<String> = (after.unknown.iter())
            .filter_map(|it| relative_pointer(it, property))
            .map(str::to_owned)
            .collect();
        let is_unknown = !unknown_paths.is_empty();
        let none_known = unknown_paths.iter().any(String::is_empty);
        if old == new && !is_unknown {
            continue;
        }
        let text = |value: Option<&Json>| match value {
            Some(value) => {
                let (value, hidden) = mask.apply(property, value);
                (value.to_string(), hidden)
            }
            None => (String::new(), false),
        };
        let (before, hidden_before) = text(old);
        let (after, hidden_after) = text(new.filter(|_| !none_known));
        let Some(remaining) = budget.get().checked_sub(before.len() + after.len()) else {
            continue;
        };
        budget.set(remaining);
        let mut change = v1::PropertyChange {
            property: property.clone(),
            before,
            after,
            unknown: is_unknown,
            hidden: hidden_before || hidden_after,
            unknown_paths,
            ..Default::default()
        };
        if let Some((old, new)) = old.zip(new) {
            anneal_plan_summary::add_hidden_changes(&mut change, old, new);
        }
        changes.push(change);
    }
    changes
}

/// Describes a drift repair as a property change, from the actual value to the desired value.
pub(super) fn drift_change(difference: &MaskedDifference) -> v1::PropertyChange {
    let hidden = difference.is_hidden();
    let json = |text: &str| match serde_json::from_str::<Json>(text) {
        _ if hidden => Json::from(MASK).to_string(),
        Ok(_) => text.to_owned(),
        // A long value has been truncated and is no longer valid JSON. Show it as a string.
        Err(_) => Json::from(text).to_string(),
    };
    v1::PropertyChange {
        property: difference.path.trim_start_matches('/').to_owned(),
        before: json(&difference.found),
        after: json(&difference.desired),
        hidden,
        ..Default::default()
    }
}

#[cfg(test)]
mod tests {
    use anneal_provider_core::PropertySchema;
    use serde_json::json;

    use super::*;

    fn map(json: Json) -> Values {
        json.as_object().cloned().unwrap()
    }

    fn after(properties: Json, unknown: &[&str], sensitive: &[&str]) -> PartlyEvaluated {
        let owned = |all: &[&str]| all.iter().map(|it| (*it).to_owned()).collect();
        PartlyEvaluated {
            type_name: "T".to_owned(),
            properties: map(properties),
            unknown: owned(unknown),
            sensitive: owned(sensitive),
        }
    }

    fn diff(before: Json, after: &PartlyEvaluated, budget: usize) -> Vec<v1::PropertyChange> {
        let mut schema = TypeSchema::new("T", "A type.");
        schema.properties = vec![PropertySchema::new("token", &[], "A secret.").secret()];
        let mask = SecretMask {
            pointers: after.sensitive.iter().cloned().collect(),
            schema: Some(&schema),
            quoted: &SecretSet::from_iter(["swordfish"]),
        };
        let before = map(before);
        let changed = before.keys().chain(after.properties.keys());
        let changed = changed.cloned().collect();
        property_changes(&changed, &before, after, &mask, &Cell::new(budget))
    }

    #[test]
    fn changed_properties_show_old_and_new_values() {
        let after = after(
            json!({"port": 8080, "same": 1, "new": "x", "url": null, "env": {"a": 1, "b": null}}),
            &["/url", "/env/b"],
            &[],
        );
        let before = json!({"port": 80, "same": 1, "gone": true, "url": "u", "env": {"a": 1}});
        let shown = diff(before, &after, 1000);
        let actual: Vec<_> = shown
            .iter()
            .map(|it| (&*it.property, &*it.before, &*it.after, it.unknown))
            .collect();
        let expected = [
            ("env", r#"{"a":1}"#, r#"{"a":1,"b":null}"#, true),
            ("gone", "true", "", false),
            ("new", "", "\"x\"", false),
            ("port", "80", "8080", false),
            ("url", "\"u\"", "", true),
        ];
        assert_eq!(actual, expected);
    }

    #[test]
    fn new_secret_is_also_masked_in_old_value() {
        let after = after(
            json!({"env": {"PASSWORD": "swordfish", "USER": "anna"}, "token": "t2"}),
            &[],
            &["/env/PASSWORD"],
        );
        let before = json!({"env": {"PASSWORD": "hunter2", "USER": "ben"}, "token": "t1"});
        let shown = diff(before, &after, 1000);
        assert!(shown.iter().all(|it| it.hidden), "{shown:?}");
        assert_eq!(shown[0].before, r#"{"PASSWORD":"******","USER":"ben"}"#);
        assert_eq!(shown[0].after, r#"{"PASSWORD":"******","USER":"anna"}"#);
        assert_eq!(shown[1].before, shown[1].after);
    }

    #[test]
    fn values_exceeding_the_budget_are_skipped() {
        let after = after(json!({"a": "x".repeat(100), "b": 2}), &[], &[]);
        let shown = diff(json!({"a": "", "b": 1}), &after, 50);
        let names: Vec<_> = shown.iter().map(|it| &*it.property).collect();
        assert_eq!(names, ["b"]);
    }

    #[test]
    fn only_the_quoted_part_of_a_public_value_is_masked() {
        let after = after(json!({"url": "db://swordfish@new"}), &[], &[]);
        let shown = diff(json!({"url": "db://swordfish@old"}), &after, 100).remove(0);
        assert_eq!(
            (&*shown.before, &*shown.after, shown.hidden),
            (r#""db://******@old""#, r#""db://******@new""#, false)
        );
    }
}
