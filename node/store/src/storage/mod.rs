//! A member's on-disk storage: the Raft log, the state rows and checkpoints of the rows.
//!
//! This module does not depend on the network or on the meaning of commands and rows.

pub mod checkpoint;
mod cipher;
pub mod directory;
pub mod files;
mod generation;
pub mod log;
pub(crate) mod pinned;
mod reseal;
pub mod state;
mod tables;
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

/// Number of RocksDB info log files to retain.
const INFO_LOG_FILES: usize = 2;

/// Turns off almost all of RocksDB's diagnostic logging (the info log), apart from the options
/// printed at startup.
///
/// The info log is on the same disk as the data. If that disk is full, some RocksDB builds
/// (Debian's 7.8) abort on the second failed log write, before Anneal can report the cause.
/// Important failures are returned as errors anyway.
fn minimize_info_log(options: &mut rocksdb::Options) {
    options.set_log_level(rocksdb::LogLevel::Fatal);
    options.set_keep_log_file_num(INFO_LOG_FILES);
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
