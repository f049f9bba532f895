//! The layout of the store's directory, which is created when the first file is written.
//!
//! - `plain/` holds the files of a member without a key, named by their ids.
//! - `sealed-KEY/` holds encrypted files. `KEY` is the data key that was current when the member
//!   started. A file's name is a keyed hash of its id, so it cannot confirm a guess of the content.
//!   The file `NAMES` holds the encrypted key of that hash.
//! - `unsynced/` holds files that a power loss could truncate, and is emptied at startup.
//!
//! At startup, the files of any other `plain*` or `sealed*` directory are moved to the current one.
//! That is how files are encrypted, re-encrypted after a rotation, and restored from a backup.

use std::{
    fs, io,
    path::{Path, PathBuf},
};

use anneal_atomic_file::Durability;
use anneal_seal::Seals;

use super::FileId;
use crate::storage::files::{flush_directory, remove_directory};

const PLAIN: &str = "plain";
const SEALED: &str = "sealed";
const UNSYNCED: &str = "unsynced";
const NAMES: &str = "NAMES";
const NAMES_ASSOCIATED_DATA: &[u8] = b"key of the names of stored files";

/// The name of a file on this member's disk.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub(super) struct Name(FileId);

pub(super) struct Layout {
    root: PathBuf,
    /// The directory of the files that have been synced.
    pub(super) synced: PathBuf,
    pub(super) unsynced: PathBuf,
    /// `None` if the files are unencrypted.
    naming_key: Option<[u8; 32]>,
}

/// A directory whose files must be moved to the current directory.
pub(super) struct Outdated {
    pub(super) path: PathBuf,
    pub(super) is_sealed: bool,
}

impl Layout {
    pub(super) fn open(root: &Path, seals: &Seals) -> io::Result<Self> {
        let unsynced = root.join(UNSYNCED);
        remove_directory(&unsynced)?;
        let (synced, naming_key) = if seals.is_on() {
            let synced = root.join(format!("{SEALED}-{:08x}", seals.current()));
            let key = read_naming_key(&synced.join(NAMES), seals)?;
            (synced, Some(key.unwrap_or_else(rand::random)))
        } else {
            (root.join(PLAIN), None)
        };
        Ok(Self {
            root: root.to_owned(),
            synced,
            unsynced,
            naming_key,
        })
    }

    /// Durably creates the directories, unless they exist.
    pub(super) fn create(&self, seals: &Seals) -> io::Result<()> {
        fs::create_dir_all(&self.unsynced)?;
        fs::create_dir_all(&self.synced)?;
        let names = self.synced.join(NAMES);
        if let Some(key) = self.naming_key.filter(|_| !names.exists()) {
            let sealed = seals.seal(NAMES_ASSOCIATED_DATA, &key);
            anneal_atomic_file::write(&names, &sealed, Durability::Full)?;
        }
        flush_directory(&self.root)?;
        self.root.parent().map_or(Ok(()), flush_directory)
    }

    pub(super) fn name(&self, id: FileId) -> Name {
        let hashed = |key| FileId(blake3::keyed_hash(&key, &id.0).into());
        Name(self.naming_key.map_or(id, hashed))
    }

    pub(super) fn path(&self, name: Name, is_synced: bool) -> PathBuf {
        let directory = if is_synced {
            &self.synced
        } else {
            &self.unsynced
        };
        directory.join(name.0.to_string())
    }

    /// Returns the names of the synced files.
    pub(super) fn names(&self) -> io::Result<Vec<Name>> {
        let paths = list(&self.synced)?;
        let name = |path: &PathBuf| path.file_name()?.to_str()?.parse().ok();
        Ok(paths.iter().filter_map(name).map(Name).collect())
    }

    pub(super) fn outdated(&self) -> io::Result<Vec<Outdated>> {
        let paths = list(&self.root)?.into_iter();
        let outdated = paths.filter_map(|path| {
            let name = path.file_name()?.to_str()?;
            let is_sealed = name.starts_with(SEALED);
            let is_outdated = (is_sealed || name.starts_with(PLAIN)) && path != self.synced;
            is_outdated.then_some(Outdated { path, is_sealed })
        });
        Ok(outdated.collect())
    }
}

impl Outdated {
    pub(super) fn files(&self) -> io::Result<Vec<PathBuf>> {
        let mut paths = list(&self.path)?;
        paths.retain(|path| !path.ends_with(NAMES));
        Ok(paths)
    }
}

fn read_naming_key(path: &Path, seals: &Seals) -> io::Result<Option<[u8; 32]>> {
    let sealed = match fs::read(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        read => read?,
    };
    let key = seals.unseal(NAMES_ASSOCIATED_DATA, sealed).ok();
    let key = key.and_then(|key| <[u8; 32]>::try_from(key).ok());
    key.map(Some).ok_or_else(|| {
        let text = format!(
            "{} is damaged: replace this member's data directory, or restore a backup",
            path.display()
        );
        io::Error::new(io::ErrorKind::InvalidData, text)
    })
}

/// Returns the paths in a directory, which may not exist.
fn list(directory: &Path) -> io::Result<Vec<PathBuf>> {
    match fs::read_dir(directory) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Vec::new()),
        entries => entries?.map(|entry| Ok(entry?.path())).collect(),
    }
}

/// Returns the directory into which to extract the files of a backup, so that the store at `root`
/// takes them in when it is next opened. The files may have any names.
pub fn restored_directory(root: &Path, is_sealed: bool) -> PathBuf {
    let kind = if is_sealed { SEALED } else { PLAIN };
    root.join(format!("{kind}-restored"))
}

/// Durably copies a store that is not being written to. Files never change, so they are hard-linked.
pub fn link_files(from: &Path, to: &Path) -> io::Result<()> {
    for directory in list(from)?.iter().filter(|path| !path.ends_with(UNSYNCED)) {
        let copy = to.join(directory.file_name().unwrap_or_default());
        fs::create_dir_all(&copy)?;
        for file in list(directory)? {
            fs::hard_link(&file, copy.join(file.file_name().unwrap_or_default()))?;
        }
        flush_directory(&copy)?;
        flush_directory(to)?;
    }
    Ok(())
}
