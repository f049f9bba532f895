//! Encryption of row values at rest.
//!
//! Either all values in a database are encrypted or none are. An encrypted database records the ID
//! of the data key that was current at its creation. Rows written after a key rotation use the
//! newer key. Row keys and the applied position are never encrypted.

use std::{borrow::Cow, io, path::Path};

use anneal_seal::{Seals, is_sealed};
use rocksdb::{DB, WriteBatch};

use super::{io_error, state::APPLIED};

/// Name of the row that holds the ID of the encryption key. The row is in the default column
/// family, and is absent if the values are unencrypted.
const SEALED: &[u8] = b"sealed";

/// Encrypts and decrypts the values of one database. Clones share the keys.
#[derive(Clone, Default)]
pub(super) struct Cipher {
    /// `None` if the values are unencrypted.
    seals: Option<Seals>,
}

impl Cipher {
    /// Returns the cipher for a writable database. An empty database is marked as encrypted if
    /// `seals` has keys.
    pub(super) fn for_writable(db: &DB, seals: &Seals) -> io::Result<Self> {
        let is_new = seals.is_on()
            && initial_key_id(db)? == 0
            && db.get(APPLIED).map_err(io_error)?.is_none();
        if is_new {
            let mut batch = WriteBatch::default();
            batch.put(SEALED, seals.current().to_le_bytes());
            // The `SEALED` record marks the database as encrypted, and should reach the disk
            // together with the rows. Rows bypass RocksDB's write-ahead log, so this record does
            // too.
            db.write_without_wal(batch).map_err(io_error)?;
        }
        Self::for_existing(db, seals)
    }

    /// Returns the cipher for an existing database without modifying the database.
    pub(super) fn for_existing(db: &DB, seals: &Seals) -> io::Result<Self> {
        match (initial_key_id(db)?, seals.is_on()) {
            (0, _) => Ok(Self::default()),
            (_, true) => Ok(Self {
                seals: Some(seals.clone()),
            }),
            (_, false) => Err(missing_keys_error(db.path())),
        }
    }

    /// Encrypts a value for storage, if encryption is enabled.
    pub(super) fn seal<'v>(&self, family: &str, key: &[u8], value: &'v [u8]) -> Cow<'v, [u8]> {
        match &self.seals {
            None => Cow::Borrowed(value),
            Some(seals) => Cow::Owned(seals.seal(&associated_data(family, key), value)),
        }
    }

    /// Decrypts a stored value, if encryption is enabled.
    pub(super) fn open(&self, family: &str, key: &[u8], stored: Vec<u8>) -> io::Result<Vec<u8>> {
        match &self.seals {
            None => Ok(stored),
            // Reject plaintext, so that an attacker without the key cannot substitute a row.
            Some(_) if !is_sealed(&stored) => Err(io::Error::new(
                io::ErrorKind::InvalidData,
                format!(
                    "found an unencrypted row in column family {family} of an encrypted database"
                ),
            )),
            Some(seals) => Ok(seals.unseal(&associated_data(family, key), stored)?),
        }
    }
}

/// Returns the associated data that binds an encrypted value to its column family and key.
fn associated_data(family: &str, key: &[u8]) -> Vec<u8> {
    [family.as_bytes(), &[0], key].concat()
}

/// Returns the ID of the data key with which the database was initially encrypted, or 0 if the
/// values are unencrypted.
pub(super) fn initial_key_id(db: &DB) -> io::Result<u32> {
    let Some(id) = db.get(SEALED).map_err(io_error)? else {
        return Ok(0);
    };
    let id = id.as_slice().try_into().map_err(|_| {
        let text = format!("{} has an invalid data key ID", db.path().display());
        io::Error::new(io::ErrorKind::InvalidData, text)
    })?;
    Ok(u32::from_le_bytes(id))
}

/// Returns the error for an encrypted database whose key file is missing.
pub(super) fn missing_keys_error(path: &Path) -> io::Error {
    let text = format!(
        "{} is encrypted, but the KEYS file is missing from the data directory; restore the \
         file and pass its encryption key with --encryption-key-file",
        path.display()
    );
    io::Error::new(io::ErrorKind::InvalidData, text)
}
