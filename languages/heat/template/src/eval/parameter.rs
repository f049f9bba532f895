//! The types of template parameters, and the coercion of values to those types.

use anneal_definition::budget;
use anneal_definition::value::Value;
use anneal_document::scalar::{self, Scalar};
use serde_json::Value as Json;

use crate::eval::python::{parse_bool, parse_number, python_str};

/// The declared type of a parameter.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ParameterKind {
    String,
    Number,
    CommaDelimitedList,
    Json,
    Boolean,
}

impl ParameterKind {
    /// Converts the property of a parent resource to the value that Heat passes to a parameter of
    /// this type. Null becomes the type's empty value.
    pub(crate) fn convert_property(self, property: Json) -> Json {
        match (self, property) {
            (Self::String, Json::Null) => "".into(),
            (Self::Number, Json::Null) => 0.into(),
            (Self::Boolean, Json::Null) => false.into(),
            (Self::Json, Json::Null) => Json::Object(Default::default()),
            (Self::CommaDelimitedList, Json::Null) => Json::Array(Vec::new()),
            (Self::CommaDelimitedList, Json::Array(items)) => {
                let items = items.into_iter().enumerate();
                items.flat_map(flatten_list_item).collect()
            }
            (_, other) => other,
        }
    }
}

/// Converts an item of a list that is passed to a nested template. A map becomes a
/// `.member.INDEX.KEY=VALUE` string per entry, the format that `Fn::MemberListToMap` reads. Null
/// becomes an empty string.
fn flatten_list_item((index, item): (usize, Json)) -> Vec<Json> {
    match item {
        Json::Null => vec!["".into()],
        Json::Object(entries) => entries
            .iter()
            .map(|(key, value)| format!(".member.{index}.{key}={}", python_str(value)).into())
            .collect(),
        other => vec![other],
    }
}

/// Parameter type names as written in templates.
pub(crate) const KINDS: &[(&str, ParameterKind)] = &[
    ("string", ParameterKind::String),
    ("number", ParameterKind::Number),
    ("comma_delimited_list", ParameterKind::CommaDelimitedList),
    ("json", ParameterKind::Json),
    ("boolean", ParameterKind::Boolean),
];

/// Coerces `value` to the parameter type named `type_name`.
pub(crate) fn coerce_to_type(value: &Value, type_name: &str) -> Result<Value, String> {
    let kind = KINDS.iter().find(|(known, _)| *known == type_name);
    let (_, kind) = kind.ok_or_else(|| format!("unknown parameter type {type_name:?}"))?;
    coerce_parameter(&kind.convert_property(value.to_json()), *kind)
        .map_err(|expected| format!("the parameter value is not {expected}"))
}

/// Coerces `json` to the parameter type `kind`. On failure, returns a description of the expected
/// value.
pub(crate) fn coerce_parameter(json: &Json, kind: ParameterKind) -> Result<Value, &'static str> {
    if let (ParameterKind::CommaDelimitedList | ParameterKind::Json, Some(text)) =
        (kind, json.as_str())
    {
        budget::probe_values_in(text).map_err(|_| "small enough to be parsed")?;
    }
    match kind {
        ParameterKind::String => Ok(Value::Text(python_str(json))),
        ParameterKind::Number => match json {
            // Accept a boolean as a number, as Heat does, because Python's `bool` is an integer
            // type.
            Json::Number(_) | Json::Bool(_) => Ok(Value::from_json(json)),
            Json::String(text) => exact_number(text),
            _ => Err("a number"),
        },
        ParameterKind::Boolean => boolean(json).map(Value::Bool).ok_or("a boolean"),
        ParameterKind::CommaDelimitedList => match json {
            Json::Array(items) => Some(Value::List(
                items.iter().map(python_str).map(Value::Text).collect(),
            )),
            Json::String(text) if text.is_empty() => Some(Value::List(Vec::new())),
            Json::String(text) => Some(Value::List(
                text.split(',')
                    .map(|part| Value::Text(part.to_owned()))
                    .collect(),
            )),
            _ => None,
        }
        .ok_or("a list or a comma-separated string"),
        ParameterKind::Json => match json {
            // Heat accepts an empty string, which `get_param` returns for a path that does not
            // exist.
            Json::String(text) if text.is_empty() => Ok(Value::Text(String::new())),
            Json::String(text) => match serde_json::from_str::<Json>(text) {
                Ok(_) if has_oversized_integer(text) => Err(
                    "JSON whose integers fit in 64 bits; quote larger integers to preserve \
                     their digits",
                ),
                Err(_) => Err("valid JSON"),
                Ok(parsed) => Ok(Value::from_json(&parsed)),
            },
            _ => Ok(Value::from_json(json)),
        },
    }
}

/// Parses a number, rejecting integers that would lose precision as a float, such as long numeric
/// IDs.
fn exact_number(text: &str) -> Result<Value, &'static str> {
    let digits = text.trim().trim_start_matches(['-', '+']);
    let is_integer = !digits.is_empty() && digits.bytes().all(|byte| byte.is_ascii_digit());
    match (text.trim().parse::<u64>(), parse_number(text)) {
        (Ok(integer), _) => Ok(Value::Number(integer.into())),
        (_, Some(number)) if is_integer && number.is_f64() => {
            Err("a number that fits in 64 bits; use a string parameter to preserve all digits")
        }
        (_, Some(number)) => Ok(Value::Number(number)),
        (_, None) => Err("a number"),
    }
}

/// Returns `true` if `json` contains an integer that does not fit in 64 bits.
fn has_oversized_integer(json: &str) -> bool {
    // Once escaped quotes are removed, splitting on `"` alternates between unquoted and quoted
    // parts.
    let plain = json.replace("\\\\", "").replace("\\\"", "");
    let is_between = |c: char| !c.is_ascii_alphanumeric() && !matches!(c, '+' | '-' | '.');
    let unquoted = plain.split('"').step_by(2);
    let mut words = unquoted.flat_map(|part| part.split(is_between));
    words.any(|word| scalar::resolve(word) == Scalar::Int && scalar::parse_int(word).is_none())
}

fn boolean(json: &Json) -> Option<bool> {
    match json {
        Json::Bool(flag) => Some(*flag),
        Json::String(text) => parse_bool(text),
        Json::Number(number) => parse_bool(&number.to_string()),
        _ => None,
    }
}
