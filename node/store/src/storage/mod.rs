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

use std::{
    io,
    ops::Deref,
    path::{Path, PathBuf},
    sync::{Mutex, PoisonError},
};

use tokio::sync::watch;

/// The directory of each database that this process has opened, with [`Database::closed`].
static OPENED: Mutex<Vec<(PathBuf, watch::Receiver<()>)>> = Mutex::new(Vec::new());

/// Waits until this process has closed every database under `directory`. A stopped member's
/// databases stay open while a blocking task, such as a backup on a slow disk, still uses them.
pub async fn wait_until_closed(directory: &Path) {
    let opened = OPENED
        .lock()
        .unwrap_or_else(PoisonError::into_inner)
        .clone();
    for (path, mut closed) in opened {
        while path.starts_with(directory) && closed.changed().await.is_ok() {}
    }
}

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
        let mut opened = OPENED.lock().unwrap_or_else(PoisonError::into_inner);
        opened.retain(|(_, closed)| closed.has_changed().is_ok());
        opened.push((db.path().to_owned(), open.subscribe()));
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
