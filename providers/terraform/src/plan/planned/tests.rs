//! Plans that providers may make, and those that they may not.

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

/// A state with nothing but a name, and these.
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
fn a_provider_decides_what_is_left_open() {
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
fn a_provider_keeps_to_the_configuration() {
    for (config, planned, wanted) in [
        (
            json!({}),
            json!({"name": "m"}),
            r#"name: "m" is planned where "n" is wanted"#,
        ),
        (
            json!({"zone": "a"}),
            json!({"zone": "b"}),
            r#"zone: "b" is planned where "a" is wanted"#,
        ),
        (
            json!({}),
            json!({"secret": "s"}),
            "secret: a secret value is planned where null is wanted",
        ),
        (
            json!({"password": "p"}),
            json!({"password": "p2"}),
            "password: it is planned, and only a configuration may hold it",
        ),
        (
            json!({}),
            json!({"list": null}),
            "list: null is planned where [] is wanted",
        ),
        (
            json!({}),
            json!({"list": [{}]}),
            "list: 1 are planned where 0 are wanted",
        ),
        (
            json!({"list": [{"port": "1"}]}),
            json!({"list": [{"port": "2"}]}),
            r#"list[0].port: "2" is planned where "1" is wanted"#,
        ),
        (
            json!({"map": {"a": {}}}),
            json!({"map": {"a": {}, "b": {}}}),
            "map.b: it is planned, and nobody wants it",
        ),
        (
            json!({"single": {}}),
            json!({}),
            "single: null is planned where {} is wanted",
        ),
        (
            json!({}),
            json!({"single": {}}),
            "single: {} is planned where null is wanted",
        ),
        (
            json!({"objects": [{"a": "1"}]}),
            json!({"objects": [{"a": "2"}]}),
            r#"objects[0].a: "2" is planned where "1" is wanted"#,
        ),
        (
            json!({"objects": [{"a": "1"}]}),
            json!({}),
            r#"objects: null is planned where [{"a":"1"}] is wanted"#,
        ),
    ] {
        assert_eq!(faults(&Json::Null, config, planned), [wanted]);
    }
}

#[test]
fn what_is_known_does_not_become_unknown() {
    let config = value(&with(json!({"list": [{"port": "1"}]})));
    let mut planned = config.entries().clone();
    for name in ["name", "list"] {
        planned.insert(name.to_owned(), Value::Unknown);
    }
    let found = plan_faults(
        &schema(),
        &Value::Null,
        &config,
        &Value::Map(planned.clone()),
    );
    assert_eq!(
        found,
        [
            r#"name: a value that is not known yet is planned where "n" is wanted"#,
            r#"list: a value that is not known yet is planned where [{"port":"1"}] is wanted"#,
        ]
    );
    let same = Value::Map(planned);
    assert!(plan_faults(&schema(), &Value::Null, &same, &same).is_empty());
}

#[test]
fn a_deletion_leaves_nothing() {
    let there = value(&with(json!({})));
    let faults = |config, planned| plan_faults(&schema(), &there, config, planned).len();
    assert_eq!(faults(&Value::Null, &Value::Null), 0);
    assert_eq!(faults(&Value::Null, &there), 1);
    assert_eq!(faults(&there, &Value::Null), 1);
}
