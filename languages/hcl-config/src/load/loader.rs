//! The interface through which the module tree obtains files.

use std::collections::BTreeMap;

use anneal_hcl_syntax::{Diagnostic, Source};

use crate::address::ModulePath;
use crate::decode::select_files;

/// Supplies the files of modules. Directories are relative to the root module, which is `.`.
/// Errors need no span.
pub trait ModuleLoader {
    /// Returns the files of a directory that [`select_files`] chooses, in that order. Each source
    /// is named by its path from the root module. Not called again after a success.
    fn read(&mut self, directory: &str) -> Result<Vec<Source>, Diagnostic>;

    /// Makes a module available whose source is not a local path.
    fn install(&mut self, request: &ModuleRequest<'_>) -> Result<ModuleLocation, Diagnostic>;

    /// Receives the directory of each call whose source is a local path.
    fn record_local(&mut self, _request: &ModuleRequest<'_>, _directory: &str) {}

    /// Returns the secret for a root variable that no source sets, in the format of `TF_VAR_name`.
    /// The variable becomes sensitive.
    fn secret(&self, _variable: &str) -> Option<&str> {
        None
    }
}

/// A module call with its evaluated `source` and `version`.
#[derive(Clone, Copy, Debug)]
pub struct ModuleRequest<'a> {
    pub path: &'a ModulePath,
    pub source: &'a str,
    pub version: Option<&'a str>,
}

/// The directories of an installed module.
#[derive(Clone, Debug)]
pub struct ModuleLocation {
    pub directory: String,
    /// The root of the download: `directory` or an ancestor. Local sources cannot leave it.
    pub package: String,
}

/// Serves modules from files in memory. A source that is not local names a directory directly.
#[derive(Clone, Debug, Default)]
pub struct MemoryLoader {
    /// The files of each directory, by name.
    directories: BTreeMap<String, BTreeMap<String, Source>>,
}

impl MemoryLoader {
    /// Creates a loader from paths such as `m/main.tf`, and their contents.
    pub fn new<P: AsRef<str>, T: Into<String>>(files: impl IntoIterator<Item = (P, T)>) -> Self {
        let mut loader = Self::default();
        for (path, text) in files {
            let path = path.as_ref();
            let (directory, name) = path.rsplit_once('/').unwrap_or((".", path));
            let files = loader.directories.entry(directory.to_owned()).or_default();
            files.insert(name.to_owned(), Source::new(path, text));
        }
        loader
    }
}

impl ModuleLoader for MemoryLoader {
    fn read(&mut self, directory: &str) -> Result<Vec<Source>, Diagnostic> {
        let missing = || Diagnostic::error(format!("module directory {directory} does not exist"));
        let files = self.directories.get(directory).ok_or_else(missing)?;
        let names = select_files(files.keys().map(String::as_str));
        Ok(names.into_iter().map(|name| files[name].clone()).collect())
    }

    fn install(&mut self, request: &ModuleRequest<'_>) -> Result<ModuleLocation, Diagnostic> {
        Ok(ModuleLocation {
            directory: request.source.to_owned(),
            package: request.source.to_owned(),
        })
    }
}
