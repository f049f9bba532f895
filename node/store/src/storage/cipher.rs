//! Values of rows as they are stored: sealed, or plain.
//!
//! All values of a database are one or the other. It says so itself, with the data key under which all of them were sealed when
//! it was made; after a change of the key, newer rows have a newer one. Keys of rows, and the position, stay readable.

use std::{borrow::Cow, io, path::Path};

use anneal_seal::{Seals, is_sealed};
use rocksdb::{DB, WriteBatch};

use super::{io_error, state::APPLIED};

/// Key, in the default column family, of the id of the data key; absent: the values are plain.
const SEALED: &[u8] = b"sealed";

/// How the values of one database are stored; clones share the keys.
#[derive(Clone, Default)]
pub(super) struct Cipher {
    /// `None`: they are plain.
    seals: Option<Seals>,
}

impl Cipher {
    /// Of a database that may be written to: an empty one becomes what the seals make of it.
    pub(super) fn of(db: &DB, seals: &Seals) -> io::Result<Self> {
        let is_new =
            seals.is_on() && sealed_with(db)? == 0 && db.get(APPLIED).map_err(io_error)?.is_none();
        if is_new {
            let mut batch = WriteBatch::default();
            batch.put(SEALED, seals.current().to_le_bytes());
            // As rows are, so that it is on disk when they are.
            db.write_without_wal(batch).map_err(io_error)?;
        }
        Self::found(db, seals)
    }

    /// Of a database as it is.
    pub(super) fn found(db: &DB, seals: &Seals) -> io::Result<Self> {
        match (sealed_with(db)?, seals.is_on()) {
            (0, _) => Ok(Self::default()),
            (_, true) => Ok(Self {
                seals: Some(seals.clone()),
            }),
            (_, false) => Err(no_key(db.path())),
        }
    }

    /// A value as it is to be written.
    pub(super) fn seal<'v>(&self, family: &str, key: &[u8], value: &'v [u8]) -> Cow<'v, [u8]> {
        match &self.seals {
            None => Cow::Borrowed(value),
            Some(seals) => Cow::Owned(seals.seal(&place(family, key), value)),
        }
    }

    /// A value that was read.
    pub(super) fn open(&self, family: &str, key: &[u8], stored: Vec<u8>) -> io::Result<Vec<u8>> {
        match &self.seals {
            None => Ok(stored),
            // Nobody who has no key may put a row in its place.
            Some(_) if !is_sealed(&stored) => Err(io::Error::new(
                io::ErrorKind::InvalidData,
                format!("a row of {family} is not encrypted, though all others are"),
            )),
            Some(seals) => Ok(seals.unseal(&place(family, key), stored)?),
        }
    }
}

/// What a sealed value belongs to.
fn place(family: &str, key: &[u8]) -> Vec<u8> {
    [family.as_bytes(), &[0], key].concat()
}

/// The data key with which all values of a database were sealed when it was made; 0: they are plain.
pub(super) fn sealed_with(db: &DB) -> io::Result<u32> {
    let Some(id) = db.get(SEALED).map_err(io_error)? else {
        return Ok(0);
    };
    let id = id.as_slice().try_into().map_err(|_| {
        let text = format!("{} does not say how it is encrypted", db.path().display());
        io::Error::new(io::ErrorKind::InvalidData, text)
    })?;
    Ok(u32::from_le_bytes(id))
}

/// What is there was sealed, and nothing is left of its keys.
pub(super) fn no_key(path: &Path) -> io::Error {
    let text = format!(
        "{} is encrypted, and the file KEYS of the data directory is gone: put it back, and give its key with \
         --encryption-key-file",
        path.display()
    );
    io::Error::new(io::ErrorKind::InvalidData, text)
}
