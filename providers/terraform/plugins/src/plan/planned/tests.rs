//! Tests for valid and invalid provider plans.

use serde_json::{Value as Json, json};

use super::*;
use crate::schema::examples::{block, computed, nested, objects, required, text, text_or_computed};

fn value(json: &Json) -> Value {
    Value::from_json(json).expect("a value")
}

fn schema() -> Block {
    let mut secret = text();
    secret.sensitive = true;
    let mut write_only = text();
    write_only.write_only = true;
    let rule = || block([("id", computed()), ("port", text())], []);
    block(
        [
            ("id", computed()),
            ("name", required()),
            (
                "objects",
                objects(Nesting::List, [("a", text()), ("b", text_or_computed())]),
            ),
            ("password", write_only),
            ("secret", secret),
            ("zone", text_or_computed()),
        ],
        [
            ("list", nested(Nesting::List, rule())),
            ("map", nested(Nesting::Map, rule())),
            ("set", nested(Nesting::Set, rule())),
            ("single", nested(Nesting::Single, rule())),
        ],
    )
}

/// Returns a minimal state that has only a name, extended with `more`.
fn with(more: Json) -> Json {
    let mut all = json!({"name": "n", "list": [], "set": [], "map": {}});
    if let (Json::Object(all), Json::Object(more)) = (&mut all, more) {
        all.extend(more);
    }
    all
}

fn faults(prior: &Json, config: Json, planned: Json) -> Vec<String> {
    let (config, planned) = (value(&with(config)), value(&with(planned)));
    plan_faults(&schema(), &value(prior), &config, &planned)
}

#[test]
fn provider_may_choose_unset_values() {
    let prior = with(json!({"secret": "OLD"}));
    for (config, planned) in [
        (json!({}), json!({})),
        (json!({}), json!({"id": "1", "zone": "z"})),
        (json!({"secret": "old"}), json!({"secret": "OLD"})),
        (json!({"password": "p"}), json!({"password": null})),
        (
            json!({"list": [{"port": "1"}]}),
            json!({"list": [{"port": "1", "id": "x"}]}),
        ),
        (
            json!({"set": [{"port": "1"}]}),
            json!({"set": [{"port": "01", "id": "x"}]}),
        ),
        (
            json!({"objects": [{"a": "1"}]}),
            json!({"objects": [{"a": "1", "b": "2"}]}),
        ),
    ] {
        let none: [&str; 0] = [];
        assert_eq!(faults(&prior, config, planned), none);
    }
}

#[test]
fn plan_that_contradicts_configuration_is_reported() {
    for (config, planned, wanted) in [
        (
            json!({}),
            json!({"name": "m"}),
            r#"name: the provider planned "m", but the configuration has "n""#,
        ),
        (
            json!({"zone": "a"}),
            json!({"zone": "b"}),
            r#"zone: the provider planned "b", but the configuration has "a""#,
        ),
        (
            json!({}),
            json!({"secret": "s"}),
            "secret: the provider planned a secret value, but the configuration has null",
        ),
        (
            json!({"password": "p"}),
            json!({"password": "p2"}),
            "password: the provider planned a value for a write-only attribute, which must be \
             null in a plan",
        ),
        (
            json!({}),
            json!({"list": null}),
            "list: the provider planned null, but the configuration has []",
        ),
        (
            json!({}),
            json!({"list": [{}]}),
            "list: the provider planned 1 element(s), but the configuration has 0",
        ),
        (
            json!({"list": [{"port": "1"}]}),
            json!({"list": [{"port": "2"}]}),
            r#"list[0].port: the provider planned "2", but the configuration has "1""#,
        ),
        (
            json!({"map": {"a": {}}}),
            json!({"map": {"a": {}, "b": {}}}),
            "map.b: the provider planned a map key that is not in the configuration",
        ),
        (
            json!({"single": {}}),
            json!({}),
            "single: the provider planned null, but the configuration has {}",
        ),
        (
            json!({}),
            json!({"single": {}}),
            "single: the provider planned {}, but the configuration has null",
        ),
        (
            json!({"objects": [{"a": "1"}]}),
            json!({"objects": [{"a": "2"}]}),
            r#"objects[0].a: the provider planned "2", but the configuration has "1""#,
        ),
        (
            json!({"objects": [{"a": "1"}]}),
            json!({}),
            r#"objects: the provider planned null, but the configuration has [{"a":"1"}]"#,
        ),
    ] {
        assert_eq!(faults(&Json::Null, config, planned), [wanted]);
    }
}

#[test]
fn known_value_cannot_be_planned_as_unknown() {
    let config = value(&with(json!({"list": [{"port": "1"}]})));
    let mut planned = config.entries().clone();
    for name in ["name", "list"] {
        planned.insert(name.into(), Value::dynamic());
    }
    let found = plan_faults(&schema(), null(), &config, &Value::object(planned.clone()));
    assert_eq!(
        found,
        [
            r#"name: the provider planned an unknown value, but the configuration has "n""#,
            "list: the provider planned an unknown value, but the configuration has \
             [{\"port\":\"1\"}]",
        ]
    );
    let same = Value::object(planned);
    assert!(plan_faults(&schema(), null(), &same, &same).is_empty());
}

#[test]
fn plan_is_null_exactly_when_configuration_is_null() {
    let present = value(&with(json!({})));
    let faults = |config, planned| plan_faults(&schema(), &present, config, planned).len();
    assert_eq!(faults(null(), null()), 0);
    assert_eq!(faults(null(), &present), 1);
    assert_eq!(faults(&present, null()), 1);
}
