//! Backup files for migrating a stack between Heat and Anneal. Neither system has the stack after
//! the source has abandoned it and before the destination has adopted it. The backup file preserves
//! the stack during that gap.
//!
//! A backup file is an ordinary stack export with the additional field `anneal_move`, so `anneal
//! stack adopt` accepts the file too.

use std::collections::BTreeMap;
use std::fs::{self, DirBuilder, File};
use std::io;
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};

use anneal_atomic_file::Durability;
use anneal_file_lock::FileLock;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::error::Error;
use crate::export::is_plain_name;

const STATE_FIELD: &str = "anneal_move";
const FORMAT_VERSION: u32 = 1;
const EXTENSION: &str = ".json";

/// The direction of a migration, which determines whether Anneal or Heat adopts the stack.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Direction {
    ToAnneal,
    ToHeat,
    /// Heat failed to adopt the stack, so the stack returns to Anneal.
    BackToAnneal,
}

/// The progress of a stack's migration, saved in the backup file so that an interrupted migration
/// can be resumed.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct MoveState {
    version: u32,
    pub(crate) direction: Direction,
    pub(crate) cluster_id: String,
    pub(crate) namespace: String,
    /// The id of the stack in Heat, once known.
    pub(crate) heat_id: Option<String>,
    /// For a migration to Heat, the id and revision of the original stack in Anneal.
    pub(crate) abandoned: Option<(u64, u64)>,
    /// Idempotency key of the request that adopts the stack in Anneal. Saved before the request is
    /// sent, so that a resumed migration can safely repeat the request.
    pub(crate) request_id: Option<String>,
    /// The id that Anneal assigned to the migrated stack. `None` until Anneal has confirmed the
    /// adoption request.
    pub(crate) adopted_id: Option<u64>,
    /// Contents of the additional environment files to submit when Anneal adopts the stack.
    pub(crate) environments: Vec<String>,
    /// Whether the stack repaired drift before its move to Heat.
    #[serde(default)]
    pub(crate) repairs_drift: bool,
    /// Whether those repairs also recreated stateful objects.
    #[serde(default)]
    pub(crate) recreates_missing: bool,
    /// The properties that the user has allowed Anneal to update, by resource.
    #[serde(default)]
    pub(crate) accepted: BTreeMap<String, Vec<String>>,
    /// The reason why Heat failed to adopt the stack.
    pub(crate) failure: String,
}

impl MoveState {
    pub(crate) fn new(direction: Direction, cluster_id: &str, namespace: &str) -> Self {
        Self {
            version: FORMAT_VERSION,
            direction,
            cluster_id: cluster_id.to_owned(),
            namespace: namespace.to_owned(),
            heat_id: None,
            abandoned: None,
            request_id: None,
            adopted_id: None,
            environments: Vec::new(),
            repairs_drift: false,
            recreates_missing: false,
            accepted: BTreeMap::new(),
            failure: String::new(),
        }
    }
}

/// The contents of a backup file. The export contains secrets.
#[derive(Clone)]
pub(crate) struct Backup {
    pub(crate) export: Value,
    pub(crate) state: MoveState,
}

/// The directory in which stack exports are saved during migrations. The directory is locked, so
/// that two commands cannot use it at the same time.
pub(crate) struct Backups {
    path: PathBuf,
    directory: FileLock,
}

impl Backups {
    pub(crate) fn open(path: &Path) -> Result<Self, Error> {
        let open = || {
            DirBuilder::new().recursive(true).mode(0o700).create(path)?;
            // Sync the parent directories, so that newly created directories survive a crash along
            // with the backup files inside them.
            for parent in path.canonicalize()?.ancestors().skip(1) {
                File::open(parent).map_or(Ok(()), |it| it.sync_all()).ok();
            }
            File::open(path)
        };
        let directory = open().map_err(|error| unusable(path, &error))?;
        match FileLock::try_exclusive(directory) {
            Ok(Some(directory)) => Ok(Self {
                path: path.to_owned(),
                directory,
            }),
            Ok(None) => Err(Error::refused(
                format!(
                    "another stack migration is using the backup directory {}",
                    path.display()
                ),
                "wait until the other `anneal heat` command has finished",
            )),
            Err(error) => Err(unusable(path, &error)),
        }
    }

    pub(crate) fn path(&self, name: &str) -> Result<PathBuf, Error> {
        if is_plain_name(name) {
            Ok(self.path.join(format!("{name}{EXTENSION}")))
        } else {
            Err(Error::refused(
                format!("{name:?} is not a valid name for a stack in Heat"),
                "a name consists of letters, digits, `_`, `.` and `-`",
            ))
        }
    }

    /// Returns the names of the stacks that have a backup file, which means that their migration
    /// has not finished.
    pub(crate) fn names(&self) -> Result<Vec<String>, Error> {
        let entries = fs::read_dir(&self.path).and_then(Iterator::collect::<io::Result<Vec<_>>>);
        let entries = entries.map_err(|error| unusable(&self.path, &error))?;
        let names = entries.into_iter().filter_map(|entry| {
            let name = entry.file_name().into_string().ok()?;
            Some(name.strip_suffix(EXTENSION)?.to_owned())
        });
        Ok(names.collect())
    }

    pub(crate) fn load(&self, name: &str) -> Result<Option<Backup>, Error> {
        let path = self.path(name)?;
        let read = || {
            let mut export: serde_json::Map<_, _> = serde_json::from_slice(&fs::read(&path)?)?;
            let state = export.shift_remove(STATE_FIELD).unwrap_or_default();
            let state: MoveState = serde_json::from_value(state)?;
            if state.version != FORMAT_VERSION {
                return Err(io::Error::other(
                    "the file was written by a newer release of Anneal",
                ));
            }
            let export = export.into();
            Ok(Backup { export, state })
        };
        match read() {
            Ok(backup) => Ok(Some(backup)),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            Err(error) => Err(unusable(&path, &error)),
        }
    }

    /// Writes the file atomically and durably, with mode 0600.
    pub(crate) fn save(&self, name: &str, backup: &Backup) -> Result<(), Error> {
        let path = self.path(name)?;
        let write = || {
            let mut document = backup.export.clone();
            document[STATE_FIELD] = serde_json::to_value(&backup.state)?;
            anneal_atomic_file::write(&path, document.to_string().as_bytes(), Durability::Full)
        };
        write().map_err(|error| unusable(&path, &error))
    }

    /// Deletes a stack's backup file. Call this only if Heat or Anneal is known to manage the
    /// stack, because the file may otherwise be the only record of its objects.
    pub(crate) fn remove(&self, name: &str) -> Result<(), Error> {
        let path = self.path(name)?;
        let removed = fs::remove_file(&path).and_then(|()| self.directory.file().sync_all());
        removed.map_err(|error| unusable(&path, &error))
    }
}

fn unusable(path: &Path, error: &io::Error) -> Error {
    Error::refused(
        format!("cannot use {}: {error}", path.display()),
        "moving a stack requires a private, writable directory for its backup; choose a directory \
         with --backup-dir",
    )
}
