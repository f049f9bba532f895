//! Reads and writes the key file, which stores the data keys encrypted with the master key.

use std::{fs, io, path::Path};

use anneal_atomic_file::{Durability, Options};
use prost::Message;

use crate::KeyError;

/// Contents of a key file: the data keys, each encrypted with the master key. The newest key is
/// last.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct KeyFile {
    /// Format version. Incremented when earlier releases can no longer read the file.
    #[prost(uint32, tag = "1")]
    pub(crate) format: u32,
    #[prost(message, repeated, tag = "2")]
    pub(crate) keys: Vec<WrappedKey>,
}

/// A data key encrypted with the master key.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct WrappedKey {
    #[prost(fixed32, tag = "1")]
    pub(crate) id: u32,
    #[prost(bytes = "vec", tag = "2")]
    pub(crate) nonce: Vec<u8>,
    #[prost(bytes = "vec", tag = "3")]
    pub(crate) sealed: Vec<u8>,
}

const FORMAT: u32 = 1;

impl KeyFile {
    pub(crate) fn new(keys: Vec<WrappedKey>) -> Self {
        Self {
            format: FORMAT,
            keys,
        }
    }

    /// Reads the key file at `path`. Returns `None` if the file does not exist.
    pub(crate) fn read(path: &Path) -> Result<Option<Self>, KeyError> {
        let bytes = match fs::read(path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            read => read.map_err(|source| io_error(path, source))?,
        };
        let file = Self::parse(&bytes);
        let damaged = || KeyError::Damaged(path.display().to_string());
        file.map(Some).ok_or_else(damaged)
    }

    /// Decodes a key file. Returns `None` if it is corrupt or has an unsupported format version.
    pub(crate) fn parse(bytes: &[u8]) -> Option<Self> {
        let file = Self::decode(bytes).ok()?;
        (file.format == FORMAT && !file.keys.is_empty()).then_some(file)
    }

    /// Atomically replaces the file and syncs it to disk.
    pub(crate) fn write(&self, path: &Path) -> Result<(), KeyError> {
        Options::new(Durability::Full)
            .temporary(path.with_extension("unfinished"))
            .write(path, &self.encode_to_vec())
            .map_err(|source| io_error(path, source))
    }
}

fn io_error(path: &Path, source: io::Error) -> KeyError {
    KeyError::Io {
        path: path.display().to_string(),
        source,
    }
}
