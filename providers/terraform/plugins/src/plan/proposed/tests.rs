//! Tests for merging a configuration with a prior state.

use serde_json::{Value as Json, json};

use super::*;
use crate::schema::examples::{block, computed, nested, objects, text, text_or_computed};
use crate::value::Type;

fn value(json: &Json) -> Value {
    Value::from_json(json).expect("a value")
}

fn check(schema: &Block, prior: &Json, config: &Json, wanted: &Json) {
    let found = proposed(schema, &value(prior), &value(config));
    assert_eq!(found.to_json(), *wanted, "{prior} {config}");
}

#[test]
fn unset_computed_attributes_keep_prior_values() {
    let schema = block(
        [
            ("id", computed()),
            ("name", text()),
            ("zone", text_or_computed()),
        ],
        [],
    );
    let prior = json!({"id": "i", "name": "a", "zone": "z"});
    for (config, wanted) in [
        (
            json!({"name": "b"}),
            json!({"id": "i", "name": "b", "zone": "z"}),
        ),
        (
            json!({"zone": "y"}),
            json!({"id": "i", "name": null, "zone": "y"}),
        ),
    ] {
        check(&schema, &prior, &config, &wanted);
    }
    let new = json!({"id": null, "name": "b", "zone": null});
    check(&schema, &Json::Null, &json!({"name": "b"}), &new);
    check(&schema, &prior, &Json::Null, &prior);
    check(&schema, &Json::Null, &Json::Null, &Json::Null);
}

#[test]
fn blocks_follow_configuration_and_keep_computed_values() {
    let rule = || block([("id", computed()), ("port", text())], []);
    let one = |nesting| block([], [("rule", nested(nesting, rule()))]);
    let x = json!({"id": "1", "port": "x"});
    let y = json!({"id": "2", "port": "y"});
    for (nesting, prior, config, wanted) in [
        (
            Nesting::List,
            json!([x]),
            json!([{"port": "y"}, {"port": "x"}]),
            json!([{"id": "1", "port": "y"}, {"id": null, "port": "x"}]),
        ),
        (Nesting::List, json!([x, y]), json!([]), json!([])),
        (
            Nesting::Set,
            json!([x, y]),
            json!([{"port": "y"}, {"port": "z"}]),
            json!([{"id": "2", "port": "y"}, {"id": null, "port": "z"}]),
        ),
        (
            Nesting::Map,
            json!({"a": x, "b": y}),
            json!({"b": {"port": "x"}, "c": {"port": "y"}}),
            json!({"b": {"id": "2", "port": "x"}, "c": {"id": null, "port": "y"}}),
        ),
        (
            Nesting::Single,
            x.clone(),
            json!({"port": "z"}),
            json!({"id": "1", "port": "z"}),
        ),
        (Nesting::Single, x.clone(), json!(null), json!(null)),
        (
            Nesting::Group,
            x.clone(),
            json!({"port": null}),
            json!({"id": "1", "port": null}),
        ),
    ] {
        let (prior, config) = (json!({"rule": prior}), json!({"rule": config}));
        check(&one(nesting), &prior, &config, &json!({"rule": wanted}));
    }
}

#[test]
fn prior_set_element_is_matched_at_most_once() {
    let member = block([("id", computed()), ("name", text())], []);
    let schema = block([], [("member", nested(Nesting::Set, member))]);
    let prior = json!({"member": [{"id": "1", "name": "a"}, {"id": "2", "name": "a"}]});
    let config = value(&json!({"member": vec![json!({"id": null, "name": "a"}); 3]}));
    let found = proposed(&schema, &value(&prior), &config);
    let members = stored_order(found.part("member"));
    let ids: Vec<Json> = members.iter().map(|one| one.part("id").to_json()).collect();
    assert_eq!(ids, [json!("1"), json!("2"), Json::Null]);
}

#[test]
fn removed_attribute_drops_its_computed_values() {
    let mut login = objects(Nesting::Single, [("name", text()), ("id", computed())]);
    login.computed = true;
    let schema = block([("login", login)], []);
    let configured = json!({"login": {"name": "eve", "id": "1"}});
    check(&schema, &configured, &json!({}), &json!({"login": null}));
    let chosen = json!({"login": {"name": null, "id": "1"}});
    check(&schema, &chosen, &json!({}), &chosen);
    let changed = json!({"login": {"name": "bob", "id": "1"}});
    check(
        &schema,
        &configured,
        &json!({"login": {"name": "bob"}}),
        &changed,
    );
}

#[test]
fn unread_data_source_has_unknown_computed_values() {
    let rule = |nesting| nested(nesting, block([("id", computed()), ("port", text())], []));
    let schema = block(
        [("id", computed()), ("name", text())],
        [("list", rule(Nesting::List)), ("set", rule(Nesting::Set))],
    );
    let config = value(&json!({"name": "x", "list": [{"port": "1"}], "set": [{"port": "1"}]}));
    let found = proposed(&schema, &Value::dynamic(), &config);
    assert_eq!(found.part("id"), &Value::unknown(Type::String));
    assert_eq!(found.part("name"), &Value::string("x"));
    for name in ["list", "set"] {
        let one = &found.part(name).items()[0];
        assert_eq!(
            (one.part("id"), one.part("port")),
            (&Value::unknown(Type::String), &Value::string("1"))
        );
    }
}

#[test]
fn unknown_configuration_stays_unknown() {
    let rule = nested(Nesting::List, block([("port", text())], []));
    let schema = block([("name", text_or_computed())], [("rule", rule)]);
    let unknown = ["name", "rule"].map(|name| (name.to_owned(), Value::dynamic()));
    let config = Value::object(unknown);
    let prior = value(&json!({"name": "x", "rule": [{"port": "1"}]}));
    assert_eq!(proposed(&schema, &prior, &config), config);
}
