//! Tests for parameter resolution, type coercion and constraints.

use std::collections::BTreeMap;

use anneal_definition::problem::Collector;
use anneal_definition::{Limits, ParameterValue, ParameterValues, Problem};
use serde_json::{Value as Json, json};

use super::{Parameters, SuppliedValue, declarations, resolve_into};
use crate::literal::Reporter;
use crate::tree::Tree;

fn resolved(
    section: &str,
    given: Json,
    previous: Option<&ParameterValues>,
) -> Result<ParameterValues, String> {
    resolved_with_warnings(section, given, previous).map(|(values, _)| values)
}

fn resolved_with_warnings(
    section: &str,
    given: Json,
    previous: Option<&ParameterValues>,
) -> Result<(ParameterValues, Vec<Problem>), String> {
    let mut collector = Collector::new(100);
    let source = collector.source("t");
    let tree = Tree::read(section, &Limits::default()).unwrap();
    let declared = declarations(
        tree.root(),
        &mut Reporter {
            collector: &mut collector,
            source,
        },
    );
    let given: BTreeMap<String, SuppliedValue> = given
        .as_object()
        .unwrap()
        .iter()
        .map(|(name, value)| {
            (
                name.clone(),
                SuppliedValue {
                    value: value.clone(),
                    source,
                    position: None,
                    misread: Vec::new(),
                },
            )
        })
        .collect();
    let mut values = Parameters::new(false);
    resolve_into(
        &mut values,
        &declared,
        &given,
        &BTreeMap::new(),
        previous,
        source,
        &mut collector,
    );
    let warnings = collector
        .finish()
        .map_err(|problems| problems.to_string())?;
    Ok((values.into_values(), warnings))
}

fn value(kind: &str, given: Json) -> Result<Json, String> {
    resolved(&format!("p: {{type: {kind}}}"), json!({"p": given}), None)
        .map(|values| values["p"].value.clone())
}

#[test]
fn values_are_coerced_to_declared_type() {
    assert_eq!(value("string", json!(5)).unwrap(), json!("5"));
    assert_eq!(value("number", json!("5")).unwrap(), json!(5));
    assert_eq!(value("number", json!("1.5")).unwrap(), json!(1.5));
    assert_eq!(value("boolean", json!("On")).unwrap(), json!(true));
    assert_eq!(value("boolean", json!("n")).unwrap(), json!(false));
    assert_eq!(value("boolean", json!(0)).unwrap(), json!(false));
    assert_eq!(
        value("comma_delimited_list", json!("a, b")).unwrap(),
        json!(["a", " b"])
    );
    assert_eq!(value("comma_delimited_list", json!("")).unwrap(), json!([]));
    assert_eq!(
        value("comma_delimited_list", json!([1, "b"])).unwrap(),
        json!(["1", "b"])
    );
    assert_eq!(value("json", json!("[1, {}]")).unwrap(), json!([1, {}]));
    for (kind, invalid) in [
        ("number", json!("x")),
        ("boolean", json!("x")),
        ("json", json!("{")),
        ("comma_delimited_list", json!({})),
    ] {
        assert!(value(kind, invalid).is_err(), "{kind}");
    }
}

#[test]
fn json_parameter_rejects_integers_that_lose_precision() {
    let error = value("json", json!(r#"{"a": [123456789012345678901]}"#)).unwrap_err();
    assert!(
        error.contains("quote larger integers to preserve their digits"),
        "{error}"
    );
    let exact = r#"{"a\\\"b 99999999999999999999": "123456789012345678901", "c": [1e30, 18446744073709551615]}"#;
    let read = value("json", json!(exact)).unwrap();
    assert_eq!(read["c"], json!([1e30, u64::MAX]));
}

#[test]
fn warns_when_value_embeds_another_parameter() {
    let section = "{a: {type: string}, b: {type: string, default: x}}";
    let warnings = |given: Json| {
        let (values, warnings) = resolved_with_warnings(section, given.clone(), None).unwrap();
        assert_eq!(values["a"].value, given["a"]);
        warnings.len()
    };
    assert_eq!(warnings(json!({"a": "1;b=2"})), 1);
    assert_eq!(warnings(json!({"a": "Server=a;Database=b"})), 0);
    assert_eq!(warnings(json!({"a": "1;b=2", "b": "3"})), 0);
}

#[test]
fn constraint_violations_name_the_constraint() {
    let rejection = |constraint: &str, kind: &str, given: Json| {
        let section = format!("p: {{type: {kind}, constraints: [{constraint}]}}");
        resolved(&section, json!({"p": given}), None).err()
    };
    for (constraint, kind, valid, invalid) in [
        (
            "{length: {min: 2, max: 3}}",
            "string",
            json!("ab"),
            json!("abcd"),
        ),
        (
            "{length: {max: 1}}",
            "comma_delimited_list",
            json!("a"),
            json!("a,b"),
        ),
        ("{range: {min: 1.5}}", "number", json!(1.5), json!(1)),
        (
            "{modulo: {step: 2, offset: 1}}",
            "number",
            json!(3),
            json!(4),
        ),
        (
            "{allowed_values: [a, b]}",
            "comma_delimited_list",
            json!("a,b"),
            json!("a,c"),
        ),
        (
            "{allowed_pattern: \"[a-z]+\"}",
            "string",
            json!("abc"),
            json!("abc1"),
        ),
    ] {
        assert_eq!(rejection(constraint, kind, valid), None, "{constraint}");
        let error = rejection(constraint, kind, invalid).expect(constraint);
        let word = constraint
            .trim_start_matches('{')
            .split(':')
            .next()
            .unwrap();
        assert!(
            error.starts_with("t:1:1: parameters.p: ") && error.contains(word),
            "{error}"
        );
    }
}

#[test]
fn allowed_values_are_coerced_to_declared_type() {
    let allowed = |kind: &str, values: &str, given: Json| {
        let section = format!("p: {{type: {kind}, constraints: [{{allowed_values: {values}}}]}}");
        resolved(&section, json!({"p": given}), None).is_ok()
    };
    let words = "['True', 'true']";
    assert!(allowed("boolean", words, json!(true)));
    assert!(allowed("boolean", words, json!("yes")));
    assert!(!allowed("boolean", words, json!(false)));
    assert!(allowed("number", "['5', '1.50']", json!(5.0)));
    assert!(allowed("number", "['5', '1.50']", json!("1.5")));
    assert!(!allowed("number", "['5', '1.50']", json!(6)));
}

#[test]
fn errors_omit_hidden_parameter_values() {
    let section = "p: {type: string, hidden: true, constraints: [{length: {min: 20}}]}";
    let error = resolved(section, json!({"p": "hunter2"}), None).unwrap_err();
    assert_eq!(
        error,
        "t:1:1: parameters.p: the value does not satisfy length: at least 20\n"
    );
}

#[test]
fn immutable_parameter_rejects_changed_value() {
    let before = ParameterValue {
        value: json!("a"),
        hidden: false,
        given: true,
    };
    let before = ParameterValues::from([("p".to_owned(), before)]);
    let section = "p: {type: string, immutable: true}";
    assert!(resolved(section, json!({"p": "a"}), Some(&before)).is_ok());
    assert!(
        resolved(section, json!({"p": "b"}), Some(&before))
            .unwrap_err()
            .contains("immutable")
    );
}
