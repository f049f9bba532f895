//! A member's on-disk storage: the Raft log, the state rows and checkpoints of the rows.
//!
//! This module does not depend on the network or on the meaning of commands and rows.

pub mod checkpoint;
mod cipher;
pub mod directory;
pub mod files;
mod generation;
pub mod log;
mod options;
pub(crate) mod pinned;
mod reseal;
pub mod state;
#[cfg(test)]
pub(crate) mod tests;
mod write_behind;

use std::{io, ops::Deref};

use tokio::sync::watch;

/// A RocksDB handle that notifies watchers once the database has closed its files.
///
/// Watching an `Arc`'s reference count would not work, because the count reaches zero before the
/// database has finished closing.
pub(crate) struct Database {
    // Declare `db` first so that it is dropped first. Dropping `open` signals that the database has
    // closed.
    db: rocksdb::DB,
    open: watch::Sender<()>,
}

impl Database {
    fn new(db: rocksdb::DB) -> Self {
        let open = watch::Sender::new(());
        Self { db, open }
    }

    /// Returns a receiver for detecting that the database has closed, at which point `changed`
    /// returns an error.
    fn closed(&self) -> watch::Receiver<()> {
        self.open.subscribe()
    }
}

impl Deref for Database {
    type Target = rocksdb::DB;

    fn deref(&self) -> &rocksdb::DB {
        &self.db
    }
}

/// Converts a RocksDB error to an `io::Error` of the matching kind.
pub(crate) fn io_error(error: rocksdb::Error) -> io::Error {
    let kind = match error.kind() {
        rocksdb::ErrorKind::Corruption => io::ErrorKind::InvalidData,
        _ if error.as_ref().contains("No space left") => io::ErrorKind::StorageFull,
        _ => io::ErrorKind::Other,
    };
    io::Error::new(kind, error.into_string())
}
