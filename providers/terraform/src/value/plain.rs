//! Converts between values and the untyped JSON that users and templates see.

use anneal_provider::Step;
use serde_json::{Number, Value as Json};

use super::{Malformed, Value, number, to_nfc};

pub(super) fn json(value: &Value) -> Json {
    match value {
        Value::Null | Value::Unknown => Json::Null,
        Value::Bool(flag) => Json::Bool(*flag),
        Value::Number(text) => json_number(text).map_or_else(|| text.as_str().into(), Json::Number),
        Value::String(text) => text.as_str().into(),
        Value::List(items) => items.iter().map(json).collect(),
        Value::Map(values) => {
            let plain = |(name, value): (&String, &Value)| (name.clone(), json(value));
            Json::Object(values.iter().map(plain).collect())
        }
        Value::Dynamic(typed) => json(&typed.1),
    }
}

/// Converts a canonical number to a JSON number. Returns `None` if precision would be lost.
fn json_number(text: &str) -> Option<Number> {
    if let Ok(whole) = text.parse::<i64>() {
        return Some(whole.into());
    }
    if let Ok(whole) = text.parse::<u64>() {
        return Some(whole.into());
    }
    let float: f64 = text.parse().ok()?;
    (number::from_float(float)? == text)
        .then(|| Number::from_f64(float))
        .flatten()
}

pub(super) fn value(json: &Json) -> Result<Value, Malformed> {
    Ok(match json {
        Json::Null => Value::Null,
        Json::Bool(flag) => Value::Bool(*flag),
        Json::Number(number) => Value::number(&number.to_string())
            .ok_or_else(|| Malformed::new(format!("the number {number} is out of range")))?,
        Json::String(text) => Value::text(text),
        Json::Array(items) => Value::List(
            items
                .iter()
                .enumerate()
                .map(|(position, item)| {
                    value(item).map_err(|error| error.within(Step::Index(position)))
                })
                .collect::<Result<_, _>>()?,
        ),
        Json::Object(values) => Value::Map(
            values
                .iter()
                .map(|(name, json)| {
                    let value = value(json).map_err(|error| error.under(name))?;
                    Ok((to_nfc(name), value))
                })
                .collect::<Result<_, _>>()?,
        ),
    })
}
