//! Tracks whether a stack's files are in use, for all members on this host.
//!
//! Each plan, action and read holds a shared lock on `usage.lock`, and files are trimmed only under
//! the exclusive lock. The file's modification time says until when a further use is expected.

use std::fs::{self, File, TryLockError};
use std::io;
use std::time::{Duration, SystemTime};

use anneal_file_lock::FileLock;

use super::storage::{Storage, USAGE_LOCK, create_private, pause};
use super::tree;

/// Keeps a stack's files from being trimmed.
pub struct DirectoryInUse {
    lock: File,
    /// For how long after this use the next one is expected.
    lingers: Duration,
}

impl Storage {
    /// Creates the directory, and waits until nobody trims or removes it. Take this lock before all
    /// others.
    pub(super) fn begin_use(&self, lingers: Duration) -> io::Result<DirectoryInUse> {
        loop {
            let lock = self.open_lock(USAGE_LOCK)?;
            match lock.try_lock_shared() {
                Ok(()) => {
                    let usage = DirectoryInUse { lock, lingers };
                    if self.is_lock_file(&usage.lock, USAGE_LOCK)? {
                        usage.lock.set_modified(SystemTime::now() + lingers)?;
                        return Ok(usage);
                    }
                }
                Err(TryLockError::WouldBlock) => pause()?,
                Err(TryLockError::Error(error)) => return Err(error),
            }
        }
    }

    /// Keeps plans, actions and reads from starting. Returns `None` if one is running.
    pub(super) fn try_exclude_users(&self) -> io::Result<Option<FileLock>> {
        self.try_lock(USAGE_LOCK)
    }

    /// Records that the directory has gained files, so that it is trimmed again.
    pub(super) fn mark_used(&self) -> io::Result<()> {
        let now = SystemTime::now();
        if self.expected_until()?.is_some_and(|time| time > now) {
            return Ok(());
        }
        create_private(&self.path(USAGE_LOCK))?.set_modified(now)
    }

    /// Returns until when a further use is expected, or `None` if no use was recorded.
    pub(super) fn expected_until(&self) -> io::Result<Option<SystemTime>> {
        let metadata = tree::if_exists(fs::metadata(self.path(USAGE_LOCK)))?;
        metadata.map(|metadata| metadata.modified()).transpose()
    }
}

impl Drop for DirectoryInUse {
    fn drop(&mut self) {
        // After an error, the files are merely trimmed sooner.
        let _ = self.lock.set_modified(SystemTime::now() + self.lingers);
        // A child process may have a copy of the descriptor, which would keep the lock.
        let _ = self.lock.unlock();
    }
}
