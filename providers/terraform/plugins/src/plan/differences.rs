//! Computes the differences between two values, reporting each at the most specific path possible.

use anneal_provider_core::PropertyPath;

use crate::schema::Block;
use crate::value::{Type, Value, ValueExt as _, null, stored_order};

/// Returns each path at which `from` and `to` differ, with both values.
///
/// A value present on only one side is null on the other. If that value is itself null, the path is
/// that of its collection. Sets are compared as a whole, because
/// their elements have no paths. Secrets are not redacted, so check the schema before
/// displaying a value.
pub fn differences(block: &Block, from: &Value, to: &Value) -> Vec<(PropertyPath, Value, Value)> {
    let mut found = Vec::new();
    let at = PropertyPath::default();
    compare(&mut found, &at, &block.implied_type(), from, to);
    found
}

type DifferenceList = Vec<(PropertyPath, Value, Value)>;

fn compare(found: &mut DifferenceList, at: &PropertyPath, of: &Type, from: &Value, to: &Value) {
    if from.is_same(to) {
        return;
    }
    let before = found.len();
    let are_sequences = from.as_slice().is_some() && to.as_slice().is_some();
    match (from.as_entries(), to.as_entries()) {
        (Some(one), Some(other)) => {
            let added = other.keys().filter(|name| !one.contains_key(*name));
            for name in one.keys().chain(added) {
                let of = match of {
                    Type::Object(types) => types.get(name).unwrap_or(&Type::Dynamic),
                    Type::Map(item) => item,
                    _ => &Type::Dynamic,
                };
                compare(found, &at.name(name), of, from.part(name), to.part(name));
            }
        }
        _ if are_sequences && !matches!(of, Type::Set(_)) => {
            let (one, other) = (stored_order(from), stored_order(to));
            for position in 0..one.len().max(other.len()) {
                let of = match of {
                    Type::List(item) => item,
                    Type::Tuple(items) => items.get(position).unwrap_or(&Type::Dynamic),
                    _ => &Type::Dynamic,
                };
                let item = |items: &[Value]| items.get(position).unwrap_or(null()).clone();
                compare(found, &at.index(position), of, &item(&one), &item(&other));
            }
        }
        _ => return found.push((at.clone(), from.clone(), to.clone())),
    }
    // An object of the schema has each attribute, even if its stored form omits a null.
    let names = |value: &Value| Vec::from_iter(value.entries().iter().map(|it| it.0.clone()));
    let has_same_shape = from.items().len() == to.items().len() && names(from) == names(to);
    if found.len() == before && !has_same_shape && !matches!(of, Type::Object(_)) {
        found.push((at.clone(), from.clone(), to.clone()));
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::schema::Nesting;
    use crate::schema::examples::{block, nested, of, text};

    #[test]
    fn differences_are_reported_at_deepest_path() {
        let schema = block(
            [
                ("name", text()),
                ("ports", of(Type::set(Type::Number))),
                ("tags", of(Type::map(Type::String))),
            ],
            [("rule", nested(Nesting::List, block([("a", text())], [])))],
        );
        let value = |json| Value::from_json(&json).expect("a value");
        let from = value(
            json!({"name": "x", "ports": [1, 2], "tags": {"a": "1", "b": "2"}, "rule": [{"a": "1"}]}),
        );
        let to = value(
            json!({"name": "x", "ports": [1, 3], "tags": {"a": "1", "c": "2"}, "rule": [{"a": "2"}, {"a": "3"}]}),
        );
        let render = |found: DifferenceList| -> Vec<String> {
            let text = |(path, from, to): (PropertyPath, Value, Value)| {
                format!("{path} {} {}", from.to_json(), to.to_json())
            };
            found.into_iter().map(text).collect()
        };
        assert_eq!(
            render(differences(&schema, &from, &to)),
            [
                "ports [1,2] [1,3]",
                r#"rule[0].a "1" "2""#,
                r#"rule[1] null {"a":"3"}"#,
                r#"tags.b "2" null"#,
                r#"tags.c null "2""#,
            ]
        );
        let [without, with] = [json!({}), json!({"a": null})].map(|it| value(json!({"tags": it})));
        assert_eq!(
            render(differences(&schema, &without, &with)),
            [r#"tags {} {"a":null}"#]
        );
        assert!(differences(&schema, &from, &from).is_empty());
        assert_eq!(differences(&schema, null(), &to).len(), 1);
    }
}
