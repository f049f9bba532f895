//! Keys for processes that write and never read.

use std::{fmt, sync::Arc};

use serde::{Deserialize, Serialize};

use crate::{
    KeyError,
    data_key::{DataKey, HEAD_BYTES, KEY_BYTES, random},
};

const SALT_BYTES: usize = 16;
const TAG_BYTES: usize = 16;

/// Seals what one process writes. It is made of the data key of that time, which can't be found out from it.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct WriteKey {
    data_key: u32,
    salt: [u8; SALT_BYTES],
    bytes: [u8; KEY_BYTES],
}

/// The same, ready for use.
pub struct Writer {
    salt: [u8; SALT_BYTES],
    key: DataKey,
}

impl WriteKey {
    pub(crate) fn of(data_key: &DataKey) -> Self {
        Self::salted(data_key, random())
    }

    fn salted(data_key: &DataKey, salt: [u8; SALT_BYTES]) -> Self {
        Self {
            data_key: data_key.id,
            salt,
            bytes: *blake3::keyed_hash(&data_key.bytes, &salt).as_bytes(),
        }
    }

    /// Ready for use.
    pub fn writer(&self) -> Writer {
        Writer {
            salt: self.salt,
            key: DataKey::new(self.data_key, self.bytes),
        }
    }

    pub(crate) fn unseal(
        place: &[u8],
        written: &[u8],
        data_key: impl FnOnce(&[u8]) -> Result<Arc<DataKey>, KeyError>,
    ) -> Result<Vec<u8>, KeyError> {
        let (salt, sealed) = written
            .split_first_chunk()
            .ok_or(KeyError::Unreadable("it is cut short"))?;
        let key = Self::salted(&*data_key(sealed)?, *salt).writer().key;
        let mut sealed = sealed.to_vec();
        let length = key.unseal(place, &mut sealed)?;
        sealed.truncate(length);
        Ok(sealed)
    }
}

impl Writer {
    /// So much longer than the plain bytes are the sealed ones.
    pub const OVERHEAD_BYTES: usize = SALT_BYTES + HEAD_BYTES + TAG_BYTES;

    /// Seals bytes for a place, to be opened with [`crate::Seals::unseal_written`].
    pub fn seal(&self, place: &[u8], plain: &[u8]) -> Vec<u8> {
        let mut sealed = self.salt.to_vec();
        self.key.seal_onto(place, plain, &mut sealed);
        sealed
    }
}

impl fmt::Debug for WriteKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "WriteKey({:08x})", self.data_key)
    }
}
