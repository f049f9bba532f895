//! Masks known secrets in JSON values and MIME messages, as well as in plain text.

use anneal_mask::{MASK, SecretSet};
use serde_json::{Map, Value};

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

/// Masks the parts of the strings, numbers and keys of `value` that match a secret. Returns `true`
/// if any were found.
pub fn json(secrets: &SecretSet, value: &mut Value) -> bool {
    let scrub = |found: bool, item: &mut Value| json(secrets, item) || found;
    match value {
        Value::Null | Value::Bool(_) => false,
        Value::String(content) => text(secrets, content),
        Value::Array(items) => items.iter_mut().fold(false, scrub),
        Value::Object(entries) => {
            let found = entries.values_mut().fold(false, scrub);
            keys(secrets, entries) || found
        }
        Value::Number(number) => {
            let mut digits = number.to_string();
            let found = text(secrets, &mut digits);
            if found {
                *value = digits.into();
            }
            found
        }
    }
}

fn keys(secrets: &SecretSet, entries: &mut Map<String, Value>) -> bool {
    if !entries.keys().any(|key| finds(secrets, key)) {
        return false;
    }
    for (position, (mut key, value)) in std::mem::take(entries).into_iter().enumerate() {
        text(secrets, &mut key);
        // Two keys may differ only in their secrets.
        if entries.contains_key(&key) {
            key = format!("{key} ({position})");
        }
        entries.insert(key, value);
    }
    true
}
