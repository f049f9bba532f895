//! Tracks the files that functions read, so that an apply notices if a file has changed.

use std::cell::RefCell;
use std::collections::BTreeMap;

use anneal_hcl_functions::{FileKind, Host};
use anneal_hcl_host::files::LocalHost;

/// Wraps `LocalHost`, through which HCL functions read files, and records a digest of each file
/// read.
pub(crate) struct TrackingHost {
    inner: LocalHost,
    digests: RefCell<BTreeMap<String, Vec<u8>>>,
}

impl TrackingHost {
    pub(crate) fn new(inner: LocalHost) -> Self {
        let digests = RefCell::default();
        Self { inner, digests }
    }

    /// Returns the digest of each file read so far, keyed by path.
    pub(crate) fn digests(&self) -> BTreeMap<String, Vec<u8>> {
        self.digests.borrow().clone()
    }
}

impl Host for TrackingHost {
    fn read_file(&self, path: &str) -> Result<Option<Vec<u8>>, String> {
        let contents = self.inner.read_file(path)?;
        if let Some(contents) = &contents {
            let digest = blake3::hash(contents).as_bytes().to_vec();
            self.digests.borrow_mut().insert(path.to_owned(), digest);
        }
        Ok(contents)
    }

    fn file_kind(&self, path: &str) -> Result<Option<FileKind>, String> {
        self.inner.file_kind(path)
    }

    fn list_directory(&self, path: &str) -> Result<Vec<String>, String> {
        self.inner.list_directory(path)
    }

    fn working_directory(&self) -> Result<String, String> {
        self.inner.working_directory()
    }

    fn home_directory(&self) -> Result<String, String> {
        self.inner.home_directory()
    }

    fn now(&self) -> Option<i64> {
        self.inner.now()
    }

    fn plan_time(&self) -> Option<i64> {
        self.inner.plan_time()
    }

    fn random_bytes(&self) -> Option<[u8; 16]> {
        self.inner.random_bytes()
    }
}
