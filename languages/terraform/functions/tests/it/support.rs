//! Helpers that call functions by name.

use anneal_tf_functions::{Host, NoHost, Result, lookup};
use anneal_tf_value::{Value, json};

pub(crate) fn call(name: &str, args: &[Value]) -> Result<Value> {
    call_on(&NoHost, name, args)
}

pub(crate) fn call_on(host: &dyn Host, name: &str, args: &[Value]) -> Result<Value> {
    lookup(name)
        .unwrap_or_else(|| panic!("`{name}` is missing"))
        .call(args, host)
}

/// Evaluates `name(arguments)`, where the arguments are JSON values. Returns the result as JSON, or
/// the string `"error"` if the call fails.
pub(crate) fn evaluate(host: &dyn Host, expression: &str) -> String {
    let (name, args) = expression
        .strip_suffix(')')
        .and_then(|call| call.split_once('('))
        .unwrap();
    let args = json::decode(&format!("[{args}]")).unwrap();
    let result = call_on(host, name, args.items()).ok();
    result
        .and_then(|value| json::encode(&value).ok())
        .unwrap_or_else(|| "error".into())
}

/// Runs the test cases in `file`. Each line holds `name(arguments)`, a tab, and the expected result
/// as recorded from OpenTofu 1.11.
pub(crate) fn check_recorded(host: &dyn Host, file: &str) {
    let cases = std::fs::read_to_string(format!("tests/recorded/{file}.txt")).unwrap();
    assert!(!cases.is_empty());
    let mut mismatches = Vec::new();
    for case in cases.lines() {
        let (expression, expected) = case.split_once('\t').unwrap();
        let actual = evaluate(host, expression);
        if actual != expected {
            mismatches.push(format!(
                "{expression:.300}\n  tofu: {expected:.300}\n  ours: {actual:.300}"
            ));
        }
    }
    assert!(
        mismatches.is_empty(),
        "{} mismatches:\n{}",
        mismatches.len(),
        mismatches.join("\n")
    );
}
