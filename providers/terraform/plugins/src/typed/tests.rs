//! Tests for converting template properties into provider configurations.

use anneal_provider_core::{Kind, Nested};
use serde_json::json;

use super::*;
use crate::schema::Schema;
use crate::schema::examples::{
    block, computed, nested, objects, of, required, text, text_or_computed,
};
use crate::value::ValueExt as _;

fn schema() -> Block {
    let rule = || block([("id", computed()), ("port", required())], []);
    let mut few = nested(Nesting::List, rule());
    few.max_items = 1;
    let mut secret = text();
    secret.sensitive = true;
    block(
        [
            ("any", of(Type::Dynamic)),
            ("arn", computed()),
            ("count", of(Type::Number)),
            ("enabled", of(Type::Bool)),
            (
                "login",
                objects(
                    Nesting::Single,
                    [("name", required()), ("password", secret)],
                ),
            ),
            ("name", required()),
            ("tags", of(Type::map(Type::String))),
            ("zones", of(Type::set(Type::String))),
            ("zone", text_or_computed()),
        ],
        [
            ("few", few),
            ("named", nested(Nesting::Map, rule())),
            ("rule", nested(Nesting::Set, rule())),
            (
                "timeouts",
                nested(Nesting::Single, block([("create", text())], [])),
            ),
        ],
    )
}

fn read(properties: &Json, unknown: &[PropertyPath]) -> Result<Value, Vec<String>> {
    let properties = properties.as_object().expect("properties");
    configuration(&schema(), properties, unknown).map_err(|found| {
        let text = |one: &Diagnostic| format!("{}: {}", one.path, one.message);
        found.iter().map(text).collect()
    })
}

#[test]
fn omitted_properties_become_null_or_empty_blocks() {
    let config =
        read(&json!({"name": "n", "zone": null}), &[]).expect("the properties should be valid");
    let wanted = json!({
        "any": null, "arn": null, "count": null, "enabled": null, "login": null, "name": "n", "tags": null,
        "zones": null, "zone": null, "few": [], "named": {}, "rule": [], "timeouts": null,
    });
    assert_eq!(config.to_json(), wanted);
    assert!(config.to_wire(&schema().implied_type()).is_ok());
}

#[test]
fn values_are_coerced_to_schema_types() {
    let properties = json!({
        "name": 1.0, "enabled": "true", "count": "0.10", "zones": ["b", "a", "b"], "tags": {"on": true, "n": 7},
        "any": {"a": [1, "x", null]}, "few": {"port": 80}, "rule": [{"port": "2"}, {"port": "1"}],
        "named": {"a": {"port": "1"}}, "timeouts": {"create": "1m"}, "login": {"name": "eve"},
    });
    let config = read(&properties, &[]).expect("the properties should be valid");
    let wanted = json!({
        "any": {"a": [1, "x", null]}, "arn": null, "count": 0.1, "enabled": true,
        "login": {"name": "eve", "password": null}, "name": "1", "tags": {"on": "true", "n": "7"},
        "zones": ["a", "b"], "zone": null, "few": [{"id": null, "port": "80"}],
        "named": {"a": {"id": null, "port": "1"}},
        "rule": [{"id": null, "port": "1"}, {"id": null, "port": "2"}], "timeouts": {"create": "1m"},
    });
    assert_eq!(config.to_json(), wanted);
    assert_eq!(
        config.part("count"),
        &Value::decimal("0.1").expect("a number")
    );
    let wire = config
        .to_wire(&schema().implied_type())
        .expect("the value should match its type");
    assert_eq!(
        Value::from_wire(Some(&wire), &schema().implied_type()),
        Ok(config)
    );
}

#[test]
fn all_errors_are_reported_with_paths() {
    let properties = json!({
        "nam": "n", "arn": "x", "count": "many", "tags": ["a"], "zones": "a", "login": {"nam": "eve"},
        "few": [{"port": "1"}, {"prot": "2"}], "rule": ["x"], "timeouts": 7, "enabled": [],
    });
    let mut found = read(&properties, &[]).expect_err("the properties should be invalid");
    found.sort();
    assert_eq!(
        found,
        [
            "arn: this attribute is computed by the provider and cannot be set",
            "count: expected a number, found a string",
            "enabled: expected a boolean, found a list",
            "few: expected at most 1 block(s), found 2",
            "few[1].port: required key `port` is missing",
            "few[1].prot: unknown key `prot`; did you mean `port`?",
            "login.nam: unknown key `nam`; did you mean `name`?",
            "login.name: required key `name` is missing",
            "nam: unknown property `nam`; did you mean `name`?",
            "name: required property `name` is missing",
            "rule[0]: expected a map, found a string",
            "tags: expected a map, found a list",
            "timeouts: expected a map, found a number",
            "zones: expected a list, found a string",
        ]
    );
}

#[test]
fn unresolved_properties_become_unknown() {
    let top = PropertyPath::property;
    let unknown = [
        top("name"),
        top("tags").name("a"),
        top("any").name("b").index(1),
        top("rule"),
        top("few").index(0),
        top("named").name("x").name("port"),
    ];
    let properties = json!({
        "name": null, "tags": {"a": null, "b": "1"}, "any": {"b": [1, null]}, "rule": null, "few": [null],
        "named": {"x": {"port": null}},
    });
    let config = read(&properties, &unknown).expect("unknown values should be accepted");
    for (place, value) in [
        ("name", config.part("name")),
        ("tags.a", config.part("tags").part("a")),
        ("any.b[1]", &config.part("any").part("b").items()[1]),
        ("rule", config.part("rule")),
        ("few[0].port", config.part("few").items()[0].part("port")),
        ("named.x.port", config.part("named").part("x").part("port")),
    ] {
        assert!(value.is_unknown(), "{place}");
    }
    assert_eq!(config.part("tags").part("b"), &Value::string("1"));
    assert_eq!(
        config.part("few").items()[0].part("id"),
        &Value::null(Type::String)
    );
    assert!(read(&json!({"name": "n"}), &[top("arn")]).is_err());
}

#[test]
fn type_schema_describes_properties_and_secrets() {
    let schema = Schema {
        version: 1,
        block: schema(),
    };
    let described = type_schema("thing", &schema, false);
    assert_eq!(described.properties[0].name, "name");
    assert!(described.properties[0].required && described.property("arn").is_none());
    assert!(
        described
            .attribute("login")
            .is_some_and(|login| login.secret)
    );
    assert!(described.attribute("arn").is_some_and(|arn| !arn.secret));
    let rule = described.property("rule").expect("a block");
    assert_eq!(rule.kinds, [Kind::List, Kind::Map]);
    let Some(Nested::ListOfKeys(keys)) = &rule.nested else {
        panic!("expected a list of keyed blocks");
    };
    assert!(keys.len() == 1 && keys[0].required);
    let Some(Nested::Keys(keys)) = described
        .property("login")
        .and_then(|login| login.nested.as_ref())
    else {
        panic!("expected an object with keys");
    };
    assert!(!keys[0].secret && keys[1].secret);
    let right =
        json!({"name": "n", "tags": {"a": true}, "rule": [{"port": 1}], "few": {"port": 1}});
    assert!(
        described
            .check(right.as_object().expect("properties"), &[])
            .is_empty()
    );
}
