use anneal_tf_value::{AttributeConstraint, Constraint, Marks, Type, Value, convert, json, unify};

use crate::{ty, value};

#[test]
fn errors_locate_the_offending_part() {
    let target = ty(r#"["map",["object",{"ports":["list","number"]}]]"#);
    let path = |given: Value| convert(&given, &target).unwrap_err().path.to_string();
    assert_eq!(path(value(r#"{"web":{"ports":[1,"x"]}}"#)), ".web.ports[1]");
    assert_eq!(path(value(r#"{"web":{"ports":[true]}}"#)), ".web.ports[0]");
    assert_eq!(path(value(r#"{"web":{}}"#)), ".web");
}

#[test]
fn errors_hide_the_keys_and_contents_of_marked_values() {
    let secret = value(r#"{"hidden":"hidden"}"#).with_marks(Marks::SENSITIVE);
    let target = ty(r#"["list",["map","number"]]"#);
    let error = convert(&Value::tuple([secret]), &target).unwrap_err();
    assert_eq!(error.path.to_string(), "[0]");
    assert!(!error.to_string().contains("hidden"));
}

#[test]
fn unification_finds_the_most_general_type() {
    let unified = |a, b| unify(&[value(a).ty().clone(), value(b).ty().clone()]);
    assert_eq!(unified("1", r#""a""#), Some(Type::String));
    assert_eq!(unified("[1]", "[]"), Some(Type::list(Type::Number)));
    assert_eq!(unified(r#"{"a":1}"#, "{}"), Some(Type::map(Type::Number)));
    assert_eq!(unified("1", "true"), None);
}

#[test]
fn sets_are_sorted_and_deduplicated() {
    let set =
        |text| json::encode(&convert(&value(text), &Type::set(Type::Dynamic)).unwrap()).unwrap();
    assert_eq!(
        set(r#"["a",null,"B",9,10,"a"]"#),
        r#"["10","9","B","a",null]"#
    );
    assert_eq!(set("[10,9,10.0]"), "[9,10]");
    assert_eq!(set("[[9],[10],[100],[9]]"), "[[100],[10],[9]]");
}

#[test]
fn defaults_apply_from_the_outside_in() {
    let optional = |constraint, default: Option<&str>| {
        AttributeConstraint::optional(constraint, default.map(value)).unwrap()
    };
    let inner = Constraint::object([("port", optional(Type::Number.into(), Some(r#""80""#)))]);
    let outer = Constraint::object([
        ("a", optional(inner.clone(), Some("{}"))),
        ("b", optional(inner, None)),
    ]);
    let applied = outer.apply(&value(r#"{"a":null,"surplus":1}"#)).unwrap();
    assert_eq!(
        json::encode(&applied).unwrap(),
        r#"{"a":{"port":80},"b":null}"#
    );
    assert_eq!(applied.ty(), outer.ty());
    assert_eq!(outer.to_json()[2], serde_json::json!(["a", "b"]));
}

#[test]
fn strings_and_keys_are_normalized() {
    assert_eq!(
        value(r#"{"e\u0301":"e\u0301"}"#).get("é").unwrap().as_str(),
        Some("é")
    );
}
