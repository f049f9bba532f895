//! What the cluster itself keeps among the parameter values of a stack: values of resources that say which others there are, and signals
//! that were heard. Knows nothing of how a stack is compiled.

use serde_json::{Value as Json, json};

use super::{KNOWN, KNOWN_AT, KNOWN_ATTRIBUTE, REFUSED};
use crate::definition::{ParameterValue, ParameterValues};
use crate::value::Value;

/// The key under which a map of resolved properties lists those that are sensitive.
const SENSITIVE: &str = "$sensitive";

/// Records which of the resolved properties in `known` are sensitive, so that they keep their mark
/// when the stack is compiled with them. `pointers` lists the sensitive properties of the resource
/// that resolved them, as JSON pointers.
pub fn mark_known(mut known: Json, pointers: &[String]) -> Json {
    let Some(properties) = known.as_object_mut() else {
        return known;
    };
    let is_sensitive = |name: &&String| {
        let name = name.replace('~', "~0").replace('/', "~1");
        let own = format!("/attributes/{KNOWN_ATTRIBUTE}/{name}/");
        let mut pointers = pointers.iter().map(|pointer| format!("{pointer}/"));
        pointers.any(|pointer| pointer.starts_with(&own) || own.starts_with(&pointer))
    };
    let sensitive: Vec<String> = properties.keys().filter(is_sensitive).cloned().collect();
    if !sensitive.is_empty() {
        properties.insert(SENSITIVE.to_owned(), sensitive.into());
    }
    known
}

/// Whether [`mark_known`] has recorded the property `name` as sensitive.
pub fn is_sensitive(known: &Json, name: &str) -> bool {
    let names = known.get(SENSITIVE).and_then(Json::as_array);
    names.is_some_and(|names| names.iter().any(|it| it == name))
}

/// Converts resolved properties to a value in which the sensitive ones are marked.
pub fn with_marks(known: &Json) -> Value {
    let Some(properties) = known.as_object() else {
        return Value::from_json(known);
    };
    let properties = properties.iter().filter(|(name, _)| *name != SENSITIVE);
    let marked = properties.map(|(name, value)| {
        let value = Value::from_json(value).marked(is_sensitive(known, name));
        (name.clone(), value)
    });
    Value::Map(marked.collect())
}

/// Compares resolved properties without their marks. Values that an earlier release stored have no
/// marks, and adding them would change the definitions of an unchanged stack.
fn has_same_values(one: &Json, other: &Json) -> bool {
    with_marks(one).to_json() == with_marks(other).to_json()
}

/// Puts among the parameter values what a resource knows by now that says which others there are. Whether that is new: what could not be
/// used is not.
pub fn put_known(values: &mut ParameterValues, resource: &str, known: Json) -> bool {
    let Some(path) = resource.strip_suffix(KNOWN_AT) else {
        return false;
    };
    let (name, refused) = (format!("{KNOWN}{path}"), format!("{REFUSED}{path}"));
    let is_used = values
        .get(&name)
        .is_some_and(|used| has_same_values(&used.value, &known));
    let is_refused = |refused: &ParameterValue| has_same_values(&refused.value["known"], &known);
    if is_used || values.get(&refused).is_some_and(is_refused) {
        return false;
    }
    values.remove(&refused);
    let value = ParameterValue {
        value: known,
        hidden: true,
        given: false,
    };
    values.insert(name, value);
    true
}

/// Puts among the parameter values why what a resource knows by now can't be used.
pub fn refuse_known(values: &mut ParameterValues, resource: &str, known: Json, why: &str) {
    if let Some(path) = resource.strip_suffix(KNOWN_AT) {
        let value = ParameterValue {
            value: json!({ "known": known, "why": why }),
            hidden: true,
            given: false,
        };
        values.insert(format!("{REFUSED}{path}"), value);
    }
}

/// Puts into the parameter values of an earlier revision, to which the stack goes back since it failed, that what is used now to say which
/// resources there are can't be used. Gives the names of the resources that stand for these.
pub fn refuse_used(values: &mut ParameterValues, now: &ParameterValues, why: &str) -> Vec<String> {
    let mut refused = Vec::new();
    for (name, before) in values.iter().filter(|(name, _)| name.starts_with(KNOWN)) {
        let path = &name[KNOWN.len()..];
        let known = now.get(name).filter(|known| known.value != before.value);
        let known = known.map(|known| json!({ "known": known.value, "why": why }));
        let earlier = now.get(&format!("{REFUSED}{path}"));
        if let Some(value) = known.or_else(|| earlier.map(|earlier| earlier.value.clone())) {
            refused.push((path.to_owned(), value));
        }
    }
    let refuse = |(path, value): (String, Json)| {
        let value = ParameterValue {
            value,
            hidden: true,
            given: false,
        };
        values.insert(format!("{REFUSED}{path}"), value);
        path
    };
    refused.into_iter().map(refuse).collect()
}

/// Forgets what was refused: whoever declares a stack again may have mended why.
pub fn forget_refused(values: &mut ParameterValues) {
    values.retain(|name, _| !name.starts_with(REFUSED));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_sensitive_properties_are_marked() {
        let resolved = json!({ "password": "swordfish", "pass": 1 });
        let known = mark_known(resolved.clone(), &["/attributes/known/password".to_owned()]);
        assert!(is_sensitive(&known, "password") && !is_sensitive(&known, "pass"));
        assert_eq!(with_marks(&known).to_json(), resolved);
        assert_eq!(mark_known(resolved.clone(), &[]), resolved);
    }

    #[test]
    fn a_mark_alone_does_not_change_a_stack_of_an_earlier_release() {
        let mut values = ParameterValues::new();
        let marked = |password: &str| mark_known(json!({ "password": password }), &[String::new()]);
        assert!(put_known(
            &mut values,
            "inner//known",
            json!({ "password": "old" })
        ));
        assert!(!put_known(&mut values, "inner//known", marked("old")));
        assert!(put_known(&mut values, "inner//known", marked("new")));
        assert!(is_sensitive(&values["$known.inner"].value, "password"));
    }

    #[test]
    fn what_was_refused_is_not_new_until_it_is_something_else() {
        let mut values = ParameterValues::new();
        let counted = "counted//known";
        assert!(put_known(&mut values, counted, json!(1)));
        assert!(!put_known(&mut values, counted, json!(1)));
        refuse_known(&mut values, counted, json!(2), "no room");
        assert!(!put_known(&mut values, counted, json!(2)));
        assert!(put_known(&mut values, counted, json!(3)));
        assert!(values.keys().eq(["$known.counted"]), "{values:?}");
    }
}
