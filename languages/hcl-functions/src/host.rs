//! The effects that functions depend on: files, paths, time and randomness.

/// Gives impure functions access to the file system, the clock and random numbers.
///
/// Paths arrive as written in the configuration, except that a leading `~` is already expanded. A
/// relative path is relative to the host's working directory. Errors are short reasons such as
/// `permission denied`; the caller adds the path.
pub trait Host {
    /// Returns the contents of a regular file, or `None` if nothing exists at `path`.
    /// Implementations must limit the size that they read.
    fn read_file(&self, path: &str) -> Result<Option<Vec<u8>>, String>;

    /// Returns the kind of the entry at `path` after following symbolic links, or `None` if nothing
    /// exists there.
    fn file_kind(&self, path: &str) -> Result<Option<FileKind>, String>;

    /// Returns the names of the entries in a directory, in any order.
    fn list_directory(&self, path: &str) -> Result<Vec<String>, String>;

    /// Returns the absolute path of the working directory.
    fn working_directory(&self) -> Result<String, String>;

    /// Returns the absolute path of the user's home directory.
    fn home_directory(&self) -> Result<String, String>;

    /// Returns the result of `timestamp` in seconds since the Unix epoch, or `None` to make the
    /// result unknown, as in a plan.
    fn now(&self) -> Option<i64>;

    /// Returns the result of `plantimestamp` in seconds since the Unix epoch, or `None` to make the
    /// result unknown, as during validation.
    fn plan_time(&self) -> Option<i64>;

    /// Returns 16 unpredictable bytes for one call of `uuid` or `bcrypt`, or `None` to make the
    /// result unknown, as in a plan.
    fn random_bytes(&self) -> Option<[u8; 16]>;
}

/// The kind of a file system entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FileKind {
    /// A regular file.
    File,
    /// A directory.
    Directory,
    /// A device, socket or named pipe.
    Other,
}

/// A `Host` that performs no I/O. File access fails, and functions that need the time or random
/// numbers return unknown values.
#[derive(Clone, Copy, Debug, Default)]
pub struct NoHost;

const NO_FILES: &str = "the file system is not available here";

impl Host for NoHost {
    fn read_file(&self, _: &str) -> Result<Option<Vec<u8>>, String> {
        Err(NO_FILES.into())
    }

    fn file_kind(&self, _: &str) -> Result<Option<FileKind>, String> {
        Err(NO_FILES.into())
    }

    fn list_directory(&self, _: &str) -> Result<Vec<String>, String> {
        Err(NO_FILES.into())
    }

    fn working_directory(&self) -> Result<String, String> {
        Err(NO_FILES.into())
    }

    fn home_directory(&self) -> Result<String, String> {
        Err(NO_FILES.into())
    }

    fn now(&self) -> Option<i64> {
        None
    }

    fn plan_time(&self) -> Option<i64> {
        None
    }

    fn random_bytes(&self) -> Option<[u8; 16]> {
        None
    }
}
