//! Symmetric signatures of the Standard Webhooks specification.

use std::ops::RangeInclusive;

use base64::{Engine, engine::general_purpose::STANDARD};
use ring::hmac;

/// The signing key lengths, in bytes, that the Standard Webhooks specification allows.
const KEY_BYTES: RangeInclusive<usize> = 24..=64;

pub(crate) struct SigningKey(hmac::Key);

impl SigningKey {
    pub(crate) fn parse(key: &str) -> Option<Self> {
        let bytes = STANDARD.decode(key.strip_prefix("whsec_")?).ok()?;
        let is_valid = KEY_BYTES.contains(&bytes.len());
        is_valid.then(|| Self(hmac::Key::new(hmac::HMAC_SHA256, &bytes)))
    }

    /// Returns the value of the `webhook-signature` header.
    pub(crate) fn sign(&self, id: &str, unix_seconds: u64, body: &str) -> String {
        let tag = hmac::sign(&self.0, format!("{id}.{unix_seconds}.{body}").as_bytes());
        format!("v1,{}", STANDARD.encode(tag))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The expected value is the output of the Python package `standardwebhooks`.
    #[test]
    fn signature_matches_reference_library() {
        let key = SigningKey::parse("whsec_AAECAwQFBgcICQoLDA0ODxAREhMUFRYXGBkaGxwdHh8=").unwrap();
        let signature = key.sign("msg_1", 1_700_000_000, r#"{"stack":"café"}"#);
        assert_eq!(signature, "v1,NfSaOj2I05+8TDqnKaOMx9mAdqp6nymQkwGQiQnVBTg=");
    }
}
