//! The master key, which the operator supplies.

use crate::KeyError;

/// Minimum length of a master key. 32 random bytes encoded as hexadecimal or base64 exceed this
/// length.
pub const MASTER_MIN_BYTES: usize = 32;

/// Number of hexadecimal digits in a key id, enough to distinguish an operator's keys.
const ID_DIGITS: usize = 12;

/// Key derivation context, which separates the master key from other keys derived from the same
/// secret.
const DERIVATION_CONTEXT: &str = "anneal 2026-12 master key of encryption at rest";

/// A master key. The secret from which the key was derived is not retained, and `Debug` output is
/// redacted.
#[derive(Clone, PartialEq, Eq)]
pub struct Master(pub(crate) [u8; 32]);

impl Master {
    /// Derives a master key from `secret`, ignoring surrounding whitespace.
    ///
    /// # Errors
    ///
    /// Returns an error if the secret is empty or too short.
    pub fn from_secret(secret: &str) -> Result<Self, KeyError> {
        match secret.trim() {
            "" => Err(KeyError::Empty),
            secret if secret.len() < MASTER_MIN_BYTES => Err(KeyError::TooShort(secret.len())),
            secret => Ok(Self(blake3::derive_key(
                DERIVATION_CONTEXT,
                secret.as_bytes(),
            ))),
        }
    }

    /// Parses a list of master keys, one per line. The first key is used for encryption, and any
    /// key may be used for decryption.
    ///
    /// To rotate keys, the operator lists the old key below the new key until every member has
    /// loaded the new key.
    ///
    /// Release 0.2.0 took a `#` comment for a key, and a byte order mark for part of a key. Such
    /// lines therefore still decrypt, but come last.
    ///
    /// # Errors
    ///
    /// Returns an error if the list is empty or a key is too short.
    pub fn parse_list(text: &str) -> Result<Vec<Self>, KeyError> {
        let content = text.trim_start_matches('\u{feff}');
        // A text of a single word is a password, even if the word starts with `#`.
        let is_one_word = content.split_whitespace().count() == 1;
        let is_key = |line: &&str| !line.is_empty() && (is_one_word || !line.starts_with('#'));
        let lines = content.lines().map(str::trim).filter(is_key);
        let mut keys: Vec<_> = lines.map(Self::from_secret).collect::<Result<_, _>>()?;
        if keys.is_empty() {
            return Err(KeyError::Empty);
        }
        for legacy in text.lines().flat_map(Self::from_secret) {
            if !keys.contains(&legacy) {
                keys.push(legacy);
            }
        }
        Ok(keys)
    }

    /// Returns a short identifier that is safe to display and is the same on every machine.
    pub fn id(&self) -> String {
        blake3::keyed_hash(&self.0, b"key id").to_hex()[..ID_DIGITS].to_owned()
    }
}

impl std::fmt::Debug for Master {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Master(…)")
    }
}
