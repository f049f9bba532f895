//! Keeps the files that a run has passed from an evaluator whose results are stored.

use std::cell::Cell;

use anneal_tf_functions::{FileError, FileKind, Host};

/// A host on which reading a passed file fails, even within `try`.
pub(super) struct WithoutPassed<'a> {
    pub(super) host: &'a dyn Host,
    pub(super) has_withheld: Cell<bool>,
}

impl Host for WithoutPassed<'_> {
    fn read_file(&self, path: &str) -> Result<Option<Vec<u8>>, FileError> {
        if self.host.is_passed(path) {
            self.has_withheld.set(true);
            return Err(FileError::Unavailable(
                "a passed file is never stored".into(),
            ));
        }
        self.host.read_file(path)
    }

    fn file_kind(&self, path: &str) -> Result<Option<FileKind>, FileError> {
        self.host.file_kind(path)
    }

    fn is_directory(&self, path: &str) -> Result<bool, FileError> {
        self.host.is_directory(path)
    }

    fn list_directory(&self, path: &str) -> Result<Vec<String>, FileError> {
        self.host.list_directory(path)
    }

    fn working_directory(&self) -> Result<String, String> {
        self.host.working_directory()
    }

    fn home_directory(&self) -> Result<String, String> {
        self.host.home_directory()
    }

    fn now(&self) -> Option<i64> {
        self.host.now()
    }

    fn plan_time(&self) -> Option<i64> {
        self.host.plan_time()
    }

    fn random_bytes(&self) -> Option<[u8; 16]> {
        self.host.random_bytes()
    }
}
