//! The secrets of a stack that a redactor masks.

use anneal_mask::SecretSet;
use anneal_provider_core::scrub;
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
        scrub::finds(&self.0, text)
    }

    pub(super) fn scrub(&self, text: &mut String) -> bool {
        scrub::text(&self.0, text)
    }

    pub(super) fn scrub_value(&self, value: &mut Value) -> bool {
        scrub::json(&self.0, value)
    }
}

#[cfg(test)]
mod tests {
    use anneal_mask::MASK;
    use serde_json::json;

    use super::*;

    #[test]
    fn secrets_are_found_in_numbers_and_keys() {
        let mut set = KnownSecrets::default();
        set.add_value(&json!(["swordfish", 123_456]));
        let mut value = json!({ "a": [123_456, 7], "b": { "swordfish": 1 }, "c": "a swordfish" });
        assert!(set.scrub_value(&mut value));
        assert_eq!(
            value,
            json!({ "a": [MASK, 7], "b": { MASK: 1 }, "c": "a ******" })
        );
    }
}
