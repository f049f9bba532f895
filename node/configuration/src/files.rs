//! The files that functions can read, and a record of the files that they have read.

mod upload;

use std::cell::RefCell;
use std::collections::BTreeMap;

use anneal_hcl_functions::{FileError, FileKind, Host};
use anneal_hcl_host::files::LocalHost;

pub(crate) use self::upload::UploadView;

/// Gives HCL functions access to a stack's files. Records a digest of each file read, so that an
/// apply notices if a file has changed.
pub(crate) struct TrackingHost {
    inner: LocalHost,
    /// `None` if the stack uses the user's own directory.
    upload: Option<UploadView>,
    digests: RefCell<BTreeMap<String, Vec<u8>>>,
}

impl TrackingHost {
    pub(crate) fn new(inner: LocalHost, upload: Option<UploadView>) -> Self {
        Self {
            inner,
            upload,
            digests: RefCell::default(),
        }
    }

    /// Returns the digest of each file read so far, keyed by path. Includes `.`, with an empty
    /// digest, if a function has looked for a file, because that result needs the directory too.
    pub(crate) fn digests(&self) -> BTreeMap<String, Vec<u8>> {
        self.digests.borrow().clone()
    }

    fn record_search(&self) {
        self.digests.borrow_mut().entry(".".to_owned()).or_default();
    }
}

impl Host for TrackingHost {
    fn read_file(&self, path: &str) -> Result<Option<Vec<u8>>, FileError> {
        let contents = match &self.upload {
            Some(upload) => upload.read_file(&self.inner, path)?,
            None => self.inner.read_file(path)?,
        };
        if let Some(contents) = &contents {
            let digest = blake3::hash(contents).as_bytes().to_vec();
            self.digests.borrow_mut().insert(path.to_owned(), digest);
        } else {
            self.record_search();
        }
        Ok(contents)
    }

    fn file_kind(&self, path: &str) -> Result<Option<FileKind>, FileError> {
        self.record_search();
        match &self.upload {
            Some(upload) => upload.file_kind(&self.inner, path),
            None => self.inner.file_kind(path),
        }
    }

    fn is_directory(&self, path: &str) -> Result<bool, FileError> {
        self.record_search();
        match &self.upload {
            Some(upload) => upload.is_directory(&self.inner, path),
            None => self.inner.is_directory(path),
        }
    }

    fn list_directory(&self, path: &str) -> Result<Vec<String>, FileError> {
        match &self.upload {
            Some(upload) => upload.list_directory(&self.inner, path),
            None => self.inner.list_directory(path),
        }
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
