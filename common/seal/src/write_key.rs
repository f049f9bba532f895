//! Derived encryption keys for other processes. A process can encrypt data with such a key, but
//! cannot recover the data key from which the key was derived.

use std::{fmt, sync::Arc};

use serde::{Deserialize, Serialize};

use crate::{
    KeyError,
    data_key::{DataKey, HEADER_BYTES, KEY_BYTES, random},
};

const SALT_BYTES: usize = 16;
const TAG_BYTES: usize = 16;

/// An encryption key that lets another process encrypt its own output. A `WriteKey` is derived from
/// the current data key, but does not reveal the data key.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct WriteKey {
    data_key: u32,
    salt: [u8; SALT_BYTES],
    bytes: [u8; KEY_BYTES],
}

/// Encrypts data with a [`WriteKey`].
pub struct Writer {
    salt: [u8; SALT_BYTES],
    key: DataKey,
}

impl WriteKey {
    pub(crate) fn derive(data_key: &DataKey) -> Self {
        Self::derive_with_salt(data_key, random())
    }

    fn derive_with_salt(data_key: &DataKey, salt: [u8; SALT_BYTES]) -> Self {
        Self {
            data_key: data_key.id,
            salt,
            bytes: *blake3::keyed_hash(&data_key.bytes, &salt).as_bytes(),
        }
    }

    /// Creates a [`Writer`] that encrypts with this key.
    pub fn writer(&self) -> Writer {
        Writer {
            salt: self.salt,
            key: DataKey::new(self.data_key, self.bytes),
        }
    }

    pub(crate) fn unseal(
        context: &[u8],
        written: &[u8],
        data_key: impl FnOnce(&[u8]) -> Result<Arc<DataKey>, KeyError>,
    ) -> Result<Vec<u8>, KeyError> {
        let (salt, sealed) = written
            .split_first_chunk()
            .ok_or(KeyError::Unreadable("the ciphertext is truncated"))?;
        let key = Self::derive_with_salt(&*data_key(sealed)?, *salt)
            .writer()
            .key;
        let mut sealed = sealed.to_vec();
        let length = key.unseal(context, &mut sealed)?;
        sealed.truncate(length);
        Ok(sealed)
    }
}

impl Writer {
    /// Number of bytes that encryption adds to the plaintext.
    pub const OVERHEAD_BYTES: usize = SALT_BYTES + HEADER_BYTES + TAG_BYTES;

    /// Encrypts `plaintext` for the given context. Decrypt the result with
    /// [`crate::Seals::unseal_written`].
    pub fn seal(&self, context: &[u8], plaintext: &[u8]) -> Vec<u8> {
        let mut sealed = self.salt.to_vec();
        self.key.seal_onto(context, plaintext, &mut sealed);
        sealed
    }
}

impl fmt::Debug for WriteKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "WriteKey({:08x})", self.data_key)
    }
}
