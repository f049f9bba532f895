//! Tests for checking apply results against plans.

use serde_json::json;

use super::*;
use crate::schema::Nesting;
use crate::schema::examples::{block, nested, of, text};

const UNKNOWN: &str = "?";

/// Converts JSON to a value, treating the string `?` as unknown.
fn value(json: &serde_json::Value) -> Value {
    fn marked(value: &Value) -> Value {
        match value.as_str() {
            Some(UNKNOWN) => Value::dynamic(),
            _ => value.map_children(|_, child| marked(child)),
        }
    }
    marked(&Value::from_json(json).expect("a value"))
}

fn schema() -> Block {
    let rule = || block([("id", text()), ("port", text())], []);
    block(
        [
            ("any", of(Type::Dynamic)),
            ("name", text()),
            ("tags", of(Type::map(Type::String))),
        ],
        [
            ("list", nested(Nesting::List, rule())),
            ("set", nested(Nesting::Set, rule())),
        ],
    )
}

#[test]
fn unknown_planned_value_accepts_any_result() {
    for (planned, actual) in [
        (json!({"name": "?"}), json!({"name": "x"})),
        (json!({"name": "?"}), json!({"name": null})),
        (json!({"any": "?"}), json!({"any": [1, {}]})),
        (json!({"any": null}), json!({"any": 1})),
        (json!({"any": {"a": "?"}}), json!({"any": {"a": 1}})),
        (json!({"list": "?"}), json!({"list": [{"id": "1"}]})),
        (
            json!({"list": [{"id": "?", "port": "1"}]}),
            json!({"list": [{"id": "x", "port": "1"}]}),
        ),
        (
            json!({"set": [{"id": "?", "port": "1"}, {"id": "1", "port": "?"}]}),
            json!({"set": [{"id": "1", "port": "1"}]}),
        ),
    ] {
        let none: [&str; 0] = [];
        assert_eq!(
            result_faults(&schema(), &value(&planned), &value(&actual)),
            none
        );
    }
}

#[test]
fn known_planned_value_must_match_result() {
    let set = |ids: &[&str]| {
        let items: Vec<_> = ids
            .iter()
            .map(|id| json!({"id": id, "port": "1"}))
            .collect();
        json!({"set": items})
    };
    for (planned, actual, wanted) in [
        (
            json!({"name": "x"}),
            json!({"name": "y"}),
            r#"name: "x" was planned, but the provider returned "y""#,
        ),
        (
            json!({"name": null}),
            json!({"name": "y"}),
            r#"name: null was planned, but the provider returned "y""#,
        ),
        (
            json!({"tags": {"a": "1"}}),
            json!({"tags": {}}),
            "tags.a: the provider's result omits a map key that its plan included",
        ),
        (
            json!({"tags": {}}),
            json!({"tags": {"a": "1"}}),
            "tags.a: the provider returned a map key that its plan did not include",
        ),
        (
            json!({"any": {"a": 1}}),
            json!({"any": {"a": 2}}),
            "any.a: 1 was planned, but the provider returned 2",
        ),
        (
            json!({"list": [{"id": "1"}]}),
            json!({"list": []}),
            r#"list: [{"id":"1"}] was planned, but the provider returned []"#,
        ),
        (
            set(&["?"]),
            set(&["1", "2"]),
            r#"set: [{"id":null,"port":"1"}] was planned, but the provider returned [{"id":"1","port":"1"},{"id":"2","port":"1"}]"#,
        ),
        (
            json!({"name": "x"}),
            json!(null),
            "the provider returned null instead of the planned object",
        ),
        (
            json!(null),
            json!({"name": "x"}),
            "the provider returned an object that its plan did not include",
        ),
    ] {
        let found = result_faults(&schema(), &value(&planned), &value(&actual));
        assert_eq!(found.len(), 1, "{planned} {actual}");
        assert!(
            found[0].starts_with(&wanted[..wanted.len().min(70)]),
            "{found:?}"
        );
    }
}
