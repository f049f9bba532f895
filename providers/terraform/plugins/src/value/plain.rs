//! Converts between values and the untyped JSON that users and templates see.

use anneal_provider_core::Step;
use serde_json::{Number, Value as Json};

use super::{Data, Malformed, Value, ValueExt as _, null, number, number_text, stored_order};

pub(super) fn json(value: &Value) -> Json {
    match value.data() {
        Data::Null | Data::Unknown(_) => Json::Null,
        Data::Bool(flag) => Json::Bool(*flag),
        Data::Number(number) => {
            let text = number_text(number);
            json_number(&text).map_or(Json::String(text), Json::Number)
        }
        Data::String(text) => text.as_str().into(),
        Data::List(_) | Data::Set(_) | Data::Tuple(_) => {
            stored_order(value).iter().map(json).collect()
        }
        Data::Map(values) | Data::Object(values) => {
            let plain = values
                .iter()
                .map(|(name, value)| (name.to_string(), json(value)));
            Json::Object(plain.collect())
        }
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
        Json::Null => null().clone(),
        Json::Bool(flag) => Value::bool(*flag),
        Json::Number(number) => Value::decimal(&number.to_string())
            .ok_or_else(|| Malformed::new(format!("the number {number} is out of range")))?,
        Json::String(text) => Value::string(text),
        Json::Array(items) => Value::tuple(
            items
                .iter()
                .enumerate()
                .map(|(position, item)| {
                    value(item).map_err(|error| error.within(Step::Index(position)))
                })
                .collect::<Result<Vec<_>, _>>()?,
        ),
        Json::Object(values) => Value::object(
            values
                .iter()
                .map(|(name, json)| {
                    let value = value(json).map_err(|error| error.under(name))?;
                    Ok((name.as_str(), value))
                })
                .collect::<Result<Vec<_>, _>>()?,
        ),
    })
}
