//! The `yaql` function, which evaluates a YAQL expression against its `data` argument.

use anneal_definition::Limits;
use anneal_definition::value::Value;

const USAGE: &str = "expected a map with the keys `expression` and `data`";

pub(super) fn check(arguments: &Value) -> Result<(), String> {
    let Value::Map(entries) = arguments else {
        return Err(USAGE.to_owned());
    };
    if let Some(other) = entries
        .keys()
        .find(|key| !matches!(key.as_str(), "expression" | "data"))
    {
        return Err(format!("{USAGE}, found the key {other:?}"));
    }
    match entries.get("expression").map(|given| given.unmarked().0) {
        Some(Value::Text(expression)) => anneal_yaql::check(expression),
        Some(Value::Call(_) | Value::Unknown) => Ok(()),
        Some(other) => Err(format!(
            "the expression must be a string, not {}; quote it",
            other.describe_type()
        )),
        None => Err(USAGE.to_owned()),
    }
}

/// Returns whether the arguments pass Heat's validation, which checks only the syntax.
pub(super) fn is_well_formed(arguments: &Value) -> bool {
    let Value::Map(entries) = arguments else {
        return false;
    };
    entries.iter().all(|(key, value)| match value.unmarked().0 {
        Value::Text(text) if key == "expression" => anneal_yaql::is_well_formed(text),
        _ => key == "data",
    }) && entries.contains_key("expression")
}

pub(super) fn evaluate(arguments: &Value, limits: &Limits) -> Result<Value, String> {
    let (Value::Map(entries), no_data) = (arguments, Value::Map(Default::default())) else {
        return Err(USAGE.to_owned());
    };
    let Some(Value::Text(expression)) = entries.get("expression") else {
        return Err(USAGE.to_owned());
    };
    anneal_yaql::evaluate(expression, entries.get("data").unwrap_or(&no_data), limits)
}
