//! A member's data directory: private, of a known format, and in use by one process.
//!
//! Its format, in the file VERSION, is one more than the feature level of the cluster that it belongs to: whoever does not
//! know the level does not open the directory. Knows where things are in it, and nothing of what they hold.

use std::{
    fs::{self, DirBuilder, File, OpenOptions, Permissions},
    io::{self, Read, Seek, Write},
    os::unix::fs::{DirBuilderExt, OpenOptionsExt, PermissionsExt},
    path::{Path, PathBuf},
    sync::{Arc, Mutex},
};

use anneal_statemachine::level::NEWEST;
use rustix::fs::FlockOperation;

use super::files;

/// The newest format that this release reads.
const NEWEST_FORMAT: u32 = format_of(NEWEST);
/// The first feature level whose releases read what is encrypted.
pub const READS_ENCRYPTED: u32 = 1;
/// Readable by nobody else: definitions hold secrets.
const DIRECTORY_MODE: u32 = 0o700;
const FILE_MODE: u32 = 0o600;

/// Why a data directory cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum DirectoryError {
    /// Another process has it.
    #[error("the data directory {path} is in use by another process{holder}")]
    InUse {
        /// The directory.
        path: String,
        /// Which process, if that is known.
        holder: String,
    },
    /// A newer release wrote it.
    #[error(
        "the data directory {path} was written by a newer release (format {found}; this one reads up to {known})"
    )]
    Newer {
        /// The directory.
        path: String,
        /// Its format.
        found: u32,
        /// The newest format known.
        known: u32,
    },
    /// Its member ended for good.
    #[error("the data directory {path} is not to be used again: {why}")]
    Closed {
        /// The directory.
        path: String,
        /// What was wrong.
        why: String,
    },
    /// Something is in it that no member put there.
    #[error("{path} is not a data directory: {why}")]
    Foreign {
        /// The directory.
        path: String,
        /// What is wrong with it.
        why: String,
    },
    /// It cannot be made, read or written.
    #[error("the data directory {path} cannot be used: {source}")]
    Io {
        /// The directory.
        path: String,
        /// What the system says.
        source: io::Error,
    },
}

/// The format of a directory in a cluster of this feature level.
const fn format_of(level: u32) -> u32 {
    level + 1
}

/// What keeps releases out of a directory that would do something else with it; clones share it.
#[derive(Clone, Debug)]
pub struct Mark {
    directory: Arc<Path>,
    level: Arc<Mutex<u32>>,
}

impl Mark {
    /// The level that a release has to know to open the directory.
    pub fn level(&self) -> u32 {
        *self.level.lock().expect("nothing panics under it")
    }

    /// Keeps out every release that does not know this level, from now on: once this returns it is on disk.
    ///
    /// # Errors
    /// If it can't be written.
    pub fn raise(&self, level: u32) -> io::Result<()> {
        let mut marked = self.level.lock().expect("nothing panics under it");
        if level > *marked {
            write_format(&self.directory, format_of(level))?;
            *marked = level;
        }
        Ok(())
    }

    /// Keeps out everybody from now on: the file that says why has to be removed first.
    ///
    /// # Errors
    /// If it can't be written.
    pub fn close(&self, why: &str) -> io::Result<()> {
        close(&self.directory, why)
    }
}

/// As [`Mark::close`], for a directory that nobody has.
pub fn close(directory: &Path, why: &str) -> io::Result<()> {
    write_file(directory, CLOSED, why)
}

/// Says why a directory is not to be used again, if it is there.
const CLOSED: &str = "CLOSED";

/// A data directory that is this process's until dropped.
pub struct DataDirectory {
    path: PathBuf,
    mark: Mark,
    _lock: File,
}

impl DataDirectory {
    /// Takes a directory, made if it is not there.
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
            Ok(why) => {
                return Err(DirectoryError::Closed {
                    path: path.display().to_string(),
                    why: why.trim().to_owned(),
                });
            }
        }
        let mark = Mark {
            directory: path.into(),
            level: Arc::new(Mutex::new(format.saturating_sub(format_of(0)))),
        };
        Ok(Self {
            path: path.to_path_buf(),
            mark,
            _lock: lock,
        })
    }

    /// What keeps older releases out of it.
    pub fn mark(&self) -> &Mark {
        &self.mark
    }

    /// The directory.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Where the log is.
    pub fn log(&self) -> PathBuf {
        self.path.join("raft")
    }

    /// Where the rows are.
    pub fn state(&self) -> PathBuf {
        self.path.join("state")
    }

    /// Where checkpoints are.
    pub fn checkpoints(&self) -> PathBuf {
        self.path.join("checkpoints")
    }
}

fn lock(directory: &Path) -> Result<File, DirectoryError> {
    let path = directory.display().to_string();
    let io = |source| DirectoryError::Io {
        path: path.clone(),
        source,
    };
    let mut file = OpenOptions::new()
        .read(true)
        .write(true)
        .create(true)
        .truncate(false)
        .mode(FILE_MODE)
        .open(directory.join("LOCK"))
        .map_err(io)?;
    if rustix::fs::flock(&file, FlockOperation::NonBlockingLockExclusive).is_err() {
        let mut holder = String::new();
        // Only a courtesy: without it the message is still right.
        let _ = file.read_to_string(&mut holder);
        let holder = holder
            .trim()
            .parse::<u32>()
            .map(|pid| format!(" (pid {pid})"));
        return Err(DirectoryError::InUse {
            path,
            holder: holder.unwrap_or_default(),
        });
    }
    file.set_len(0).map_err(io)?;
    file.rewind().map_err(io)?;
    writeln!(file, "{}", std::process::id()).map_err(io)?;
    Ok(file)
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
        Err(error) if error.kind() == io::ErrorKind::NotFound => return make_ours(directory),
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
            why: "its VERSION is no number".into(),
        }),
    }
}

/// Marks an empty directory as ours; one with something else in it is left alone. Its cluster may have any level.
fn make_ours(directory: &Path) -> Result<u32, DirectoryError> {
    let path = directory.display().to_string();
    let io = |source| DirectoryError::Io {
        path: path.clone(),
        source,
    };
    for entry in fs::read_dir(directory).map_err(io)? {
        let name = entry.map_err(io)?.file_name();
        if name != "LOCK" && name != "VERSION.new" {
            let why = format!("it holds {} but no VERSION", Path::new(&name).display());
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

/// Writes a line under a name: all of it, on disk, or nothing.
fn write_file(directory: &Path, name: &str, line: &str) -> io::Result<()> {
    let new = directory.join(format!("{name}.new"));
    let mut file = OpenOptions::new()
        .write(true)
        .create(true)
        .truncate(true)
        .mode(FILE_MODE)
        .open(&new)?;
    writeln!(file, "{line}")?;
    file.sync_all()?;
    fs::rename(&new, directory.join(name))?;
    files::flush_directory(directory)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_directory_is_private_and_one_process_s() {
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
    fn a_directory_is_refused_by_releases_that_do_not_know_its_cluster_s_level() {
        let root = tempfile::tempdir().unwrap();
        let format = || fs::read_to_string(root.path().join("VERSION")).unwrap();
        let directory = DataDirectory::open(root.path()).unwrap();
        assert_eq!((directory.mark().level(), format().as_str()), (0, "1\n"));
        // The first release reads format 1.
        directory.mark().raise(1).unwrap();
        assert_eq!(format(), "2\n");
        directory.mark().raise(0).unwrap();
        assert_eq!(format(), "2\n", "it never goes back");
        drop(directory);
        let directory = DataDirectory::open(root.path()).unwrap();
        assert_eq!(directory.mark().level(), 1);
        directory.mark().raise(NEWEST + 1).unwrap();
        drop(directory);
        let error = DataDirectory::open(root.path()).err().unwrap();
        assert!(
            matches!(error, DirectoryError::Newer { found, .. } if found == NEWEST + 2),
            "{error}"
        );
    }

    #[test]
    fn a_closed_directory_says_why() {
        let root = tempfile::tempdir().unwrap();
        let directory = DataDirectory::open(root.path()).unwrap();
        directory.mark().close("its state was damaged").unwrap();
        drop(directory);
        let error = DataDirectory::open(root.path()).err().unwrap().to_string();
        assert!(
            error.contains("not to be used again: its state was damaged"),
            "{error}"
        );
    }

    #[test]
    fn a_directory_with_other_people_s_files_is_left_alone() {
        let root = tempfile::tempdir().unwrap();
        fs::write(root.path().join("thesis.txt"), "").unwrap();
        let error = DataDirectory::open(root.path()).err().unwrap();
        assert!(matches!(error, DirectoryError::Foreign { .. }), "{error}");
    }
}
