//! Stores bookkeeping data for nested templates and groups in hidden stack parameters.
//!
//! The data covers the scaling signals that were already processed, and the values of *deferred
//! properties*. A deferred property determines which resources exist, but is not known at compile
//! time. An example is a group's size that comes from another resource's attribute.

use serde_json::{Value as Json, json};

use super::{REJECTED_PREFIX, RESOLVED_ATTRIBUTE, RESOLVED_PREFIX, RESOLVER_SUFFIX};
use crate::definition::{ParameterValue, ParameterValues};
use crate::value::Value;

/// Extra key in the saved property values of a nested template or group. Lists the names of the
/// properties that are secret.
pub const SENSITIVE_KEY: &str = "$sensitive";

/// Records which properties in `known` are secret, so that they stay masked when the stack is
/// recompiled.
///
/// `known` holds the property values that a resolver resource (see `RESOLVER_SUFFIX`) evaluated.
/// `pointers` locates the secrets among the resolver's own properties, as JSON pointers such as
/// `/attributes/known/password`.
pub fn mark_sensitive_properties(mut known: Json, pointers: &[String]) -> Json {
    let Some(properties) = known.as_object_mut() else {
        return known;
    };
    let is_sensitive = |name: &&String| {
        let name = name.replace('~', "~0").replace('/', "~1");
        let own = format!("/attributes/{RESOLVED_ATTRIBUTE}/{name}/");
        let mut pointers = pointers.iter().map(|pointer| format!("{pointer}/"));
        pointers.any(|pointer| pointer.starts_with(&own) || own.starts_with(&pointer))
    };
    let sensitive: Vec<String> = properties.keys().filter(is_sensitive).cloned().collect();
    if !sensitive.is_empty() {
        properties.insert(SENSITIVE_KEY.to_owned(), sensitive.into());
    }
    known
}

/// Whether [`mark_sensitive_properties`] has recorded the property `name` as sensitive.
pub fn is_sensitive(known: &Json, name: &str) -> bool {
    let names = known.get(SENSITIVE_KEY).and_then(Json::as_array);
    names.is_some_and(|names| names.iter().any(|it| it == name))
}

/// Converts the saved property values of a nested template or group from JSON to a `Value`.
///
/// In the JSON, a `$sensitive` key lists the secret properties. In the result, that key is gone and
/// those properties are marked as sensitive.
pub fn with_marks(known: &Json) -> Value {
    let Some(properties) = known.as_object() else {
        return Value::from_json(known);
    };
    let properties = properties.iter().filter(|(name, _)| *name != SENSITIVE_KEY);
    let marked = properties.map(|(name, value)| {
        let value = Value::from_json(value).marked(is_sensitive(known, name));
        (name.clone(), value)
    });
    Value::Map(marked.collect())
}

/// Compares two sets of property values, ignoring which properties are marked as sensitive.
///
/// Earlier releases stored no such marks. If a missing mark counted as a difference, upgrading
/// Anneal would modify stacks that have not changed.
fn has_same_values(one: &Json, other: &Json) -> bool {
    with_marks(one).to_json() == with_marks(other).to_json()
}

/// Saves property values that a nested template or group was waiting for, so that the next
/// compilation can expand it.
///
/// `known` holds the values, and `resource` is the internal helper resource that computed them.
/// Returns `false` without saving if these values are already in use, or were rejected before.
pub fn store_resolved(values: &mut ParameterValues, resource: &str, known: Json) -> bool {
    let Some(path) = resource.strip_suffix(RESOLVER_SUFFIX) else {
        return false;
    };
    let (name, rejected) = (
        format!("{RESOLVED_PREFIX}{path}"),
        format!("{REJECTED_PREFIX}{path}"),
    );
    let is_used = values
        .get(&name)
        .is_some_and(|used| has_same_values(&used.value, &known));
    let is_rejected = |rejected: &ParameterValue| has_same_values(&rejected.value["known"], &known);
    if is_used || values.get(&rejected).is_some_and(is_rejected) {
        return false;
    }
    values.remove(&rejected);
    let value = ParameterValue {
        value: known,
        hidden: true,
        given: false,
    };
    values.insert(name, value);
    true
}

/// Records a failed attempt to expand a nested template or group, so that the attempt is not
/// repeated.
///
/// `known` holds the property values that were tried, and `reason` is the error. `resource` names
/// the resolver resource (see `RESOLVER_SUFFIX`) that produced the values.
pub fn reject_resolved(values: &mut ParameterValues, resource: &str, known: Json, reason: &str) {
    if let Some(path) = resource.strip_suffix(RESOLVER_SUFFIX) {
        let value = ParameterValue {
            value: json!({ "known": known, "why": reason }),
            hidden: true,
            given: false,
        };
        values.insert(format!("{REJECTED_PREFIX}{path}"), value);
    }
}

/// Prevents a rollback from repeating the change that failed.
///
/// For example, a group may take its size from another resource's attribute. If the size changes
/// from 2 to 5 and the resize is rolled back, the attribute is still 5 and would trigger the resize
/// again. This function marks 5 as rejected.
///
/// `now` holds the failed revision's parameters. `values` holds the restored revision's parameters,
/// and receives the marks. Returns the paths of the affected nested templates and groups.
pub fn reject_on_rollback(
    values: &mut ParameterValues,
    now: &ParameterValues,
    reason: &str,
) -> Vec<String> {
    let mut rejected = Vec::new();
    for (name, before) in values
        .iter()
        .filter(|(name, _)| name.starts_with(RESOLVED_PREFIX))
    {
        let path = &name[RESOLVED_PREFIX.len()..];
        let known = now.get(name).filter(|known| known.value != before.value);
        let known = known.map(|known| json!({ "known": known.value, "why": reason }));
        let earlier = now.get(&format!("{REJECTED_PREFIX}{path}"));
        if let Some(value) = known.or_else(|| earlier.map(|earlier| earlier.value.clone())) {
            rejected.push((path.to_owned(), value));
        }
    }
    let reject = |(path, value): (String, Json)| {
        let value = ParameterValue {
            value,
            hidden: true,
            given: false,
        };
        values.insert(format!("{REJECTED_PREFIX}{path}"), value);
        path
    };
    rejected.into_iter().map(reject).collect()
}

/// Forgets all failed attempts to expand nested templates and groups, so that the attempts can be
/// repeated. A new template may have fixed the cause of the failures.
pub fn clear_rejections(values: &mut ParameterValues) {
    values.retain(|name, _| !name.starts_with(REJECTED_PREFIX));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_sensitive_properties_are_marked() {
        let resolved = json!({ "password": "swordfish", "pass": 1 });
        let known =
            mark_sensitive_properties(resolved.clone(), &["/attributes/known/password".to_owned()]);
        assert!(is_sensitive(&known, "password") && !is_sensitive(&known, "pass"));
        assert_eq!(with_marks(&known).to_json(), resolved);
        assert_eq!(mark_sensitive_properties(resolved.clone(), &[]), resolved);
    }

    #[test]
    fn sensitivity_mark_alone_does_not_count_as_a_change() {
        let mut values = ParameterValues::new();
        let marked = |password: &str| {
            mark_sensitive_properties(json!({ "password": password }), &[String::new()])
        };
        assert!(store_resolved(
            &mut values,
            "inner//known",
            json!({ "password": "old" })
        ));
        assert!(!store_resolved(&mut values, "inner//known", marked("old")));
        assert!(store_resolved(&mut values, "inner//known", marked("new")));
        assert!(is_sensitive(&values["$known.inner"].value, "password"));
    }

    #[test]
    fn rejected_value_is_ignored_until_it_changes() {
        let mut values = ParameterValues::new();
        let counted = "counted//known";
        assert!(store_resolved(&mut values, counted, json!(1)));
        assert!(!store_resolved(&mut values, counted, json!(1)));
        reject_resolved(&mut values, counted, json!(2), "no room");
        assert!(!store_resolved(&mut values, counted, json!(2)));
        assert!(store_resolved(&mut values, counted, json!(3)));
        assert!(values.keys().eq(["$known.counted"]), "{values:?}");
    }
}
