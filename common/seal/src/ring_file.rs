//! The file of wrapped data keys.

use std::{
    fs::{self, File, OpenOptions},
    io::{self, Write as _},
    os::unix::fs::OpenOptionsExt as _,
    path::Path,
};

use prost::Message;

use crate::KeyError;

/// Data keys, newest last.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct RingFile {
    /// Grows when the file is no longer what earlier releases read.
    #[prost(uint32, tag = "1")]
    pub(crate) format: u32,
    #[prost(message, repeated, tag = "2")]
    pub(crate) keys: Vec<Wrapped>,
}

/// A data key, sealed with the master key.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Wrapped {
    #[prost(fixed32, tag = "1")]
    pub(crate) id: u32,
    #[prost(bytes = "vec", tag = "2")]
    pub(crate) nonce: Vec<u8>,
    #[prost(bytes = "vec", tag = "3")]
    pub(crate) sealed: Vec<u8>,
}

const FORMAT: u32 = 1;

impl RingFile {
    pub(crate) fn new(keys: Vec<Wrapped>) -> Self {
        Self {
            format: FORMAT,
            keys,
        }
    }

    /// `None`: there is no such file.
    pub(crate) fn read(path: &Path) -> Result<Option<Self>, KeyError> {
        let bytes = match fs::read(path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            read => read.map_err(|source| failed(path, source))?,
        };
        let file = Self::of(&bytes);
        let damaged = || KeyError::Damaged(path.display().to_string());
        file.map(Some).ok_or_else(damaged)
    }

    /// What such a file holds; `None`: it is none that this release reads.
    pub(crate) fn of(bytes: &[u8]) -> Option<Self> {
        let file = Self::decode(bytes).ok()?;
        (file.format == FORMAT && !file.keys.is_empty()).then_some(file)
    }

    /// Replaces the file; once this returns it is on disk.
    pub(crate) fn write(&self, path: &Path) -> Result<(), KeyError> {
        self.put(path).map_err(|source| failed(path, source))
    }

    fn put(&self, path: &Path) -> io::Result<()> {
        let unfinished = path.with_extension("unfinished");
        let mut options = OpenOptions::new();
        options.write(true).create(true).truncate(true).mode(0o600);
        let mut file = options.open(&unfinished)?;
        file.write_all(&self.encode_to_vec())?;
        file.sync_all()?;
        fs::rename(&unfinished, path)?;
        match path.parent() {
            Some(parent) => File::open(parent)?.sync_all(),
            None => Ok(()),
        }
    }
}

fn failed(path: &Path, source: io::Error) -> KeyError {
    KeyError::Io {
        path: path.display().to_string(),
        source,
    }
}
