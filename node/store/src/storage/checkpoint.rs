//! Checkpoints: durable point-in-time copies of the rows, created and removed atomically.
//!
//! A checkpoint is built or received under a temporary name and renamed once all of its files are
//! synced. Before removal, it is renamed to a temporary name again. Metadata is read from the
//! checkpoint's own database. This module does not depend on the meaning of rows.

use std::{
    fs, io,
    path::{Path, PathBuf},
    sync::{
        Arc, Mutex,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
};

use anneal_failpoint::{self as failpoint, Failpoint};
use anneal_seal::Seals;

use super::{
    files, reseal,
    state::{AppliedPosition, StateStore, read_metadata, verify_rows},
};

/// Name prefix of checkpoint directories that are being built or removed.
const UNFINISHED_PREFIX: &str = "unfinished-";
/// The first major version of RocksDB whose checkpoints are always consistent. Before 8.1, a
/// checkpoint taken during writes could lack rows of an idle column family.
const FIRST_RELIABLE_ROCKSDB: u32 = 9;

/// Manages the checkpoints of a member. Clones share the same state.
#[derive(Clone)]
pub struct Checkpoints {
    shared: Arc<CheckpointsInner>,
}

struct CheckpointsInner {
    root: PathBuf,
    seals: Seals,
    current: Mutex<Option<Arc<Checkpoint>>>,
    staged: AtomicU64,
}

/// A finished checkpoint. A superseded checkpoint deletes its files when the last reference is
/// dropped, so a transfer in progress is not affected.
#[derive(Debug)]
pub struct Checkpoint {
    path: PathBuf,
    position: AppliedPosition,
    /// ID of the key that the source database was first encrypted with, or 0 if the rows are
    /// unencrypted.
    key: u32,
    seals: Seals,
    superseded: AtomicBool,
}

/// Temporary directory in which a checkpoint is assembled. The directory is removed on drop unless
/// the checkpoint was finished.
#[derive(Debug)]
pub struct Staging {
    path: PathBuf,
    finished: bool,
}

/// Snapshot data exchanged with Raft: either a local checkpoint or a newly received checkpoint.
#[derive(Debug)]
pub enum CheckpointData {
    /// A finished checkpoint that was created or installed on this member.
    Local(Arc<Checkpoint>),
    /// A received checkpoint that is durable but still has its temporary name.
    Received(Staging),
}

impl Checkpoint {
    /// Returns the checkpoint's directory.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Returns the applied position that the checkpoint contains.
    pub fn position(&self) -> &AppliedPosition {
        &self.position
    }

    /// Returns whether the checkpoint's rows are encrypted.
    pub fn is_sealed(&self) -> bool {
        self.key != 0
    }

    /// Returns the data keys needed to decrypt the rows. Empty if the rows are unencrypted.
    pub fn keys(&self) -> Vec<(u32, Vec<u8>)> {
        if self.is_sealed() {
            self.seals.give()
        } else {
            Vec::new()
        }
    }
}

impl Drop for Checkpoint {
    fn drop(&mut self) {
        if self.superseded.load(Ordering::Acquire) {
            warn_if_not_removed(&self.path, discard(&self.path));
        }
    }
}

impl Staging {
    /// Returns the directory in which to write the checkpoint's files.
    pub fn path(&self) -> &Path {
        &self.path
    }
}

impl Drop for Staging {
    fn drop(&mut self) {
        if !self.finished {
            warn_if_not_removed(&self.path, files::remove_directory(&self.path));
        }
    }
}

impl Checkpoints {
    /// Opens the checkpoints under `root`. Keeps the newest checkpoint and removes older and
    /// unfinished checkpoints.
    pub fn open(root: &Path) -> io::Result<Self> {
        Self::open_sealed(root, &Seals::default())
    }

    /// Like [`Self::open`], but for a member whose rows may be encrypted with `seals`.
    pub fn open_sealed(root: &Path, seals: &Seals) -> io::Result<Self> {
        fs::create_dir_all(root)?;
        let mut newest: Option<Checkpoint> = None;
        for entry in fs::read_dir(root)? {
            let path = entry?.path();
            let name = path
                .file_name()
                .map(|name| name.to_string_lossy().into_owned());
            if name.is_none_or(|name| name.starts_with(UNFINISHED_PREFIX)) {
                files::remove_directory(&path)?;
                continue;
            }
            let (position, key) = read_metadata(&path).map_err(|error| {
                let text = format!("cannot read the checkpoint in {}: {error}", path.display());
                io::Error::new(error.kind(), text)
            })?;
            let found = Checkpoint {
                path,
                position,
                key,
                seals: seals.clone(),
                superseded: AtomicBool::new(false),
            };
            let older = match newest.take() {
                Some(other) if other.position.last > found.position.last => {
                    newest = Some(other);
                    Some(found)
                }
                other => {
                    newest = Some(found);
                    other
                }
            };
            if let Some(older) = older {
                older.superseded.store(true, Ordering::Release);
            }
        }
        let current = Mutex::new(newest.map(Arc::new));
        let shared = CheckpointsInner {
            root: root.to_path_buf(),
            seals: seals.clone(),
            current,
            staged: AtomicU64::new(0),
        };
        Ok(Self {
            shared: Arc::new(shared),
        })
    }

    /// Returns the keys that encrypt this member's rows.
    pub fn seals(&self) -> &Seals {
        &self.shared.seals
    }

    /// Removes the current checkpoint if an affected version of RocksDB wrote it, unless it is newer
    /// than `state`. Raft then builds another checkpoint from `state` if it needs one.
    pub(crate) fn discard_if_unreliable(&self, state: &StateStore) -> io::Result<()> {
        let applied = state.position()?.last;
        let lock = self.shared.current.lock();
        let mut current = lock.expect("checkpoint lock is not poisoned");
        if let Some(checkpoint) = current.as_ref()
            && checkpoint.position.last <= applied
            && rocksdb_major(checkpoint.path())? < Some(FIRST_RELIABLE_ROCKSDB)
        {
            discard(checkpoint.path())?;
            anneal_telemetry::info!(
                path = %checkpoint.path().display(),
                "removed a checkpoint of an earlier release, because it may be incomplete"
            );
            *current = None;
        }
        Ok(())
    }

    /// Replaces the current checkpoint if it is not encrypted with the current key, so that no data
    /// remains under an older key. `state` must already use the current key.
    pub fn reencrypt(&self, state: &StateStore) -> io::Result<()> {
        let Some(current) = self.current() else {
            return Ok(());
        };
        if current.key == self.seals().current() {
            return Ok(());
        }
        let staging = self.stage()?;
        if state.position()?.last >= current.position.last {
            state.checkpoint_to(staging.path())?;
        } else {
            // `state` is behind the current checkpoint, which came from a peer and is not installed
            // yet. Rebuilding the checkpoint from `state` would lose data, so copy its own rows and
            // encrypt them with the current key.
            reseal::copy(current.path(), self.seals(), staging.path(), self.seals())?;
        }
        self.finish(staging).map(drop)
    }

    /// Re-encrypts a received checkpoint with this member's keys, using the sender's `keys` to
    /// decrypt the rows.
    pub(crate) fn reencrypt_received(
        &self,
        staging: Staging,
        keys: &[(u32, Vec<u8>)],
    ) -> io::Result<Staging> {
        let (_, key) = read_metadata(staging.path())?;
        if key == 0 && !self.seals().is_on() {
            return Ok(staging);
        }
        if key != 0 && keys.is_empty() {
            let reason = "the leader sent an encrypted checkpoint without the keys to decrypt it";
            return Err(io::Error::new(io::ErrorKind::InvalidData, reason));
        }
        let own = self.stage()?;
        let given = Seals::given(keys)?;
        reseal::copy(staging.path(), &given, own.path(), self.seals())?;
        Ok(own)
    }

    /// Returns the newest checkpoint, if any.
    pub fn current(&self) -> Option<Arc<Checkpoint>> {
        self.shared
            .current
            .lock()
            .expect("checkpoint lock is not poisoned")
            .clone()
    }

    /// Creates a checkpoint of `state`. Writes to the state may continue concurrently.
    pub fn create(&self, state: &StateStore) -> io::Result<Arc<Checkpoint>> {
        let staging = self.stage()?;
        state.checkpoint_to(staging.path())?;
        self.finish(staging)
    }

    /// Copies the current rows of `state` to a temporary directory, which is removed when the
    /// returned value is dropped. Fails if any row is damaged.
    pub fn export(&self, state: &StateStore) -> io::Result<Staging> {
        let staging = self.stage()?;
        state.checkpoint_to(staging.path())?;
        verify_rows(staging.path())?;
        Ok(staging)
    }

    /// Makes a finished checkpoint the current one by copying it into this store. Does nothing if
    /// it is already current.
    pub fn adopt(&self, checkpoint: Arc<Checkpoint>) -> io::Result<Arc<Checkpoint>> {
        if self
            .current()
            .is_some_and(|current| Arc::ptr_eq(&current, &checkpoint))
        {
            return Ok(checkpoint);
        }
        let staging = self.stage()?;
        files::copy_database(checkpoint.path(), staging.path())?;
        files::flush_files(staging.path())?;
        self.finish(staging)
    }

    /// Reserves a path for assembling a checkpoint. The directory itself is not created.
    pub fn stage(&self) -> io::Result<Staging> {
        let number = self.shared.staged.fetch_add(1, Ordering::Relaxed);
        let path = self
            .shared
            .root
            .join(format!("{UNFINISHED_PREFIX}{number}"));
        files::remove_directory(&path)?;
        Ok(Staging {
            path,
            finished: false,
        })
    }

    /// Reads the applied position of a fully written staged checkpoint.
    pub fn inspect(&self, staging: &Staging) -> io::Result<AppliedPosition> {
        read_metadata(staging.path()).map(|(position, _)| position)
    }

    /// Reads the applied position of a staged checkpoint and whether its rows are encrypted.
    pub fn contents(&self, staging: &Staging) -> io::Result<(AppliedPosition, bool)> {
        read_metadata(staging.path()).map(|(position, key)| (position, key != 0))
    }

    /// Makes a staged checkpoint the current one and returns it. Its files must already be synced.
    ///
    /// The existing checkpoint is kept and returned instead if it is newer, or if it has the same
    /// position and encryption key.
    pub fn finish(&self, mut staging: Staging) -> io::Result<Arc<Checkpoint>> {
        let (position, key) = read_metadata(staging.path())?;
        let mut current = self
            .shared
            .current
            .lock()
            .expect("checkpoint lock is not poisoned");
        if let Some(current) = current.as_ref()
            && (&current.position.last, current.key == key) >= (&position.last, true)
        {
            return Ok(current.clone());
        }
        let mut name = match position.last {
            Some(last) => format!("{}-{last}", last.index),
            None => "empty".into(),
        };
        // Include the encryption key's ID in the directory name. Otherwise a re-encrypted
        // checkpoint could get the same name as the original, and the original would be deleted
        // before the new copy is in place.
        if key != 0 {
            name += &format!("-{key:08x}");
        }
        let path = self.shared.root.join(name);
        discard(&path)?;
        failpoint::pass(Failpoint::CheckpointUnnamed);
        files::rename_directory(staging.path(), &path)?;
        failpoint::pass(Failpoint::CheckpointNamed);
        staging.finished = true;
        let created = Arc::new(Checkpoint {
            path,
            position,
            key,
            seals: self.seals().clone(),
            superseded: AtomicBool::new(false),
        });
        if let Some(previous) = current.replace(created.clone()) {
            previous.superseded.store(true, Ordering::Release);
        }
        Ok(created)
    }
}

/// Returns the major version of RocksDB that wrote a checkpoint, according to its options file.
fn rocksdb_major(checkpoint: &Path) -> io::Result<Option<u32>> {
    for entry in fs::read_dir(checkpoint)? {
        let entry = entry?;
        if entry.file_name().to_string_lossy().starts_with("OPTIONS-") {
            let options = fs::read(entry.path())?;
            let options = String::from_utf8_lossy(&options);
            let version = options.split_once("rocksdb_version=");
            return Ok(version.and_then(|(_, rest)| rest.split('.').next()?.parse().ok()));
        }
    }
    Ok(None)
}

/// Removes a finished checkpoint if it exists. The directory is renamed first, so a crash cannot
/// leave a partial checkpoint under its final name.
fn discard(path: &Path) -> io::Result<()> {
    let Some(name) = path.file_name() else {
        return Ok(());
    };
    let renamed_path =
        path.with_file_name(format!("{UNFINISHED_PREFIX}{}", name.to_string_lossy()));
    match files::rename_directory(path, &renamed_path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        renamed => renamed?,
    }
    if let Some(first) = fs::read_dir(&renamed_path)?.next() {
        fs::remove_file(first?.path())?;
        failpoint::pass(Failpoint::CheckpointHalfRemoved);
    }
    files::remove_directory(&renamed_path)
}

fn warn_if_not_removed(path: &Path, removed: io::Result<()>) {
    if let Err(error) = removed {
        anneal_telemetry::warn!(path = %path.display(), %error, "failed to remove a checkpoint directory");
    }
}
