//! The value type used during folding and evaluation: JSON, extended with unevaluated calls,
//! unknown values and sensitivity marks.

use std::fmt;

use indexmap::IndexMap;
use serde_json::{Number, Value as Json};

/// The entries of a map, in source order.
pub type Entries = IndexMap<String, Value>;

/// A value, or an expression that is not fully evaluated.
#[derive(Clone, Debug, Default, PartialEq)]
pub enum Value {
    #[default]
    Null,
    Bool(bool),
    Number(Number),
    Text(String),
    List(Vec<Value>),
    Map(Entries),
    /// A value that must be masked in all output.
    Sensitive(Box<Value>),
    /// A function call that depends on other resources.
    Call(Box<Call>),
    /// A value that is not known during a preview.
    Unknown,
}

/// A function and its arguments.
#[derive(Clone, Debug, PartialEq)]
pub struct Call {
    pub function: Callee,
    pub arguments: Value,
}

/// Identifies the function that a [`Call`] invokes. The function is implemented by the language
/// front end, such as HOT or HCL, that compiled the call.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct Callee {
    /// The function's name, as written in stored resource and output definitions.
    pub name: &'static str,
    /// Map keys are normally sorted when a call is encoded. The arguments listed here keep their
    /// original key order, because that order affects the function's result.
    pub ordered_arguments: &'static [&'static str],
}

impl fmt::Debug for Callee {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name)
    }
}

impl Value {
    pub fn call(function: impl Into<Callee>, arguments: Value) -> Self {
        Self::Call(Box::new(Call {
            function: function.into(),
            arguments,
        }))
    }

    pub fn marked(self, sensitive: bool) -> Self {
        match self {
            Self::Sensitive(_) => self,
            value if sensitive => Self::Sensitive(Box::new(value)),
            value => value,
        }
    }

    /// Returns the value without its outer sensitivity mark, and whether the value was marked.
    pub fn unmarked(&self) -> (&Self, bool) {
        match self {
            Self::Sensitive(inner) => (inner.unmarked().0, true),
            value => (value, false),
        }
    }

    /// Removes all sensitivity marks recursively. Returns whether any mark was found.
    pub fn strip(&mut self) -> bool {
        let mut found = false;
        while let Self::Sensitive(inner) = self {
            found = true;
            *self = std::mem::replace(inner, Self::Null);
        }
        match self {
            Self::List(items) => items.iter_mut().for_each(|item| found |= item.strip()),
            Self::Map(entries) => entries
                .values_mut()
                .for_each(|value| found |= value.strip()),
            _ => {}
        }
        found
    }

    /// Returns whether any part of the value is sensitive.
    pub fn is_marked(&self) -> bool {
        match self {
            Self::Sensitive(_) => true,
            Self::List(items) => items.iter().any(Self::is_marked),
            Self::Map(entries) => entries.values().any(Self::is_marked),
            _ => false,
        }
    }

    /// Returns whether any part of the value is an unevaluated call or unknown.
    pub fn is_pending(&self) -> bool {
        match self {
            Self::Call(_) | Self::Unknown => true,
            Self::Sensitive(inner) => inner.is_pending(),
            Self::List(items) => items.iter().any(Self::is_pending),
            Self::Map(entries) => entries.values().any(Self::is_pending),
            _ => false,
        }
    }

    /// Returns whether the value contains `Unknown`, including in call arguments.
    pub fn has_unknown(&self) -> bool {
        match self {
            Self::Unknown => true,
            Self::Call(call) => call.arguments.has_unknown(),
            Self::Sensitive(inner) => inner.has_unknown(),
            Self::List(items) => items.iter().any(Self::has_unknown),
            Self::Map(entries) => entries.values().any(Self::has_unknown),
            _ => false,
        }
    }

    /// Estimates the memory usage of the value, in bytes.
    pub fn weight(&self) -> usize {
        let within = match self {
            Self::Text(text) => text.len(),
            Self::List(items) => items.iter().map(Self::weight).sum(),
            Self::Map(entries) => entries
                .iter()
                .map(|(key, value)| size_of::<String>() + key.len() + value.weight())
                .sum(),
            Self::Sensitive(inner) => inner.weight(),
            Self::Call(call) => call.arguments.weight(),
            Self::Null | Self::Bool(_) | Self::Number(_) | Self::Unknown => 0,
        };
        size_of::<Self>() + within
    }

    pub fn from_json(json: &Json) -> Self {
        match json {
            Json::Null => Self::Null,
            Json::Bool(value) => Self::Bool(*value),
            Json::Number(number) => Self::Number(number.clone()),
            Json::String(text) => Self::Text(text.clone()),
            Json::Array(items) => Self::List(items.iter().map(Self::from_json).collect()),
            Json::Object(map) => Self::Map(
                map.iter()
                    .map(|(k, v)| (k.clone(), Self::from_json(v)))
                    .collect(),
            ),
        }
    }

    /// Converts the value to JSON. Sensitivity marks are dropped, and pending values become null.
    pub fn to_json(&self) -> Json {
        match self {
            Self::Null | Self::Call(_) | Self::Unknown => Json::Null,
            Self::Bool(value) => Json::Bool(*value),
            Self::Number(number) => Json::Number(number.clone()),
            Self::Text(text) => Json::String(text.clone()),
            Self::List(items) => Json::Array(items.iter().map(Self::to_json).collect()),
            Self::Map(entries) => Json::Object(
                entries
                    .iter()
                    .map(|(k, v)| (k.clone(), v.to_json()))
                    .collect(),
            ),
            Self::Sensitive(inner) => inner.to_json(),
        }
    }

    /// Like [`Self::to_json`], but moves the strings instead of copying them.
    pub fn into_json(self) -> Json {
        match self {
            Self::Text(text) => Json::String(text),
            Self::List(items) => items.into_iter().map(Self::into_json).collect(),
            Self::Map(entries) => (entries.into_iter())
                .map(|(key, value)| (key, value.into_json()))
                .collect(),
            Self::Sensitive(inner) => inner.into_json(),
            scalar => scalar.to_json(),
        }
    }

    /// Like [`Self::from_json`], but moves the strings instead of copying them.
    pub fn from_owned_json(json: Json) -> Self {
        match json {
            Json::String(text) => Self::Text(text),
            Json::Array(items) => {
                Self::List(items.into_iter().map(Self::from_owned_json).collect())
            }
            Json::Object(map) => Self::Map(
                map.into_iter()
                    .map(|(key, value)| (key, Self::from_owned_json(value)))
                    .collect(),
            ),
            scalar => Self::from_json(&scalar),
        }
    }

    /// Returns whether the value is null, a boolean, a number or a string, without a mark.
    pub fn is_plain_scalar(&self) -> bool {
        matches!(
            self,
            Self::Null | Self::Bool(_) | Self::Number(_) | Self::Text(_)
        )
    }

    /// Returns the name of the value's type with its article, for messages.
    pub fn describe_type(&self) -> &'static str {
        match self.unmarked().0 {
            Self::Null => "nothing",
            Self::Bool(_) => "a boolean",
            Self::Number(_) => "a number",
            Self::Text(_) => "a string",
            Self::List(_) => "a list",
            Self::Map(_) => "a map",
            Self::Sensitive(_) | Self::Call(_) | Self::Unknown => "a value that is not known yet",
        }
    }
}

/// Estimates the memory usage of a JSON value in bytes, like [`Value::weight`].
pub fn json_weight(json: &Json) -> usize {
    let within = match json {
        Json::String(text) => text.len(),
        Json::Array(items) => items.iter().map(json_weight).sum(),
        Json::Object(entries) => entries
            .iter()
            .map(|(key, value)| size_of::<String>() + key.len() + json_weight(value))
            .sum(),
        Json::Null | Json::Bool(_) | Json::Number(_) => 0,
    };
    size_of::<Json>() + within
}

/// Formats a float in a form that both Python and YAML 1.1 parse as a float.
pub fn float_text(value: f64) -> String {
    if value == 0.0 {
        return if value.is_sign_negative() {
            "-0.0".to_owned()
        } else {
            "0.0".to_owned()
        };
    }
    let scientific = format!("{value:e}");
    let (digits, exponent) = scientific.split_once('e').unwrap_or((&scientific, "0"));
    let power: i32 = exponent.parse().unwrap_or_default();
    if (-4..16).contains(&power) {
        return format!("{value:?}");
    }
    // YAML 1.1 parses a number with an exponent but no decimal point as a string.
    let point = if digits.contains('.') { "" } else { ".0" };
    let sign = if power < 0 { '-' } else { '+' };
    format!("{digits}{point}e{sign}{:02}", power.abs())
}

/// Formats a number like Python's `str`.
pub fn number_text(number: &Number) -> String {
    match number.as_f64() {
        Some(value) if number.is_f64() => float_text(value).replace(".0e", "e"),
        _ => number.to_string(),
    }
}

/// Formats a value like Python's `json.dumps` with sorted keys. Heat's functions use this format to
/// embed values in strings.
pub fn json_text(value: &Value) -> String {
    let mut out = String::new();
    write_json_text(value, &mut out);
    out
}

fn write_json_text(value: &Value, out: &mut String) {
    match value {
        Value::Null | Value::Call(_) | Value::Unknown => out.push_str("null"),
        Value::Bool(value) => out.push_str(if *value { "true" } else { "false" }),
        Value::Number(number) => out.push_str(&number_text(number)),
        Value::Text(text) => write_ascii_string(text, out),
        Value::Sensitive(inner) => write_json_text(inner, out),
        Value::List(items) => {
            out.push('[');
            for (count, item) in items.iter().enumerate() {
                if count > 0 {
                    out.push_str(", ");
                }
                write_json_text(item, out);
            }
            out.push(']');
        }
        Value::Map(entries) => {
            let mut sorted: Vec<_> = entries.iter().collect();
            sorted.sort_by_key(|(key, _)| *key);
            out.push('{');
            for (count, (key, value)) in sorted.into_iter().enumerate() {
                if count > 0 {
                    out.push_str(", ");
                }
                write_ascii_string(key, out);
                out.push_str(": ");
                write_json_text(value, out);
            }
            out.push('}');
        }
    }
}

fn write_ascii_string(text: &str, out: &mut String) {
    out.push('"');
    for c in text.chars() {
        match c {
            '"' => out.push_str("\\\""),
            '\\' => out.push_str("\\\\"),
            '\n' => out.push_str("\\n"),
            '\r' => out.push_str("\\r"),
            '\t' => out.push_str("\\t"),
            '\u{8}' => out.push_str("\\b"),
            '\u{c}' => out.push_str("\\f"),
            ' '..='~' => out.push(c),
            other => {
                let mut units = [0; 2];
                for unit in other.encode_utf16(&mut units) {
                    out.push_str(&format!("\\u{unit:04x}"));
                }
            }
        }
    }
    out.push('"');
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_and_json_are_formatted_like_python() {
        assert_eq!(float_text(1.5), "1.5");
        assert_eq!(float_text(1e20), "1.0e+20");
        assert_eq!(number_text(&Number::from_f64(1e20).unwrap()), "1e+20");
        assert_eq!(number_text(&Number::from_f64(100.0).unwrap()), "100.0");
        assert_eq!(number_text(&Number::from_f64(0.00001).unwrap()), "1e-05");
        let value = Value::from_json(&serde_json::json!({"b": [1, "é😀\n"], "a": null}));
        assert_eq!(
            json_text(&value),
            r#"{"a": null, "b": [1, "\u00e9\ud83d\ude00\n"]}"#
        );
    }
}
