//! Tests type constraints by comparing with results recorded from OpenTofu 1.11.5.

use anneal_tf_eval::{evaluate, format_type, format_value, type_constraint};

use crate::cases::Operands;
use crate::parse;

fn apply(operands: &Operands, constraint: &str, argument: &str) -> Option<String> {
    let argument = evaluate(&parse(argument), operands).ok()?;
    let constraint = type_constraint(&parse(constraint)).ok()?;
    let value = constraint.apply(&argument).ok()?;
    let text = format!("{} | {}", format_value(&value), format_type(value.ty()));
    Some(text.split_whitespace().collect::<Vec<_>>().join(" "))
}

/// Each line of `constraints.jsonl` is a test case with three fields: a variable's type constraint,
/// the value passed in, and OpenTofu's converted value with its type.
#[test]
fn variable_conversion_agrees_with_tofu() {
    let operands = Operands::load();
    let mut differences = Vec::new();
    for line in include_str!("../data/constraints.jsonl").lines() {
        let [constraint, argument, expected]: [String; 3] = serde_json::from_str(line).unwrap();
        let actual = apply(&operands, &constraint, &argument).unwrap_or("error".to_owned());
        if actual != expected {
            differences.push(format!(
                "{constraint} <- {argument}\n  tofu:   {expected}\n  anneal: {actual}"
            ));
        }
    }
    assert!(differences.is_empty(), "{}", differences.join("\n"));
}
