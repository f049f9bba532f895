//! An advisory lock on a file that is free as soon as it is dropped.
//!
//! Closing a file releases its lock only if no copy of the descriptor remains. A child process has
//! a copy of every descriptor between `fork` and `exec`, so whenever another thread starts a
//! program, a closed file can stay locked. [`FileLock`] therefore unlocks explicitly. Use it for
//! every lock that someone tries to take without waiting.

use std::{
    fs::{File, TryLockError},
    io,
};

/// A locked file or directory.
#[derive(Debug)]
pub struct FileLock(File);

impl FileLock {
    /// Waits for an exclusive lock.
    pub fn exclusive(file: File) -> io::Result<Self> {
        file.lock().map(|()| Self(file))
    }

    /// Waits for a shared lock.
    pub fn shared(file: File) -> io::Result<Self> {
        file.lock_shared().map(|()| Self(file))
    }

    /// Takes an exclusive lock, or returns `None` if the file is already locked.
    pub fn try_exclusive(file: File) -> io::Result<Option<Self>> {
        match file.try_lock() {
            Ok(()) => Ok(Some(Self(file))),
            Err(TryLockError::WouldBlock) => Ok(None),
            Err(TryLockError::Error(error)) => Err(error),
        }
    }

    pub fn file(&self) -> &File {
        &self.0
    }
}

impl Drop for FileLock {
    fn drop(&mut self) {
        // After an error, closing the last descriptor still releases the lock.
        let _ = self.0.unlock();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn dropping_unlocks_although_a_copy_of_the_descriptor_remains() {
        let directory = tempfile::tempdir().unwrap();
        let open = || File::open(directory.path()).unwrap();
        for take in [FileLock::exclusive, FileLock::shared] {
            let lock = take(open()).unwrap();
            let _copy = lock.file().try_clone().unwrap();
            assert!(FileLock::try_exclusive(open()).unwrap().is_none());
            drop(lock);
            assert!(FileLock::try_exclusive(open()).unwrap().is_some());
        }
    }

    #[test]
    fn dropping_a_shared_lock_keeps_the_other_shared_locks() {
        let directory = tempfile::tempdir().unwrap();
        let open = || File::open(directory.path()).unwrap();
        let _kept = FileLock::shared(open()).unwrap();
        drop(FileLock::shared(open()).unwrap());
        assert!(FileLock::try_exclusive(open()).unwrap().is_none());
    }
}
