//! Evaluates expressions, and compares the results with results recorded from OpenTofu 1.11.5.

use crate::cases::Operands;
use crate::console;

/// Evaluates each recorded expression, and compares the result with OpenTofu's. Each line of
/// `recorded` is a JSON array `[EXPRESSION, EXPECTED]`.
fn replay(recorded: &str, minimum: usize) {
    let operands = Operands::load();
    let mut differences = Vec::new();
    for line in recorded.lines() {
        let (expression, expected): (String, String) = serde_json::from_str(line).unwrap();
        let actual = operands.describe(&expression);
        if actual != expected {
            differences.push(format!(
                "{expression}\n  tofu:   {expected}\n  anneal: {actual}"
            ));
        }
    }
    assert!(recorded.lines().count() >= minimum);
    assert!(differences.is_empty(), "{}", differences.join("\n"));
}

/// Regenerate `generated.jsonl` with `tests/compare/hcl/expressions/compare.py --cases 2500 --record`.
#[test]
fn generated_expressions_agree_with_tofu() {
    replay(include_str!("../data/generated.jsonl"), 2_000);
}

#[test]
fn edge_cases_of_each_form_agree_with_tofu() {
    replay(include_str!("../data/forms.jsonl"), 100);
}

#[test]
fn collection_and_number_functions_agree_with_tofu() {
    replay(include_str!("../data/collections.jsonl"), 1_000);
}

/// Since OpenTofu 1.12. `probe.txt` avoids the difference by also comparing with an empty tuple.
#[test]
fn comparison_with_null_ignores_nested_marks() {
    let compare = |operands| console(operands).unwrap();
    assert_eq!(compare("{a = sensitive(1)} == null"), "false");
    assert_eq!(compare("null != [sensitive(1)]"), "true");
    assert_eq!(compare("sensitive({a = 1}) == null"), "(sensitive value)");
    assert_eq!(compare("[sensitive(1)] == [2]"), "(sensitive value)");
}

#[test]
fn console_layout_agrees_with_tofu() {
    let recorded = include_str!("../data/console.txt");
    for entry in recorded.strip_prefix("> ").unwrap().split("\n> ") {
        let (input, output) = entry.split_once('\n').unwrap();
        assert_eq!(console(input).unwrap(), output.trim_end(), "{input}");
    }
}
