//! Compares a remote object with the declared body, field by field.
//!
//! Only declared fields are compared, because servers add their own fields and omit secrets.

use serde_json::Value;

use anneal_provider_core::path::PropertyPath;
use anneal_provider_core::request::PropertyDifference;

/// Returns the JSON pointers of the declared fields that are present in `found`.
pub(super) fn present_fields(desired: &Value, found: &Value) -> Vec<String> {
    let mut present = Vec::new();
    visit_declared(desired, &mut String::new(), &mut |pointer, _| {
        if found.pointer(pointer).is_some() {
            present.push(pointer.to_owned());
        }
    });
    present
}

/// Returns the JSON pointers of the fields that the request body `sent` sets to `{instance}`.
pub(super) fn instance_tags(sent: &Value) -> Vec<String> {
    let mut pointers = Vec::new();
    visit_leaves(sent, &mut String::new(), &mut |pointer, value| {
        pointers.extend((value == "{instance}").then(|| pointer.to_owned()));
    });
    pointers
}

/// Adds the top-level fields of `earlier` responses that `response` omits, such as a key that only
/// the create returns. An omitted field that is listed in `observed` has really been removed.
pub(super) fn merge_response(
    earlier: Option<Value>,
    response: Value,
    observed: &[String],
) -> Value {
    let Some(Value::Object(mut merged)) = earlier else {
        return response;
    };
    if let Value::Object(fields) = response {
        let is_in = |pointer: &String, name: &str| pointer.split('/').nth(1) == Some(&escape(name));
        merged.retain(|name, _| !observed.iter().any(|pointer| is_in(pointer, name)));
        merged.extend(fields);
    }
    merged.into()
}

/// Sets the fields that only `before` has to null in `patch`, as JSON Merge Patch specifies.
pub(super) fn clear_removed(before: &Value, patch: &mut Value) {
    let (Value::Object(before), Value::Object(patch)) = (before, patch) else {
        return;
    };
    for (name, old) in before.iter().filter(|(_, old)| !old.is_null()) {
        clear_removed(old, patch.entry(name).or_insert(Value::Null));
    }
}

/// Applies the change between two request bodies to the fields that the service has `returned`,
/// because the response to the update may not repeat those fields.
pub(super) fn apply_change(returned: &mut Value, before: &Value, after: &Value) {
    let Value::Object(fields) = returned else {
        return;
    };
    fields.retain(|name, _| before.get(name).is_none() || after.get(name).is_some());
    for (name, value) in fields {
        let (old, new) = (&before[name], &after[name]);
        if value.is_object() && new.is_object() {
            apply_change(value, old, new);
        } else if old != new && value == old {
            // Any other value may be a mask, which must not give way to the secret.
            new.clone_into(value);
        }
    }
}

/// Returns the fields that differ from the declaration. A missing field counts only if the server
/// returned the field before, as listed in `observed`.
pub(super) fn differences(
    desired: &Value,
    found: &Value,
    observed: &[String],
) -> Vec<PropertyDifference> {
    let mut differences = Vec::new();
    visit_declared(desired, &mut String::new(), &mut |pointer, wanted| {
        let actual = found.pointer(pointer);
        let missing = actual.is_none() && observed.iter().any(|present| present == pointer);
        if missing || actual.is_some_and(|actual| !values_match(wanted, actual)) {
            let steps = pointer.split('/').skip(1);
            let path = steps.fold(PropertyPath::property("body"), |path, step| {
                path.name(&step.replace("~1", "/").replace("~0", "~"))
            });
            let found = actual.cloned().unwrap_or_default();
            differences.push(PropertyDifference {
                path,
                desired: wanted.clone(),
                found,
            });
        }
    });
    differences
}

/// Returns whether the remote object (`found`) already reflects every change between the request
/// bodies `before` and `after`. Returns `false` if the server omits a changed field, because that
/// change cannot be confirmed.
pub(super) fn has_changed_as_declared(
    before: &Value,
    after: &Value,
    found: &Value,
    observed: &[String],
) -> bool {
    let mut is_confirmed = true;
    visit_leaves(after, &mut String::new(), &mut |pointer, wanted| {
        let old = before.pointer(pointer);
        // Matching the new value does not prove that the change was made. `values_match` ignores
        // extra keys, so an unchanged value could match too. Also require that the old value no
        // longer matches.
        let is_new = |actual: &Value| {
            values_match(wanted, actual) && !old.is_some_and(|old| values_match(old, actual))
        };
        is_confirmed &= old == Some(wanted) || found.pointer(pointer).is_some_and(is_new);
    });
    visit_leaves(before, &mut String::new(), &mut |pointer, _| {
        let is_gone = found.pointer(pointer).is_none() && observed.iter().any(|it| it == pointer);
        is_confirmed &= after.pointer(pointer).is_some() || is_gone;
    });
    is_confirmed
}

/// Returns the template's request body (`declared`), updated with the actual values of the remote
/// object (`found`). Placeholders such as `{instance}` are left unchanged, as are fields that the
/// server has never returned, such as passwords.
///
/// The function is recursive, and `pointer` is the JSON pointer of the current field. Returns
/// `None` if the server has removed that field.
pub(super) fn current_body(
    declared: &Value,
    found: Option<&Value>,
    pointer: &str,
    observed: &[String],
) -> Option<Value> {
    match (declared, found) {
        (Value::String(text), _) if is_placeholder(text) => Some(declared.clone()),
        (Value::Object(entries), Some(Value::Object(found))) => {
            let mut current = found.clone();
            for (name, declared) in entries {
                let pointer = format!("{pointer}/{}", escape(name));
                if let Some(value) = current_body(declared, found.get(name), &pointer, observed) {
                    current.insert(name.clone(), value);
                }
            }
            Some(current.into())
        }
        (_, Some(Value::String(found))) if is_mask(found) => Some(declared.clone()),
        (_, Some(found)) => Some(found.clone()),
        (_, None) => {
            let was_returned = observed.iter().any(|field| {
                let rest = field.strip_prefix(pointer);
                rest.is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
            });
            (!was_returned).then(|| declared.clone())
        }
    }
}

/// Checks the ownership tags of a remote object (`found`). A field is a tag if the request body
/// (`sent`) sets it to `{instance}` or `{key}`.
///
/// Calls `accept(placeholder, actual value)` for each tag, and returns whether all were accepted.
/// Returns `None` if the object has no tag.
pub(super) fn check_tags(
    sent: &Value,
    found: &Value,
    accept: impl Fn(&str, &str) -> bool,
) -> Option<bool> {
    let mut all_accepted = None;
    visit_leaves(sent, &mut String::new(), &mut |pointer, value| {
        let placeholder = value
            .as_str()
            .filter(|text| TAG_PLACEHOLDERS.contains(text));
        if let Some((placeholder, actual)) = placeholder.zip(found.pointer(pointer)) {
            let accepted = actual
                .as_str()
                .is_some_and(|actual| accept(placeholder, actual));
            all_accepted = Some(all_accepted.unwrap_or(true) && accepted);
        }
    });
    all_accepted
}

/// Compares two JSON values. Numbers are compared by value, and extra keys in `actual` are ignored.
fn values_match(wanted: &Value, actual: &Value) -> bool {
    match (wanted, actual) {
        (Value::Number(one), Value::Number(other)) => {
            one == other || one.as_f64() == other.as_f64()
        }
        (Value::Array(one), Value::Array(other)) => {
            one.len() == other.len()
                && one
                    .iter()
                    .zip(other)
                    .all(|(one, other)| values_match(one, other))
        }
        (Value::Object(one), Value::Object(other)) => one.iter().all(|(name, value)| {
            other
                .get(name)
                .is_some_and(|actual| values_match(value, actual))
        }),
        (one, other) => one == other,
    }
}

/// The placeholders that expand to an ownership tag.
const TAG_PLACEHOLDERS: [&str; 2] = ["{instance}", "{key}"];

fn is_placeholder(text: &str) -> bool {
    TAG_PLACEHOLDERS.contains(&text) || ["{id}", "{token}"].contains(&text)
}

/// Returns whether the service has replaced a secret, as in `sk-****1234` or `[REDACTED]`.
fn is_mask(text: &str) -> bool {
    let word = text.trim_matches(|symbol: char| symbol.is_ascii_punctuation());
    let is_starred = text.contains("****") || text.contains("••••") || text == "***";
    (is_starred && !text.contains(char::is_whitespace)) || word.eq_ignore_ascii_case("redacted")
}

/// Escapes a field name for use in a JSON pointer.
fn escape(name: &str) -> String {
    name.replace('~', "~0").replace('/', "~1")
}

/// Visits the leaves of `value`, skipping placeholders that are expanded per request.
fn visit_declared(value: &Value, pointer: &mut String, visit: &mut impl FnMut(&str, &Value)) {
    visit_leaves(value, pointer, &mut |pointer, value| {
        if !value.as_str().is_some_and(is_placeholder) {
            visit(pointer, value);
        }
    });
}

/// Visits every leaf of `value` with its JSON pointer. Any value other than a non-empty map is a
/// leaf.
fn visit_leaves(value: &Value, pointer: &mut String, visit: &mut dyn FnMut(&str, &Value)) {
    match value {
        Value::Object(entries) if !entries.is_empty() => {
            for (name, value) in entries {
                let length = pointer.len();
                pointer.push('/');
                pointer.push_str(&escape(name));
                visit_leaves(value, pointer, visit);
                pointer.truncate(length);
            }
        }
        other => visit(pointer, other),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn masked_field_keeps_its_declared_value() {
        let declared = json!({"password": "secret", "schedule": "0 * * * *"});
        let found = json!({"password": "********", "schedule": "* * * * *"});
        let expected = json!({"password": "secret", "schedule": "* * * * *"});
        assert_eq!(
            current_body(&declared, Some(&found), "", &[]),
            Some(expected)
        );
    }

    #[test]
    fn object_is_identified_by_its_ownership_tags() {
        let sent = json!({"name": "web", "owner": "{instance}", "meta": {"by": "{key}"}});
        let is_ours =
            |placeholder: &str, actual: &str| actual == format!("our {}", placeholder.len());
        let check = |found| check_tags(&sent, &found, is_ours);
        assert_eq!(check(json!({"name": "web"})), None);
        assert_eq!(check(json!({"owner": "our 10"})), Some(true));
        assert_eq!(
            check(json!({"owner": "our 10", "meta": {"by": "another"}})),
            Some(false)
        );
    }

    #[test]
    fn current_body_keeps_placeholders_and_fields_that_were_never_returned() {
        let declared = json!({"size": 2, "password": "x", "by": "{key}", "note": "a"});
        let found = json!({"size": 3, "by": "k-1", "added": true});
        let observed = ["/size".to_owned(), "/note".to_owned()];
        assert_eq!(
            current_body(&declared, Some(&found), "", &observed),
            Some(json!({"size": 3, "password": "x", "by": "{key}", "added": true}))
        );
    }

    #[test]
    fn change_is_confirmed_only_if_the_object_shows_every_difference() {
        let before = json!({"size": 1, "password": "a", "rules": [{"a": 1, "b": 2}]});
        let observed = ["/size".to_owned(), "/rules".to_owned()];
        let found = json!({"size": 7, "rules": [{"a": 1, "b": 2}], "zone": "z"});
        let is_confirmed = |field: &str, value: Option<Value>| {
            let mut after = before.as_object().unwrap().clone();
            after.insert("size".to_owned(), json!(7));
            match value {
                Some(value) => after.insert(field.to_owned(), value),
                None => after.remove(field),
            };
            has_changed_as_declared(&before, &after.into(), &found, &observed)
        };
        assert!(is_confirmed("size", Some(json!(7))));
        assert!(is_confirmed("zone", Some(json!("z"))));
        assert!(!is_confirmed("size", Some(json!(8))));
        assert!(!is_confirmed("password", Some(json!("b"))));
        assert!(!is_confirmed("password", None));
        assert!(!is_confirmed("rules", Some(json!([{"a": 1}]))));
        assert!(!is_confirmed("rules", None));
    }

    #[test]
    fn only_declared_fields_are_compared() {
        let desired = json!({"name": "web", "size": 2, "tags": ["a"], "password": "x", "key": "{key}", "net": {"port": 80}});
        let created = json!({"name": "web", "size": 2.0, "tags": ["a"], "net": {"port": 80, "ip": "::1"}, "at": 7});
        let present = present_fields(&desired, &created);
        assert_eq!(present, ["/name", "/size", "/tags", "/net/port"]);
        assert!(differences(&desired, &created, &present).is_empty());

        let found = json!({"name": "web", "size": 3, "net": {}});
        let paths: Vec<String> = differences(&desired, &found, &present)
            .iter()
            .map(|one| one.path.to_string())
            .collect();
        assert_eq!(paths, ["body.size", "body.tags", "body.net.port"]);
    }
}
