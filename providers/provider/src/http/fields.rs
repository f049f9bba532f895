//! Comparing an object with what was said of it, field by field.
//!
//! Only what was declared is compared: a server adds fields of its own, and does not tell secrets.

use serde_json::Value;

use crate::path::PropertyPath;
use crate::request::PropertyDifference;

/// The declared fields that an answer tells, as JSON pointers.
pub(super) fn told_fields(desired: &Value, found: &Value) -> Vec<String> {
    let mut told = Vec::new();
    leaves(desired, &mut String::new(), &mut |pointer, _| {
        if found.pointer(pointer).is_some() {
            told.push(pointer.to_owned());
        }
    });
    told
}

/// Where an object is not as declared. A field that is missing differs only if it was once told.
pub(super) fn differences(
    desired: &Value,
    found: &Value,
    once_told: &[String],
) -> Vec<PropertyDifference> {
    let mut differences = Vec::new();
    leaves(desired, &mut String::new(), &mut |pointer, wanted| {
        let there = found.pointer(pointer);
        let missing = there.is_none() && once_told.iter().any(|told| told == pointer);
        if missing || there.is_some_and(|there| !same(wanted, there)) {
            let steps = pointer.split('/').skip(1);
            let path = steps.fold(PropertyPath::property("body"), |path, step| path.name(step));
            let found = there.cloned().unwrap_or_default();
            differences.push(PropertyDifference {
                path,
                desired: wanted.clone(),
                found,
            });
        }
    });
    differences
}

/// Whether all marks that a request has put into an object are `right`, which is told the name of each and what stands there.
/// None if it shows none.
pub(super) fn marks(
    sent: &Value,
    found: &Value,
    right: impl Fn(&str, &str) -> bool,
) -> Option<bool> {
    let mut all_right = None;
    all_leaves(sent, &mut String::new(), &mut |pointer, value| {
        let mark = value.as_str().filter(|text| MARKS.contains(text));
        if let Some((mark, there)) = mark.zip(found.pointer(pointer)) {
            let is_right = there.as_str().is_some_and(|there| right(mark, there));
            all_right = Some(all_right.unwrap_or(true) && is_right);
        }
    });
    all_right
}

/// Numbers are the same however they are written.
fn same(wanted: &Value, there: &Value) -> bool {
    match (wanted, there) {
        (Value::Number(one), Value::Number(other)) => {
            one == other || one.as_f64() == other.as_f64()
        }
        (Value::Array(one), Value::Array(other)) => {
            one.len() == other.len() && one.iter().zip(other).all(|(one, other)| same(one, other))
        }
        (Value::Object(one), Value::Object(other)) => one
            .iter()
            .all(|(name, value)| other.get(name).is_some_and(|there| same(value, there))),
        (one, other) => one == other,
    }
}

/// The names that tell one instance from all others.
const MARKS: [&str; 2] = ["{instance}", "{key}"];

/// Everything in a value that is said of it: values that a request fills in are not.
fn leaves(value: &Value, pointer: &mut String, each: &mut impl FnMut(&str, &Value)) {
    let filled_in = |text: &str| MARKS.contains(&text) || ["{id}", "{token}"].contains(&text);
    all_leaves(value, pointer, &mut |pointer, value| {
        if !value.as_str().is_some_and(filled_in) {
            each(pointer, value);
        }
    });
}

/// Everything in a value that is not a map with something in it.
fn all_leaves(value: &Value, pointer: &mut String, each: &mut dyn FnMut(&str, &Value)) {
    match value {
        Value::Object(entries) if !entries.is_empty() => {
            for (name, value) in entries {
                let length = pointer.len();
                pointer.push('/');
                pointer.push_str(&name.replace('~', "~0").replace('/', "~1"));
                all_leaves(value, pointer, each);
                pointer.truncate(length);
            }
        }
        other => each(pointer, other),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn an_object_is_known_by_the_marks_that_it_was_made_with() {
        let sent = json!({"name": "web", "owner": "{instance}", "meta": {"by": "{key}"}});
        let is_ours = |mark: &str, there: &str| there == format!("our {}", mark.len());
        let told = |found| marks(&sent, &found, is_ours);
        assert_eq!(told(json!({"name": "web"})), None);
        assert_eq!(told(json!({"owner": "our 10"})), Some(true));
        assert_eq!(
            told(json!({"owner": "our 10", "meta": {"by": "another"}})),
            Some(false)
        );
    }

    #[test]
    fn declared_fields_are_compared_and_no_others() {
        let desired = json!({"name": "web", "size": 2, "tags": ["a"], "password": "x", "key": "{key}", "net": {"port": 80}});
        let made = json!({"name": "web", "size": 2.0, "tags": ["a"], "net": {"port": 80, "ip": "::1"}, "at": 7});
        let told = told_fields(&desired, &made);
        assert_eq!(told, ["/name", "/size", "/tags", "/net/port"]);
        assert!(differences(&desired, &made, &told).is_empty());

        let found = json!({"name": "web", "size": 3, "net": {}});
        let paths: Vec<String> = differences(&desired, &found, &told)
            .iter()
            .map(|one| one.path.to_string())
            .collect();
        assert_eq!(paths, ["body.size", "body.tags", "body.net.port"]);
    }
}
