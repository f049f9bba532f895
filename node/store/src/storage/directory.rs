//! A member's data directory: private to its owner, versioned, and locked by one process at a time.
//!
//! The `VERSION` file holds the format version, which is the cluster's feature level plus one. A
//! release that does not support the level refuses to open the directory. This module defines the
//! directory layout but does not depend on the file contents.

use std::{
    fs::{self, DirBuilder, OpenOptions, Permissions},
    io::{self, Write},
    os::unix::fs::{DirBuilderExt, OpenOptionsExt, PermissionsExt},
    path::{Path, PathBuf},
    sync::{Arc, Mutex},
};

use anneal_atomic_file::{Durability, Options};
use anneal_file_lock::FileLock;
use anneal_statemachine::level::NEWEST;

/// Highest directory format that this release can read.
const NEWEST_FORMAT: u32 = format_of(NEWEST);
/// Lowest feature level that supports encryption at rest.
pub const MIN_ENCRYPTION_LEVEL: u32 = 1;
/// Lowest feature level that supports the file store.
pub(crate) const MIN_FILE_STORE_LEVEL: u32 = 4;
/// Only the owner may access the data directory, because the stored resource definitions can
/// contain secrets.
const DIRECTORY_MODE: u32 = 0o700;
const FILE_MODE: u32 = 0o600;

/// Error returned when a data directory cannot be opened.
#[derive(Debug, thiserror::Error)]
pub enum DirectoryError {
    /// Another process holds the directory's lock.
    #[error("the data directory {path} is in use by another process{holder}")]
    InUse {
        path: String,
        /// The lock holder's PID, formatted for the message. Empty if unknown.
        holder: String,
    },
    /// The directory was written by a newer release.
    #[error(
        "the data directory {path} was written by a newer release (format {found}; this one reads up to {known})"
    )]
    Newer {
        path: String,
        /// Format version of the directory.
        found: u32,
        /// Highest format version that this release supports.
        known: u32,
    },
    /// The member stopped permanently and marked the directory as unusable.
    #[error("the data directory {path} must not be used again: {why}")]
    Closed {
        path: String,
        /// The reason recorded in the `CLOSED` file.
        why: String,
    },
    /// The directory contains files that were not written by a member.
    #[error("{path} is not a data directory: {why}")]
    Foreign {
        path: String,
        /// Description of the unexpected contents.
        why: String,
    },
    /// The directory cannot be created, read or written.
    #[error("the data directory {path} cannot be used: {source}")]
    Io { path: String, source: io::Error },
}

/// Returns the directory format version for a feature level.
const fn format_of(level: u32) -> u32 {
    level + 1
}

/// Handle to the directory's format version, which locks out releases that would misinterpret the
/// data. Clones share the value.
#[derive(Clone, Debug)]
pub struct FormatMarker {
    directory: Arc<Path>,
    level: Arc<Mutex<u32>>,
}

impl FormatMarker {
    /// Returns the feature level that a release must support to open the directory.
    pub fn level(&self) -> u32 {
        *self
            .level
            .lock()
            .expect("format marker lock is not poisoned")
    }

    /// Durably raises the format version, so that releases without support for `level` can no
    /// longer open the directory.
    ///
    /// # Errors
    ///
    /// Returns an error if the `VERSION` file cannot be written.
    pub fn raise(&self, level: u32) -> io::Result<()> {
        let mut marked = self
            .level
            .lock()
            .expect("format marker lock is not poisoned");
        if level > *marked {
            write_format(&self.directory, format_of(level))?;
            *marked = level;
        }
        Ok(())
    }

    /// Marks the directory as unusable. No release can open the directory until the `CLOSED` file
    /// is removed.
    ///
    /// # Errors
    ///
    /// Returns an error if the `CLOSED` file cannot be written.
    pub fn close(&self, reason: &str) -> io::Result<()> {
        close(&self.directory, reason)
    }
}

/// Marks a data directory as unusable and records the reason. Unlike [`FormatMarker::close`], does
/// not require opening the directory first.
pub fn close(directory: &Path, reason: &str) -> io::Result<()> {
    write_file(directory, CLOSED, reason)
}

/// Name of the file that marks a directory as unusable and records the reason.
const CLOSED: &str = "CLOSED";

/// An open data directory, exclusively locked by this process until dropped.
pub struct DataDirectory {
    path: PathBuf,
    format_marker: FormatMarker,
    _lock: FileLock,
}

impl DataDirectory {
    /// Opens and locks a data directory, creating the directory if necessary.
    pub fn open(path: &Path) -> Result<Self, DirectoryError> {
        let io = |source| DirectoryError::Io {
            path: path.display().to_string(),
            source,
        };
        DirBuilder::new()
            .recursive(true)
            .mode(DIRECTORY_MODE)
            .create(path)
            .map_err(io)?;
        let lock = lock(path)?;
        fs::set_permissions(path, Permissions::from_mode(DIRECTORY_MODE)).map_err(io)?;
        let format = check_format(path)?;
        match fs::read_to_string(path.join(CLOSED)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            Err(error) => return Err(io(error)),
            Ok(reason) => {
                return Err(DirectoryError::Closed {
                    path: path.display().to_string(),
                    why: reason.trim().to_owned(),
                });
            }
        }
        let mark = FormatMarker {
            directory: path.into(),
            level: Arc::new(Mutex::new(format.saturating_sub(format_of(0)))),
        };
        Ok(Self {
            path: path.to_path_buf(),
            format_marker: mark,
            _lock: lock,
        })
    }

    /// Returns the format marker that locks out older releases.
    pub fn format_marker(&self) -> &FormatMarker {
        &self.format_marker
    }

    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Returns the path of the Raft log database.
    pub fn log(&self) -> PathBuf {
        self.path.join("raft")
    }

    /// Returns the path of the state store.
    pub fn state(&self) -> PathBuf {
        self.path.join("state")
    }

    /// Returns the path of the checkpoint directory.
    pub fn checkpoints(&self) -> PathBuf {
        self.path.join("checkpoints")
    }

    /// Returns the path of the file store, which only format 5 and later have.
    pub fn files(&self) -> PathBuf {
        self.path.join("files")
    }
}

fn lock(directory: &Path) -> Result<FileLock, DirectoryError> {
    let path = directory.display().to_string();
    let io = |source| DirectoryError::Io {
        path: path.clone(),
        source,
    };
    let lock_path = directory.join("LOCK");
    let file = OpenOptions::new()
        .read(true)
        .write(true)
        .create(true)
        .truncate(false)
        .mode(FILE_MODE)
        .open(&lock_path)
        .map_err(io)?;
    let Some(lock) = FileLock::try_exclusive(file).map_err(io)? else {
        // The PID only improves the error message, so ignore read errors.
        let holder = fs::read_to_string(lock_path)
            .unwrap_or_default()
            .trim()
            .parse::<u32>()
            .map(|pid| format!(" (pid {pid})"));
        return Err(DirectoryError::InUse {
            path,
            holder: holder.unwrap_or_default(),
        });
    };
    lock.file().set_len(0).map_err(io)?;
    writeln!(lock.file(), "{}", std::process::id()).map_err(io)?;
    Ok(lock)
}

fn check_format(directory: &Path) -> Result<u32, DirectoryError> {
    let path = directory.display().to_string();
    let io = |source| DirectoryError::Io {
        path: path.clone(),
        source,
    };
    let file = directory.join("VERSION");
    let text = match fs::read_to_string(&file) {
        Ok(text) => text,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return initialize(directory),
        Err(error) => return Err(io(error)),
    };
    match text.trim().parse::<u32>() {
        Ok(found) if found > NEWEST_FORMAT => Err(DirectoryError::Newer {
            path,
            found,
            known: NEWEST_FORMAT,
        }),
        Ok(found) => Ok(found),
        Err(_) => Err(DirectoryError::Foreign {
            path,
            why: "the VERSION file does not contain a number".into(),
        }),
    }
}

/// Initializes an empty directory with the lowest format version, since the cluster's level is not
/// known yet. Fails if the directory contains other files.
fn initialize(directory: &Path) -> Result<u32, DirectoryError> {
    let path = directory.display().to_string();
    let io = |source| DirectoryError::Io {
        path: path.clone(),
        source,
    };
    for entry in fs::read_dir(directory).map_err(io)? {
        let name = entry.map_err(io)?.file_name();
        if name != "LOCK" && name != "VERSION.new" {
            let why = format!(
                "the directory contains {} but no VERSION file",
                Path::new(&name).display()
            );
            return Err(DirectoryError::Foreign { path, why });
        }
    }
    let format = format_of(0);
    write_format(directory, format).map_err(io)?;
    Ok(format)
}

fn write_format(directory: &Path, format: u32) -> io::Result<()> {
    write_file(directory, "VERSION", &format.to_string())
}

/// Atomically and durably writes `line` to the file `name`.
fn write_file(directory: &Path, name: &str, line: &str) -> io::Result<()> {
    Options::new(Durability::Full)
        .temporary(directory.join(format!("{name}.new")))
        .write(&directory.join(name), format!("{line}\n").as_bytes())
}

#[cfg(test)]
mod tests {
    use std::process::{Command, Stdio};

    use super::*;

    #[test]
    fn directory_is_private_and_exclusively_locked() {
        let root = tempfile::tempdir().unwrap();
        let path = root.path().join("member");
        let held = DataDirectory::open(&path).unwrap();
        let mode = fs::metadata(&path).unwrap().permissions().mode();
        assert_eq!(mode & 0o777, DIRECTORY_MODE);
        let second = DataDirectory::open(&path).err().unwrap();
        assert!(
            second
                .to_string()
                .contains("in use by another process (pid "),
            "{second}"
        );
        drop(held);
        DataDirectory::open(&path).unwrap();
    }

    #[test]
    fn closed_directory_reopens_while_a_child_process_has_its_descriptor() {
        let root = tempfile::tempdir().unwrap();
        let held = DataDirectory::open(root.path()).unwrap();
        let mut child = Command::new("cat")
            .stdin(Stdio::piped())
            .stdout(held._lock.file().try_clone().unwrap())
            .spawn()
            .unwrap();
        drop(held);
        let reopened = DataDirectory::open(root.path());
        assert!(child.wait().unwrap().success());
        reopened.unwrap();
    }

    #[test]
    fn directory_with_unsupported_level_is_rejected() {
        let root = tempfile::tempdir().unwrap();
        let format = || fs::read_to_string(root.path().join("VERSION")).unwrap();
        let directory = DataDirectory::open(root.path()).unwrap();
        assert_eq!(
            (directory.format_marker().level(), format().as_str()),
            (0, "1\n")
        );
        // Feature level 1 corresponds to format version 2. The first release can only read format
        // version 1, so it can no longer open the directory.
        directory.format_marker().raise(1).unwrap();
        assert_eq!(format(), "2\n");
        directory.format_marker().raise(0).unwrap();
        assert_eq!(format(), "2\n", "the format version never decreases");
        drop(directory);
        let directory = DataDirectory::open(root.path()).unwrap();
        assert_eq!(directory.format_marker().level(), 1);
        directory.format_marker().raise(NEWEST + 1).unwrap();
        drop(directory);
        let error = DataDirectory::open(root.path()).err().unwrap();
        assert!(
            matches!(error, DirectoryError::Newer { found, .. } if found == NEWEST + 2),
            "{error}"
        );
    }

    #[test]
    fn closed_directory_error_includes_reason() {
        let root = tempfile::tempdir().unwrap();
        let directory = DataDirectory::open(root.path()).unwrap();
        directory
            .format_marker()
            .close("its state was damaged")
            .unwrap();
        drop(directory);
        let error = DataDirectory::open(root.path()).err().unwrap().to_string();
        assert!(
            error.contains("must not be used again: its state was damaged"),
            "{error}"
        );
    }

    #[test]
    fn directory_with_foreign_files_is_rejected() {
        let root = tempfile::tempdir().unwrap();
        fs::write(root.path().join("thesis.txt"), "").unwrap();
        let error = DataDirectory::open(root.path()).err().unwrap();
        assert!(matches!(error, DirectoryError::Foreign { .. }), "{error}");
    }
}
