//! Masks the secrets of a stack in JSON values and MIME messages, as well as in plain text.

use anneal_mask::{MASK, SecretSet};
use anneal_provider_core::mime::decoded_parts;
use anneal_resource::secrets::texts_of;
use serde_json::Value;

/// The secrets that a redactor has loaded.
#[derive(Default)]
pub(super) struct KnownSecrets(SecretSet);

impl KnownSecrets {
    pub(super) fn len(&self) -> usize {
        self.0.len()
    }

    pub(super) fn add(&mut self, secret: &str) {
        self.0.add(secret);
    }

    /// Adds every string and number in `value`.
    pub(super) fn add_value(&mut self, value: &Value) {
        texts_of(value).iter().for_each(|secret| self.add(secret));
    }

    pub(super) fn occurs_in(&self, text: &str) -> bool {
        self.0.occurs_in(text) || self.occurs_encoded_in(text)
    }

    /// Returns whether `text` is a MIME message with a secret inside a base64-encoded part. This
    /// check is needed because earlier releases stored such messages without marking them as
    /// sensitive.
    fn occurs_encoded_in(&self, text: &str) -> bool {
        !self.0.is_empty() && decoded_parts(text).any(|part| self.0.occurs_in(&part))
    }

    /// Masks every secret in `text`. Returns `true` if any were found.
    pub(super) fn scrub(&self, text: &mut String) -> bool {
        if self.occurs_encoded_in(text) {
            MASK.clone_into(text);
            return true;
        }
        let has_secret = self.0.occurs_in(text);
        if has_secret {
            *text = self.0.mask(text);
        }
        has_secret
    }

    /// Masks every secret in the strings, numbers and keys of `value`. Returns `true` if any were
    /// found.
    pub(super) fn scrub_value(&self, value: &mut Value) -> bool {
        let scrub = |found: bool, item: &mut Value| self.scrub_value(item) || found;
        let is_secret = match value {
            Value::Null | Value::Bool(_) => return false,
            Value::String(text) => return self.scrub(text),
            Value::Array(items) => return items.iter_mut().fold(false, scrub),
            Value::Object(entries) if !entries.keys().any(|key| self.occurs_in(key)) => {
                return entries.values_mut().fold(false, scrub);
            }
            Value::Object(_) => true,
            Value::Number(number) => self.occurs_in(&number.to_string()),
        };
        if is_secret {
            *value = MASK.into();
        }
        is_secret
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn secrets_are_found_in_numbers_and_keys() {
        let mut set = KnownSecrets::default();
        set.add_value(&json!(["swordfish", 123_456]));
        let mut value = json!({ "a": [123_456, 7], "b": { "swordfish": 1 }, "c": "a swordfish" });
        assert!(set.scrub_value(&mut value));
        assert_eq!(value, json!({ "a": [MASK, 7], "b": MASK, "c": "a ******" }));
    }
}
