//! Calls the impure functions with a fixed time and fixed random bytes.

use anneal_tf_functions::{Error, FileError, FileKind, Host, NoHost, lookup};
use anneal_tf_value::Value;

/// A `Host` with a fixed time, fixed random bytes and no files, so that calls are repeatable.
pub(crate) struct FixedEffects {
    /// Seconds since the Unix epoch.
    pub(crate) time: i64,
    pub(crate) random: [u8; 16],
}

impl FixedEffects {
    pub(crate) fn call(&self, name: &str, arguments: &[Value]) -> Result<Value, Error> {
        let function = lookup(name).ok_or_else(|| Error::new("the function does not exist"))?;
        function.call(arguments, self)
    }
}

impl Host for FixedEffects {
    fn read_file(&self, path: &str) -> Result<Option<Vec<u8>>, FileError> {
        NoHost.read_file(path)
    }

    fn file_kind(&self, path: &str) -> Result<Option<FileKind>, FileError> {
        NoHost.file_kind(path)
    }

    fn list_directory(&self, path: &str) -> Result<Vec<String>, FileError> {
        NoHost.list_directory(path)
    }

    fn working_directory(&self) -> Result<String, String> {
        NoHost.working_directory()
    }

    fn home_directory(&self) -> Result<String, String> {
        NoHost.home_directory()
    }

    fn now(&self) -> Option<i64> {
        Some(self.time)
    }

    fn plan_time(&self) -> Option<i64> {
        Some(self.time)
    }

    fn random_bytes(&self) -> Option<[u8; 16]> {
        Some(self.random)
    }
}
