//! Type expressions.

use anneal_tf_eval::{evaluate_constant, type_constraint};
use anneal_tf_syntax::{Source, parse_json};
use anneal_tf_value::{Type, json};

use crate::parse;

#[test]
fn defaults_apply_from_the_outside_in() {
    let inner = r#"object({ x = optional(string, "d") })"#;
    let ty = format!("map(object({{ a = optional({inner}, {{}}), b = optional({inner}) }}))");
    let value = evaluate_constant(&parse("{ k = { surplus = 1 }, l = { b = { x = 1 } } }"));
    let value = type_constraint(&parse(&ty)).unwrap().apply(&value.unwrap());
    assert_eq!(
        json::encode(&value.unwrap()).unwrap(),
        r#"{"k":{"a":{"x":"d"},"b":null},"l":{"a":{"x":"d"},"b":{"x":"1"}}}"#
    );
}

#[test]
fn json_strings_and_bare_collection_names_are_types() {
    let (body, _) = parse_json(&Source::new(
        "a.json",
        r#"{"a": "set(tuple([bool, any]))"}"#,
    ));
    let ty = |expr| type_constraint(&expr).unwrap().ty().clone();
    let tuple = Type::tuple([Type::Bool, Type::Dynamic]);
    assert_eq!(ty(body.expressions().remove(0)), Type::set(tuple));
    assert_eq!(ty(parse("map")), Type::map(Type::Dynamic));
}

#[test]
fn invalid_types_are_explained() {
    let cases = [
        ("\"string\"", "without quotes"),
        ("(string)", "expected a type"),
        ("int", "unknown type `int`"),
        ("set", "needs an argument"),
        ("list(map)", "needs an argument"),
        ("list(string, number)", "takes 1 argument"),
        ("string(1)", "is not a type"),
        ("list(optional(string))", "only an object's attribute"),
        ("tuple(string)", "a list of types"),
        ("object([string])", "a map of types"),
        ("object({ \"a\" = string })", "an identifier without quotes"),
        ("object({ a = string, a = number })", "twice"),
        ("object({ a = optional() })", "takes a type"),
        ("object({ a = optional(number, \"x\") })", "does not fit"),
        ("object({ a = optional(string, upper(\"x\")) })", "constant"),
    ];
    for (input, message) in cases {
        let error = type_constraint(&parse(input)).unwrap_err();
        assert!(error.summary.contains(message), "{input}: {error}");
    }
}
