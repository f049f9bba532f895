//! Writes the files that record apply calls, atomically and durably.
//!
//! Each call has a file. While the call runs, the file holds the supervisor's name (a *claim*). The
//! response later replaces the claim.
//!
//! Waiting for the disk reduces the engine's throughput, so this module minimizes flushes. All
//! claims of a supervisor are identical, so the content is written once and hard-linked for each
//! call. Concurrent calls also share a single flush of the directory.

use std::fs::{self, File};
use std::io;
use std::path::PathBuf;
use std::sync::atomic::{AtomicU64, Ordering};

use anneal_atomic_file::{Durability, Options};
use tokio::sync::{Mutex, OnceCell};

/// Writes files that only the owner can read. A file is never modified, only replaced or removed.
pub(super) struct CallFiles {
    dir: PathBuf,
    /// The bytes that mark a call file as claimed by this supervisor. The same for every call.
    claim: Vec<u8>,
    /// The on-disk copy of `claim`, which identifies this supervisor. The file is written once and
    /// then hard-linked into `dir` for each new call.
    claim_path: PathBuf,
    claim_written: OnceCell<()>,
    directory_flush: GroupCommit,
}

impl CallFiles {
    pub(super) fn new(dir: PathBuf, claim_path: PathBuf, claim: Vec<u8>) -> Self {
        Self {
            dir,
            claim,
            claim_path,
            claim_written: OnceCell::new(),
            directory_flush: GroupCommit::default(),
        }
    }

    /// Durably records that this supervisor is running a call. Creates the file `name`, whose
    /// content identifies the supervisor. Fails if the file exists.
    pub(super) async fn claim(&self, name: &str) -> io::Result<()> {
        let path = self.dir.join(name);
        let write_claim = || self.write(self.claim_path.clone(), self.claim.clone(), false);
        let written = self.claim_written.get_or_try_init(write_claim).await;
        let linked = written.and_then(|()| fs::hard_link(&self.claim_path, &path));
        // If linking fails, write the claim as a regular file. The file system may not support hard
        // links, or may limit the number of links to a file.
        if linked.is_err() {
            self.write(path, self.claim.clone(), true).await?;
        }
        self.flush_directory().await
    }

    /// Creates or replaces the file `name`.
    pub(super) async fn replace(&self, name: &str, bytes: Vec<u8>) -> io::Result<()> {
        self.write(self.dir.join(name), bytes, false).await?;
        self.flush_directory().await
    }

    /// Atomically writes `bytes` to `path` and syncs the file's data. Does not sync the directory.
    /// An existing file is replaced, unless `is_new` is set, in which case the write fails.
    async fn write(&self, path: PathBuf, bytes: Vec<u8>, is_new: bool) -> io::Result<()> {
        blocking(move || {
            let file = Options::new(Durability::Content).stage(&path, &bytes)?;
            if is_new {
                file.commit_new()
            } else {
                file.commit()
            }
        })
        .await
    }

    async fn flush_directory(&self) -> io::Result<()> {
        let dir = self.dir.clone();
        let flush = blocking(move || File::open(dir)?.sync_data());
        self.directory_flush.run(flush).await
    }
}

async fn blocking(work: impl FnOnce() -> io::Result<()> + Send + 'static) -> io::Result<()> {
    let result = tokio::task::spawn_blocking(work).await;
    result.map_err(io::Error::other)?
}

/// Batches directory syncs, so that a single `fsync` can make the writes of several concurrent
/// callers durable.
#[derive(Default)]
struct GroupCommit {
    /// Number of flushes started so far.
    started: AtomicU64,
    /// Sequence number of the last successful flush, counted from 1. Locked during a flush.
    completed: Mutex<u64>,
}

impl GroupCommit {
    /// Waits until the caller's preceding write is durable.
    ///
    /// Any successful flush that starts after this call is sufficient, so `flush` is skipped if
    /// another writer performs one. A flush that was already running does not count, because it may
    /// have missed the write.
    async fn run(&self, flush: impl Future<Output = io::Result<()>>) -> io::Result<()> {
        let started_before = self.started.load(Ordering::SeqCst);
        let mut completed = self.completed.lock().await;
        if *completed <= started_before {
            let sequence = self.started.fetch_add(1, Ordering::SeqCst) + 1;
            flush.await?;
            *completed = sequence;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::cell::RefCell;
    use std::os::unix::fs::MetadataExt as _;

    use super::*;

    #[tokio::test]
    async fn writers_share_only_a_later_and_successful_flush() {
        let (group, flushed) = (GroupCommit::default(), &RefCell::new(Vec::new()));
        let write = |writer: u8| {
            group.run(async move {
                flushed.borrow_mut().push(writer);
                tokio::task::yield_now().await;
                match writer {
                    2 => Err(io::Error::other("disk failure")),
                    _ => Ok(()),
                }
            })
        };
        let results = tokio::join!(write(1), write(2), write(3), write(4), write(5));
        assert!(matches!(results, (Ok(()), Err(_), Ok(()), Ok(()), Ok(()))));
        assert_eq!(*flushed.borrow(), [1, 2, 3]);
    }

    #[tokio::test]
    async fn claims_are_exclusive_and_independent_with_or_without_links() {
        for (claim_path, links) in [("claim", 2), ("missing/claim", 1)] {
            let dir = tempfile::tempdir().unwrap();
            let path = |name: &str| dir.path().join(name);
            let files = CallFiles::new(path(""), path(claim_path), b"mine".to_vec());
            files.claim("a").await.unwrap();
            files.claim("b").await.unwrap();
            files.replace("a", b"response".to_vec()).await.unwrap();
            let again = files.claim("a").await.unwrap_err();
            assert_eq!(again.kind(), io::ErrorKind::AlreadyExists);
            assert_eq!(fs::read(path("a")).unwrap(), b"response");
            assert_eq!(fs::read(path("b")).unwrap(), b"mine");
            assert_eq!(fs::metadata(path("b")).unwrap().nlink(), links);
        }
    }
}
