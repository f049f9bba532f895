//! Typed accessors for properties. Properties are normally validated against the schema first, but
//! invalid values still produce a clear error.

use std::time::Duration;

use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Value;
use sha2::{Digest, Sha256};

use crate::failure::Failure;
use crate::request::Values;
use crate::value::{as_boolean, as_mode, as_number, as_text};

/// Returns the value of a property, treating null as unset.
pub fn given<'a>(properties: &'a Values, name: &str) -> Option<&'a Value> {
    properties.get(name).filter(|value| !value.is_null())
}

/// Returns a required string property.
pub fn text(properties: &Values, name: &str) -> Result<String, Failure> {
    optional_text(properties, name)?
        .ok_or_else(|| Failure::refused(format!("required property `{name}` is missing")))
}

/// Returns an optional string property.
pub fn optional_text(properties: &Values, name: &str) -> Result<Option<String>, Failure> {
    read(properties, name, "a string", as_text)
}

/// Returns a boolean property, or `default` if unset.
pub fn boolean(properties: &Values, name: &str, default: bool) -> Result<bool, Failure> {
    Ok(read(properties, name, "a boolean", as_boolean)?.unwrap_or(default))
}

/// Returns a numeric property, or `default` if unset.
pub fn number(properties: &Values, name: &str, default: f64) -> Result<f64, Failure> {
    Ok(read(properties, name, "a number", as_number)?.unwrap_or(default))
}

/// Returns an optional duration property, given in possibly fractional seconds.
pub fn optional_seconds(properties: &Values, name: &str) -> Result<Option<Duration>, Failure> {
    let seconds = read(properties, name, "a number of seconds", as_number)?;
    seconds
        .map(|seconds| {
            Duration::try_from_secs_f64(seconds).map_err(|_| {
                Failure::refused(format!(
                    "property `{name}`: {seconds} seconds is not a valid duration"
                ))
            })
        })
        .transpose()
}

/// Returns an octal file mode property, or `default` if unset.
pub fn mode(properties: &Values, name: &str, default: u32) -> Result<u32, Failure> {
    Ok(read(properties, name, "an octal mode such as \"0644\"", as_mode)?.unwrap_or(default))
}

/// Returns the entries of a string map property, skipping null values.
pub fn text_map(properties: &Values, name: &str) -> Result<Vec<(String, String)>, Failure> {
    let invalid = || Failure::refused(format!("property `{name}`: a map of strings expected"));
    match given(properties, name) {
        None => Ok(Vec::new()),
        Some(Value::Object(entries)) => {
            let entry = |(key, value): (&String, &Value)| Some((key.clone(), as_text(value)?));
            entries
                .iter()
                .filter(|(_, value)| !value.is_null())
                .map(|pair| entry(pair).ok_or_else(invalid))
                .collect()
        }
        Some(_) => Err(invalid()),
    }
}

/// Returns a command property as an argument list. A string is wrapped in `sh -c`.
pub fn program(properties: &Values, name: &str) -> Result<Option<Vec<String>>, Failure> {
    let invalid = || {
        Failure::refused(format!(
            "property `{name}`: a string or a non-empty list of strings expected"
        ))
    };
    match given(properties, name) {
        None => Ok(None),
        Some(Value::Array(items)) => {
            let arguments: Option<Vec<String>> = items.iter().map(as_text).collect();
            Ok(Some(
                arguments
                    .filter(|arguments| !arguments.is_empty())
                    .ok_or_else(invalid)?,
            ))
        }
        Some(other) => {
            let script = as_text(other).ok_or_else(invalid)?;
            Ok(Some(vec!["sh".to_owned(), "-c".to_owned(), script]))
        }
    }
}

fn read<T>(
    properties: &Values,
    name: &str,
    expected: &str,
    convert: impl Fn(&Value) -> Option<T>,
) -> Result<Option<T>, Failure> {
    given(properties, name)
        .map(|value| {
            convert(value)
                .ok_or_else(|| Failure::refused(format!("property `{name}`: {expected} expected")))
        })
        .transpose()
}

/// Serializes a provider's private data as JSON.
pub fn to_private<T: Serialize>(value: &T) -> bytes::Bytes {
    serde_json::to_vec(value)
        .expect("private data always serializes to JSON")
        .into()
}

/// Deserializes private data. Returns `None` if the data is empty or was written in a format that
/// this version cannot read.
pub fn from_private<T: DeserializeOwned>(private: &[u8]) -> Option<T> {
    if private.is_empty() {
        None
    } else {
        serde_json::from_slice(private).ok()
    }
}

/// Returns the hex-encoded SHA-256 digest of `bytes`.
pub fn digest(bytes: &[u8]) -> String {
    let hash = Sha256::digest(bytes);
    let (halves, _) = hash.as_chunks();
    let half = |at: usize| u128::from_be_bytes(halves[at]);
    format!("{:032x}{:032x}", half(0), half(1))
}
