//! `yaql`: an expression over data.

use anneal_definition::Limits;
use anneal_definition::value::Value;

const FORM: &str = "takes a map of expression and data";

pub(super) fn check(arguments: &Value) -> Result<(), String> {
    let Value::Map(entries) = arguments else {
        return Err(FORM.to_owned());
    };
    if let Some(other) = entries
        .keys()
        .find(|key| !matches!(key.as_str(), "expression" | "data"))
    {
        return Err(format!("{FORM}, not of {other:?}"));
    }
    match entries.get("expression").map(|given| given.unmarked().0) {
        Some(Value::Text(expression)) => anneal_yaql::check(expression),
        Some(Value::Call(_) | Value::Unknown) => Ok(()),
        Some(other) => Err(format!(
            "the expression must be a string, not {}; quote it",
            other.in_words()
        )),
        None => Err(FORM.to_owned()),
    }
}

pub(super) fn evaluate(arguments: &Value, limits: &Limits) -> Result<Value, String> {
    let (Value::Map(entries), no_data) = (arguments, Value::Map(Default::default())) else {
        return Err(FORM.to_owned());
    };
    let Some(Value::Text(expression)) = entries.get("expression") else {
        return Err(FORM.to_owned());
    };
    anneal_yaql::evaluate(expression, entries.get("data").unwrap_or(&no_data), limits)
}
