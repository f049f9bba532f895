//! Masks known secrets in JSON values and MIME messages, as well as in plain text.

use anneal_mask::{MASK, SecretSet};
use serde_json::Value;

use crate::mime::decoded_parts;

/// Returns whether [`text`] would mask a part of `content`.
pub fn finds(secrets: &SecretSet, content: &str) -> bool {
    secrets.occurs_in(content) || finds_encoded(secrets, content)
}

/// Returns whether `content` is a MIME message with a secret inside a base64-encoded part. Earlier
/// releases stored such messages without marking them as sensitive.
fn finds_encoded(secrets: &SecretSet, content: &str) -> bool {
    !secrets.is_empty() && decoded_parts(content).any(|part| secrets.occurs_in(&part))
}

/// Masks every secret in `content`. Returns `true` if any were found.
pub fn text(secrets: &SecretSet, content: &mut String) -> bool {
    if finds_encoded(secrets, content) {
        MASK.clone_into(content);
        return true;
    }
    let has_secret = secrets.occurs_in(content);
    if has_secret {
        *content = secrets.mask(content);
    }
    has_secret
}

/// Masks every secret in the strings, numbers and keys of `value`. Returns `true` if any were
/// found.
pub fn json(secrets: &SecretSet, value: &mut Value) -> bool {
    let scrub = |found: bool, item: &mut Value| json(secrets, item) || found;
    let is_secret = match value {
        Value::Null | Value::Bool(_) => return false,
        Value::String(content) => return text(secrets, content),
        Value::Array(items) => return items.iter_mut().fold(false, scrub),
        Value::Object(entries) if !entries.keys().any(|key| finds(secrets, key)) => {
            return entries.values_mut().fold(false, scrub);
        }
        Value::Object(_) => true,
        Value::Number(number) => secrets.occurs_in(&number.to_string()),
    };
    if is_secret {
        *value = MASK.into();
    }
    is_secret
}
