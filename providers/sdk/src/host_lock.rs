//! A host-wide file lock that is released when the holding process exits.

use std::fs::{self, DirBuilder, File, OpenOptions};
use std::io;
use std::os::unix::fs::{DirBuilderExt, MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::thread;
use std::time::{Duration, Instant};

use rustix::fs::{FlockOperation, flock};
use rustix::io::Errno;

/// Interval between attempts to take a held lock.
const RETRY_INTERVAL: Duration = Duration::from_millis(5);

/// An exclusive host-wide lock, released on drop.
#[derive(Debug)]
pub struct HostLock {
    path: PathBuf,
    _file: File,
}

impl HostLock {
    /// Takes the lock at `path`, creating the parent directory if needed. Returns `None` if the
    /// lock is already held.
    pub fn try_take(path: &Path) -> io::Result<Option<Self>> {
        if let Some(dir) = path.parent() {
            DirBuilder::new().recursive(true).mode(0o700).create(dir)?;
        }
        loop {
            let file = OpenOptions::new()
                .read(true)
                .write(true)
                .create(true)
                .truncate(false)
                .mode(0o600)
                .open(path)?;
            match flock(&file, FlockOperation::NonBlockingLockExclusive) {
                Ok(()) => {}
                Err(Errno::WOULDBLOCK) => return Ok(None),
                Err(error) => return Err(error.into()),
            }
            // Releasing the lock deletes the lock file. If that happened between the `open` and
            // `flock` calls above, this process has locked a deleted file and must try again.
            if is_file_at(&file, path)? {
                return Ok(Some(Self {
                    path: path.to_owned(),
                    _file: file,
                }));
            }
        }
    }

    /// Takes the lock at `path`, retrying for up to `timeout`. Retries are needed because
    /// [`is_held`](Self::is_held) also takes the lock briefly.
    pub fn take_within(path: &Path, timeout: Duration) -> io::Result<Option<Self>> {
        let until = Instant::now() + timeout;
        loop {
            let taken = Self::try_take(path)?;
            if taken.is_some() || Instant::now() >= until {
                return Ok(taken);
            }
            thread::sleep(RETRY_INTERVAL);
        }
    }

    /// Returns `true` if any process holds the lock at `path`.
    pub fn is_held(path: &Path) -> io::Result<bool> {
        match OpenOptions::new().read(true).open(path) {
            Ok(file) => match flock(&file, FlockOperation::NonBlockingLockShared) {
                Ok(()) => Ok(false),
                Err(Errno::WOULDBLOCK) => Ok(true),
                Err(error) => Err(error.into()),
            },
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(false),
            Err(error) => Err(error),
        }
    }
}

impl Drop for HostLock {
    fn drop(&mut self) {
        // Ignore a failure to remove the lock file. Closing the file releases the lock anyway.
        let _ = fs::remove_file(&self.path);
    }
}

fn is_file_at(file: &File, path: &Path) -> io::Result<bool> {
    let ours = file.metadata()?;
    match fs::metadata(path) {
        Ok(on_disk) => Ok((on_disk.dev(), on_disk.ino()) == (ours.dev(), ours.ino())),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(false),
        Err(error) => Err(error),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lock_is_exclusive_until_dropped() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("locks/one");
        let held = HostLock::try_take(&path).unwrap().unwrap();
        assert!(HostLock::try_take(&path).unwrap().is_none());
        assert!(HostLock::is_held(&path).unwrap());
        drop(held);
        assert!(!HostLock::is_held(&path).unwrap());
        assert!(HostLock::try_take(&path).unwrap().is_some());
    }
}
