//! Stores secret strings, and finds and masks them in text and JSON.

use std::{
    collections::{BTreeSet, HashMap},
    ops::Range,
};

use anneal_provider_core::mime::decoded_parts;
use anneal_resource::secrets::texts_of;
use serde_json::Value;

use crate::service::mask::MASK;

/// Shortest secret that is searched for, in bytes. Shorter strings occur in any text by chance.
const MIN_BYTES: usize = 4;
/// Minimum length, in bytes, at which a line of a multi-line secret is also searched for
/// individually. Keys are often printed line by line, but short lines are usually boilerplate.
const MIN_LINE_BYTES: usize = 16;

/// Secrets indexed by their first bytes, so that a search reads the text only once.
#[derive(Default)]
pub(super) struct SecretSet {
    by_prefix: HashMap<[u8; MIN_BYTES], BTreeSet<String>>,
    len: usize,
}

impl SecretSet {
    pub(super) fn len(&self) -> usize {
        self.len
    }

    /// Adds a secret and its JSON-escaped form. For a multi-line secret, also adds each line of at
    /// least `MIN_LINE_BYTES` separately.
    pub(super) fn add(&mut self, secret: &str) {
        let secret = secret.trim();
        self.insert(secret);
        let quoted = Value::from(secret).to_string();
        self.insert(&quoted[1..quoted.len() - 1]);
        for line in secret.lines().map(str::trim) {
            if line.len() >= MIN_LINE_BYTES {
                self.insert(line);
            }
        }
    }

    /// Adds every string and number in `value`.
    pub(super) fn add_value(&mut self, value: &Value) {
        texts_of(value).iter().for_each(|secret| self.add(secret));
    }

    fn insert(&mut self, secret: &str) {
        if let Some(prefix) = secret.as_bytes().first_chunk() {
            let bucket = self.by_prefix.entry(*prefix).or_default();
            self.len += usize::from(bucket.insert(secret.to_owned()));
        }
    }

    /// Returns the longest match at each position of `text`. Matches may overlap.
    fn matches<'a>(&'a self, text: &'a str) -> impl Iterator<Item = Range<usize>> + 'a {
        let searched = if self.len == 0 { 0 } else { text.len() };
        (0..searched).filter_map(move |start| {
            let rest = &text.as_bytes()[start..];
            let bucket = self.by_prefix.get(rest.first_chunk::<MIN_BYTES>()?)?;
            let found = bucket.iter().filter(|it| rest.starts_with(it.as_bytes()));
            Some(start..start + found.map(String::len).max()?)
        })
    }

    pub(super) fn occurs_in(&self, text: &str) -> bool {
        self.matches(text).next().is_some() || self.occurs_encoded_in(text)
    }

    /// Returns whether `text` is a MIME message with a secret inside a base64-encoded part. This
    /// check is needed because earlier releases stored such messages without marking them as
    /// sensitive.
    fn occurs_encoded_in(&self, text: &str) -> bool {
        self.len > 0 && decoded_parts(text).any(|part| self.matches(&part).next().is_some())
    }

    /// Masks every secret in `text`. Returns `true` if any were found.
    pub(super) fn scrub(&self, text: &mut String) -> bool {
        if self.occurs_encoded_in(text) {
            MASK.clone_into(text);
            return true;
        }
        let mut scrubbed = String::new();
        let mut end = 0;
        for found in self.matches(text) {
            if found.start >= end {
                scrubbed.push_str(&text[end..found.start]);
                scrubbed.push_str(MASK);
            }
            end = end.max(found.end);
        }
        if end > 0 {
            scrubbed.push_str(&text[end..]);
            *text = scrubbed;
        }
        end > 0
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

    fn scrubbed(secrets: &[&str], text: &str) -> String {
        let mut set = SecretSet::default();
        secrets.iter().for_each(|secret| set.add(secret));
        let mut text = text.to_owned();
        set.scrub(&mut text);
        text
    }

    #[test]
    fn overlapping_and_nested_secrets_leave_no_remainder() {
        assert_eq!(scrubbed(&["abcdef", "defghi"], "<abcdefghi>"), "<******>");
        assert_eq!(scrubbed(&["abcd", "abcdefgh"], "abcdefgh!"), "******!");
        assert_eq!(scrubbed(&["pässword"], "ö pässword ö"), "ö ****** ö");
    }

    #[test]
    fn escaped_secrets_and_single_lines_are_found() {
        let key = "-----\n0123456789abcdefgh\n-----";
        assert_eq!(scrubbed(&[key], "bad: 0123456789abcdefgh"), "bad: ******");
        assert_eq!(
            scrubbed(&["a\"b\\c"], r#"got "a\"b\\c""#),
            r#"got "******""#
        );
        assert_eq!(scrubbed(&["12"], "exit code 12"), "exit code 12");
    }

    #[test]
    fn secrets_are_found_in_numbers_and_keys() {
        let mut set = SecretSet::default();
        set.add_value(&json!(["swordfish", 123_456]));
        let mut value = json!({ "a": [123_456, 7], "b": { "swordfish": 1 }, "c": "a swordfish" });
        assert!(set.scrub_value(&mut value));
        assert_eq!(value, json!({ "a": [MASK, 7], "b": MASK, "c": "a ******" }));
    }
}
