use serde_json::{Value as Json, json};

use super::*;

/// Expressions over the data of the first line, and what OpenStack's own evaluator gives for them.
const EXPRESSIONS: &str = include_str!("expressions.txt");

fn value(expression: &str, data: &Json) -> Result<Json, String> {
    let value = evaluate(expression, &Value::from_json(data), &Limits::default());
    value.map(|value| value.to_json())
}

#[test]
fn expressions_give_what_they_give_in_heat() {
    let mut lines = EXPRESSIONS.lines();
    let data: Json = serde_json::from_str(lines.next().unwrap()).unwrap();
    let mut different = Vec::new();
    for line in lines.filter(|line| !line.is_empty()) {
        let (expression, wanted) = line.split_once('\t').unwrap();
        let given = value(expression, &data);
        let wanted: Option<Json> = (wanted != "refused").then(|| wanted.parse().unwrap());
        if given.as_ref().ok() != wanted.as_ref() {
            different.push(format!("{expression}: {given:?}, not {wanted:?}"));
        }
    }
    assert!(different.is_empty(), "{}", different.join("\n"));
}

#[test]
fn what_heat_refuses_for_no_reason_is_taken() {
    let data = json!({"m": {"a": 1, "b": 2}, "t": "abc"});
    for (expression, wanted) in [
        ("not(true)", json!(false)),
        ("list($.data.m.keys())", json!(["a", "b"])),
        ("$.data.m.values().len()", json!(2)),
        ("$.data.m.values().where($ > 1)[0]", json!(2)),
        ("'a' in $.data.m", json!(true)),
        ("$.data.t.contains(b)", json!(true)),
    ] {
        assert_eq!(value(expression, &data), Ok(wanted), "{expression}");
    }
}

#[test]
fn a_mistake_is_told_with_its_place() {
    let data = json!({"m": {"a": 1}, "l": [1, "x"]});
    for (expression, wanted) in [
        (
            "$.data.m.b",
            "character 10 of the expression: there is no key \"b\"; get(b) gives null then",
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
            "line 2, character 13 of the expression: + has no meaning between a string and a number",
        ),
        (
            "$.data.l[",
            "character 10 of the expression: it ends where a value is expected",
        ),
        (
            "1 + ) 2",
            "character 5 of the expression: there is ) where a value is expected",
        ),
        (
            "$.data ; 1",
            "character 8 of the expression: the character ';' has no meaning here",
        ),
        (
            "'abc",
            "character 1 of the expression: the closing ' is missing",
        ),
        (
            "random()",
            "character 1 of the expression: random is not supported: it would give another value each time",
        ),
        (
            "[1, 2].select()",
            "character 8 of the expression: select does not take so many arguments",
        ),
    ] {
        assert_eq!(value(expression, &data), Err(wanted.to_owned()));
    }
}

#[test]
fn no_expression_takes_or_makes_too_much() {
    let data = json!({});
    let deep = format!("{}1{}", "[".repeat(5_000), "]".repeat(5_000));
    let long = format!("1{}", " + 1".repeat(5_000));
    for (expression, wanted) in [
        (deep.as_str(), "levels deep"),
        (long.as_str(), "levels deep"),
        ("range(100000).select(range(100000).len())", "steps"),
        ("range(1000).aggregate([$1], 1)", "levels deep"),
        ("range(60).aggregate([$1, $1], 1)", "parts"),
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
        let refused = value(expression, &data).unwrap_err();
        assert!(refused.contains(wanted), "{refused}");
    }
}
