//! The key that comes from outside.

use crate::KeyError;

/// A master key has so many characters at least: 32 random bytes in hexadecimal or base64 are more.
pub const MASTER_MIN_BYTES: usize = 32;

/// Hexadecimal digits of a key id: enough to tell apart the keys of one operator.
const ID_DIGITS: usize = 12;

/// Separates these keys from whatever else is made of the same text.
const PURPOSE: &str = "anneal 2026-12 master key of encryption at rest";

/// A master key. What it is made of is forgotten; printed, it says nothing.
#[derive(Clone, PartialEq, Eq)]
pub struct Master(pub(crate) [u8; 32]);

impl Master {
    /// Of a text: the whole of it counts, but for white space around it.
    ///
    /// # Errors
    /// If it is too short to be a key.
    pub fn of(text: &str) -> Result<Self, KeyError> {
        match text.trim() {
            "" => Err(KeyError::Empty),
            text if text.len() < MASTER_MIN_BYTES => Err(KeyError::TooShort(text.len())),
            text => Ok(Self(blake3::derive_key(PURPOSE, text.as_bytes()))),
        }
    }

    /// The keys of a text of several lines: the first seals, all of them open. An administrator who changes the key leaves the old
    /// one below the new one until every member has seen it.
    ///
    /// # Errors
    /// If there is none, or one is too short.
    pub fn list(text: &str) -> Result<Vec<Self>, KeyError> {
        let lines = text.lines().map(str::trim).filter(|line| !line.is_empty());
        let keys: Vec<_> = lines.map(Self::of).collect::<Result<_, _>>()?;
        match keys.is_empty() {
            true => Err(KeyError::Empty),
            false => Ok(keys),
        }
    }

    /// A short identifier that is safe to show and is the same on every machine.
    pub fn id(&self) -> String {
        blake3::keyed_hash(&self.0, b"key id").to_hex()[..ID_DIGITS].to_owned()
    }
}

impl std::fmt::Debug for Master {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Master(…)")
    }
}
