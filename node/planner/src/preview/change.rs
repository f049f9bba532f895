//! Old and new values of a resource's properties, ready to be shown: with what is secret masked. Pure.

use std::{cell::Cell, collections::BTreeSet};

use anneal_definition::PartlyEvaluated;
use anneal_proto::v1;
use anneal_provider::{TypeSchema, Values};
use anneal_resource::secrets::{Secrets, carries};
use serde_json::Value as Json;

/// Stands where a secret would.
const MASK: &str = "******";
/// Bytes of values in one preview. What has no room is named without its values: a stack may hold more than any answer.
pub(super) const VALUES_BYTES: usize = 24 << 20;

/// What is secret among the properties of a resource, as they are and as they would be: JSON pointers into them. What is so on one
/// side is masked on both, since a parameter may have been hidden only now.
pub(super) struct Masked<'a> {
    pub(super) at: BTreeSet<String>,
    pub(super) schema: Option<&'a TypeSchema>,
}

impl Masked<'_> {
    /// A property without its secrets, and whether it has any.
    fn value(&self, property: &str, value: &Json) -> (Json, bool) {
        let by_type = self.schema.and_then(|schema| schema.property(property));
        if by_type.is_some_and(|property| property.secret) {
            return (MASK.into(), true);
        }
        let (mut value, mut hidden) = (value.clone(), false);
        for pointer in &self.at {
            let Some(within) = within(pointer, property) else {
                continue;
            };
            hidden = true;
            if let Some(secret) = value.pointer_mut(within) {
                *secret = MASK.into();
            }
        }
        (value, hidden)
    }
}

/// The rest of a JSON pointer into properties, from one of them on.
fn within<'p>(pointer: &'p str, property: &str) -> Option<&'p str> {
    if pointer.is_empty() {
        return Some(pointer);
    }
    let name = property.replace('~', "~0").replace('/', "~1");
    let rest = pointer.strip_prefix('/')?.strip_prefix(&name)?;
    (rest.is_empty() || rest.starts_with('/')).then_some(rest)
}

/// The values of those properties that differ, or are not known yet, as far as there is room.
pub(super) fn values(
    changed: &BTreeSet<String>,
    before: &Values,
    after: &PartlyEvaluated,
    masked: &Masked<'_>,
    room: &Cell<usize>,
) -> Vec<v1::PropertyChange> {
    let mut changes = Vec::new();
    for property in changed {
        let (old, new) = (before.get(property), after.properties.get(property));
        let mut unknown = after.unknown.iter().filter_map(|it| within(it, property));
        let (is_unknown, none_known) = match unknown.next() {
            Some(first) => (true, first.is_empty()),
            None => (false, false),
        };
        if old == new && !is_unknown {
            continue;
        }
        let text = |value: Option<&Json>| match value {
            Some(value) => {
                let (value, hidden) = masked.value(property, value);
                (value.to_string(), hidden)
            }
            None => (String::new(), false),
        };
        let (before, hidden_before) = text(old);
        let (after, hidden_after) = text(new.filter(|_| !none_known));
        let Some(left) = room.get().checked_sub(before.len() + after.len()) else {
            continue;
        };
        room.set(left);
        changes.push(v1::PropertyChange {
            property: property.clone(),
            before,
            after,
            unknown: is_unknown,
            hidden: hidden_before || hidden_after,
        });
    }
    changes
}

/// The attributes that carry a secret, among those that a resource will have.
pub(super) fn secret_attributes(
    schema: Option<&TypeSchema>,
    after: &PartlyEvaluated,
    attributes: &Values,
) -> BTreeSet<String> {
    let secrets = Secrets::at(&after.properties, &after.sensitive);
    let is_secret = |name: &str, value: &Json| {
        let declared = schema.and_then(|schema| schema.attribute(name));
        let computed_from = declared.and_then(|it| it.computed_from.as_deref());
        declared.is_some_and(|it| it.secret)
            || computed_from.is_some_and(|property| secrets.are_in(property))
            || secrets.are_in(name)
            || carries(value, &secrets.texts)
    };
    let secret = attributes.iter().filter(|(name, it)| is_secret(name, it));
    secret.map(|(name, _)| name.clone()).collect()
}

#[cfg(test)]
mod tests {
    use anneal_provider::PropertySchema;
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

    fn shown(before: Json, after: &PartlyEvaluated, room: usize) -> Vec<v1::PropertyChange> {
        let mut schema = TypeSchema::new("T", "A type.");
        schema.properties = vec![PropertySchema::new("token", &[], "A secret.").secret()];
        let masked = Masked {
            at: after.sensitive.iter().cloned().collect(),
            schema: Some(&schema),
        };
        let before = map(before);
        let changed = before.keys().chain(after.properties.keys());
        let changed = changed.cloned().collect();
        values(&changed, &before, after, &masked, &Cell::new(room))
    }

    #[test]
    fn what_differs_is_shown_from_what_to_what() {
        let after = after(
            json!({"port": 8080, "same": 1, "new": "x", "url": null, "env": {"a": 1, "b": null}}),
            &["/url", "/env/b"],
            &[],
        );
        let before = json!({"port": 80, "same": 1, "gone": true, "url": "u", "env": {"a": 1}});
        let shown = shown(before, &after, 1000);
        let said: Vec<_> = shown
            .iter()
            .map(|it| (&*it.property, &*it.before, &*it.after, it.unknown))
            .collect();
        let wanted = [
            ("env", r#"{"a":1}"#, r#"{"a":1,"b":null}"#, true),
            ("gone", "true", "", false),
            ("new", "", "\"x\"", false),
            ("port", "80", "8080", false),
            ("url", "\"u\"", "", true),
        ];
        assert_eq!(said, wanted);
    }

    #[test]
    fn what_is_secret_now_is_masked_in_the_old_value_too() {
        let after = after(
            json!({"env": {"PASSWORD": "swordfish", "USER": "anna"}, "token": "t2"}),
            &[],
            &["/env/PASSWORD"],
        );
        let before = json!({"env": {"PASSWORD": "hunter2", "USER": "ben"}, "token": "t1"});
        let shown = shown(before, &after, 1000);
        assert!(shown.iter().all(|it| it.hidden), "{shown:?}");
        assert_eq!(shown[0].before, r#"{"PASSWORD":"******","USER":"ben"}"#);
        assert_eq!(shown[0].after, r#"{"PASSWORD":"******","USER":"anna"}"#);
        assert_eq!(shown[1].before, shown[1].after);
    }

    #[test]
    fn values_without_room_are_left_out_and_others_stay() {
        let after = after(json!({"a": "x".repeat(100), "b": 2}), &[], &[]);
        let shown = shown(json!({"a": "", "b": 1}), &after, 50);
        let names: Vec<_> = shown.iter().map(|it| &*it.property).collect();
        assert_eq!(names, ["b"]);
    }

    #[test]
    fn an_attribute_that_repeats_a_secret_property_is_one() {
        let after = after(
            json!({"path": "/srv", "content": "swordfish"}),
            &[],
            &["/content"],
        );
        let attributes = map(json!({"path": "/srv", "text": "it is swordfish"}));
        let secret = secret_attributes(None, &after, &attributes);
        assert_eq!(secret.into_iter().collect::<Vec<_>>(), ["text"]);
    }
}
