//! Checkpoints: the rows as they were at one moment, complete and durable, or not there at all.
//!
//! A checkpoint is made, or received, under an unfinished name and renamed once everything in it is on
//! disk, and has an unfinished name again before the first file of it is removed. What it contains is read from itself.
//! Knows nothing of rows.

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
    state::{Position, StateStore, contents_of},
};

/// Start of the name of a checkpoint that is not finished.
const UNFINISHED: &str = "unfinished-";

/// The checkpoints of one member; clones share them.
#[derive(Clone)]
pub struct Checkpoints {
    shared: Arc<Shared>,
}

struct Shared {
    root: PathBuf,
    seals: Seals,
    current: Mutex<Option<Arc<Checkpoint>>>,
    staged: AtomicU64,
}

/// A finished checkpoint. A superseded one removes its files when its last holder is gone, so that one
/// which is being sent stays whole.
#[derive(Debug)]
pub struct Checkpoint {
    path: PathBuf,
    position: Position,
    /// The data key that its rows were sealed with when the state that it is of was made; 0: they are plain.
    key: u32,
    seals: Seals,
    superseded: AtomicBool,
}

/// A directory in which a checkpoint is being put together; dropped unfinished, it vanishes.
#[derive(Debug)]
pub struct Staging {
    path: PathBuf,
    finished: bool,
}

/// A checkpoint on its way: kept here already, or just received.
#[derive(Debug)]
pub enum CheckpointData {
    /// Made here, or installed.
    Kept(Arc<Checkpoint>),
    /// All of it on disk, and not yet given its name.
    Received(Staging),
}

impl Checkpoint {
    /// Where its files are.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// What it contains.
    pub fn position(&self) -> &Position {
        &self.position
    }

    /// Whether its rows are encrypted.
    pub fn is_sealed(&self) -> bool {
        self.key != 0
    }

    /// What opens its rows; nothing if they are plain.
    pub fn keys(&self) -> Vec<(u32, Vec<u8>)> {
        match self.is_sealed() {
            true => self.seals.give(),
            false => Vec::new(),
        }
    }
}

impl Drop for Checkpoint {
    fn drop(&mut self) {
        if self.superseded.load(Ordering::Acquire) {
            told(&self.path, discard(&self.path));
        }
    }
}

impl Staging {
    /// Where to put the files.
    pub fn path(&self) -> &Path {
        &self.path
    }
}

impl Drop for Staging {
    fn drop(&mut self) {
        if !self.finished {
            told(&self.path, files::remove_directory(&self.path));
        }
    }
}

impl Checkpoints {
    /// Opens the checkpoints under this directory: the newest is kept, what is unfinished or older removed.
    pub fn open(root: &Path) -> io::Result<Self> {
        Self::open_sealed(root, &Seals::default())
    }

    /// The same where rows are encrypted.
    pub fn open_sealed(root: &Path, seals: &Seals) -> io::Result<Self> {
        fs::create_dir_all(root)?;
        let mut newest: Option<Checkpoint> = None;
        for entry in fs::read_dir(root)? {
            let path = entry?.path();
            let name = path
                .file_name()
                .map(|name| name.to_string_lossy().into_owned());
            if name.is_none_or(|name| name.starts_with(UNFINISHED)) {
                files::remove_directory(&path)?;
                continue;
            }
            let (position, key) = contents_of(&path).map_err(|error| {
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
        let shared = Shared {
            root: root.to_path_buf(),
            seals: seals.clone(),
            current,
            staged: AtomicU64::new(0),
        };
        Ok(Self {
            shared: Arc::new(shared),
        })
    }

    /// What its member's rows are encrypted with.
    pub fn seals(&self) -> &Seals {
        &self.shared.seals
    }

    /// Replaces the newest checkpoint if it is not encrypted with the current key, so that nothing older is left. The state is.
    pub fn renew(&self, state: &StateStore) -> io::Result<()> {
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
            // It was received, and has not become the state yet.
            reseal::copy(current.path(), self.seals(), staging.path(), self.seals())?;
        }
        self.finish(staging).map(drop)
    }

    /// Has a received checkpoint, all of it on disk, encrypted as everything is here: with what its sender gave, it can be read.
    pub(crate) fn make_own(
        &self,
        staging: Staging,
        keys: &[(u32, Vec<u8>)],
    ) -> io::Result<Staging> {
        let (_, key) = contents_of(staging.path())?;
        if key == 0 && !self.seals().is_on() {
            return Ok(staging);
        }
        if key != 0 && keys.is_empty() {
            let why = "it is encrypted, and its keys did not come with it";
            return Err(io::Error::new(io::ErrorKind::InvalidData, why));
        }
        let own = self.stage()?;
        let given = Seals::given(keys)?;
        reseal::copy(staging.path(), &given, own.path(), self.seals())?;
        Ok(own)
    }

    /// The newest checkpoint.
    pub fn current(&self) -> Option<Arc<Checkpoint>> {
        self.shared
            .current
            .lock()
            .expect("no holder panics")
            .clone()
    }

    /// Makes a checkpoint of a state; rows may be written meanwhile.
    pub fn make(&self, state: &StateStore) -> io::Result<Arc<Checkpoint>> {
        let staging = self.stage()?;
        state.checkpoint_to(staging.path())?;
        self.finish(staging)
    }

    /// The rows of a state as they are now, in a directory of their own, which goes with what is returned.
    pub fn apart(&self, state: &StateStore) -> io::Result<Staging> {
        let staging = self.stage()?;
        state.checkpoint_to(staging.path())?;
        Ok(staging)
    }

    /// Makes a finished checkpoint the current one, if it is not that.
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

    /// A place for a checkpoint to be put together; the directory itself is not made.
    pub fn stage(&self) -> io::Result<Staging> {
        let number = self.shared.staged.fetch_add(1, Ordering::Relaxed);
        let path = self.shared.root.join(format!("{UNFINISHED}{number}"));
        files::remove_directory(&path)?;
        Ok(Staging {
            path,
            finished: false,
        })
    }

    /// What a staged checkpoint, all of it on disk, contains.
    pub fn inspect(&self, staging: &Staging) -> io::Result<Position> {
        contents_of(staging.path()).map(|(position, _)| position)
    }

    /// The same, and whether its rows are encrypted.
    pub fn contents(&self, staging: &Staging) -> io::Result<(Position, bool)> {
        contents_of(staging.path()).map(|(position, key)| (position, key != 0))
    }

    /// Makes a staged checkpoint, all of it on disk, the current one, unless that is as new and encrypted with the same key.
    pub fn finish(&self, mut staging: Staging) -> io::Result<Arc<Checkpoint>> {
        let (position, key) = contents_of(staging.path())?;
        let mut current = self.shared.current.lock().expect("no holder panics");
        if let Some(current) = current.as_ref()
            && (&current.position.last, current.key == key) >= (&position.last, true)
        {
            return Ok(current.clone());
        }
        let mut name = match position.last {
            Some(last) => format!("{}-{last}", last.index),
            None => "empty".into(),
        };
        // The one that it replaces may be of the same entry, and must not go before this one has its name.
        if key != 0 {
            name += &format!("-{key:08x}");
        }
        let path = self.shared.root.join(name);
        discard(&path)?;
        failpoint::pass(Failpoint::CheckpointUnnamed);
        files::rename_directory(staging.path(), &path)?;
        failpoint::pass(Failpoint::CheckpointNamed);
        staging.finished = true;
        let made = Arc::new(Checkpoint {
            path,
            position,
            key,
            seals: self.seals().clone(),
            superseded: AtomicBool::new(false),
        });
        if let Some(before) = current.replace(made.clone()) {
            before.superseded.store(true, Ordering::Release);
        }
        Ok(made)
    }
}

/// Removes a finished checkpoint if it is there: it is whole under its name, or has none.
fn discard(path: &Path) -> io::Result<()> {
    let Some(name) = path.file_name() else {
        return Ok(());
    };
    let going = path.with_file_name(format!("{UNFINISHED}{}", name.to_string_lossy()));
    match files::rename_directory(path, &going) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        renamed => renamed?,
    }
    if let Some(first) = fs::read_dir(&going)?.next() {
        fs::remove_file(first?.path())?;
        failpoint::pass(Failpoint::CheckpointHalfRemoved);
    }
    files::remove_directory(&going)
}

fn told(path: &Path, removed: io::Result<()>) {
    if let Err(error) = removed {
        anneal_telemetry::warn!(path = %path.display(), %error, "what is left of a checkpoint is still there");
    }
}
