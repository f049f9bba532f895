use serde_json::{Value as Json, json};

use super::*;

/// Test cases with the results of OpenStack's YAQL evaluator. The first line holds the input data.
const EXPRESSIONS: &str = include_str!("expressions.txt");

fn eval(expression: &str, data: &Json) -> Result<Json, String> {
    let value = evaluate(expression, &Value::from_json(data), &Limits::default());
    value.map(|value| value.to_json())
}

#[test]
fn expression_results_match_heat() {
    let mut lines = EXPRESSIONS.lines();
    let data: Json = serde_json::from_str(lines.next().unwrap()).unwrap();
    let mut mismatches = Vec::new();
    for line in lines.filter(|line| !line.is_empty()) {
        let (expression, expected) = line.split_once('\t').unwrap();
        let actual = eval(expression, &data);
        let expected: Option<Json> = (expected != "refused").then(|| expected.parse().unwrap());
        if actual.as_ref().ok() != expected.as_ref() {
            mismatches.push(format!(
                "{expression}: got {actual:?}, expected {expected:?}"
            ));
        }
    }
    assert!(mismatches.is_empty(), "{}", mismatches.join("\n"));
}

#[test]
fn accepts_unambiguous_expressions_that_heat_rejects() {
    let data = json!({"m": {"a": 1, "b": 2}, "t": "abc"});
    for (expression, expected) in [
        ("not(true)", json!(false)),
        ("list($.data.m.keys())", json!(["a", "b"])),
        ("$.data.m.values().len()", json!(2)),
        ("$.data.m.values().where($ > 1)[0]", json!(2)),
        ("'a' in $.data.m", json!(true)),
        ("$.data.t.contains(b)", json!(true)),
    ] {
        assert_eq!(eval(expression, &data), Ok(expected), "{expression}");
    }
}

#[test]
fn errors_include_position_in_expression() {
    let data = json!({"m": {"a": 1}, "l": [1, "x"]});
    for (expression, expected) in [
        (
            "$.data.m.b",
            "character 10 of the expression: key \"b\" not found; use get(b) to return null \
             for a missing key",
        ),
        (
            "$.data.l.wher($ > 1)",
            "character 10 of the expression: unknown method \"wher\"; did you mean where?",
        ),
        (
            "where($.data.l, $ > 1)",
            "character 1 of the expression: unknown function \"where\"; it is a method",
        ),
        (
            "$.data.l\n  .select($ + 1)",
            "line 2, character 13 of the expression: cannot apply + to a string and a number",
        ),
        (
            "$.data.l[",
            "character 10 of the expression: expected a value, found the end of the expression",
        ),
        (
            "1 + ) 2",
            "character 5 of the expression: expected a value, found `)`",
        ),
        (
            "$.data ; 1",
            "character 8 of the expression: unexpected character ';'",
        ),
        (
            "'abc",
            "character 1 of the expression: unterminated string: missing closing '",
        ),
        (
            "random()",
            "character 1 of the expression: random is not supported: the function's result is not \
             deterministic",
        ),
        (
            "[1, 2].select()",
            "character 8 of the expression: wrong number of arguments for select",
        ),
    ] {
        assert_eq!(eval(expression, &data), Err(expected.to_owned()));
    }
}

#[test]
fn expensive_expressions_hit_resource_limits() {
    let data = json!({});
    let deep = format!("{}1{}", "[".repeat(5_000), "]".repeat(5_000));
    let long = format!("1{}", " + 1".repeat(5_000));
    for (expression, expected) in [
        (deep.as_str(), "levels deep"),
        (long.as_str(), "levels deep"),
        ("range(100000).select(range(100000).len())", "steps"),
        ("range(1000).aggregate([$1], 1)", "levels deep"),
        ("range(60).aggregate([$1, $1], 1)", "nested elements"),
        ("range(60).aggregate($1 + $1, 'ab')", "bytes"),
        ("range(200).aggregate($1 * 10, 1)", "too large"),
        ("'a' * 100000000", "bytes"),
        ("[1] * 100000000", "steps"),
        ("range(100000000)", "items"),
        ("'a'.repeat(2000000)", "items"),
        ("'x' =~ '(a{1000}){1000}'", "pattern"),
        ("pow(-2, 126) * 2 / -1", "too large"),
        ("9223372036854775808 * 4", "64 bits"),
    ] {
        let error = eval(expression, &data).unwrap_err();
        assert!(error.contains(expected), "{error}");
    }
}
