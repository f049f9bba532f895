//! Adds the files that a configuration reads to the upload, and records the paths that the
//! configuration looks for.

use std::cell::{OnceCell, RefCell};
use std::fs;
use std::path::{Path, PathBuf};

use anneal_hcl_functions::{FileError, FileKind, Host, NoHost};
use anneal_hcl_host::files::{LocalHost, Phase};
use anneal_hcl_syntax::Diagnostic;
use anneal_proto::v1::inventory_entry::Kind;

use super::normalized;
use super::walk::Selection;

/// Stands for the top of the member's working directory. An absolute path that `abspath` did not
/// produce refers to the member's host, and so must not match a file of this machine.
const REPORTED_TOP: &str = "/anneal-working-directory";
const REPORTED_HOME: &str = "/anneal-home-directory";

pub(super) struct RecordingHost {
    selection: RefCell<Selection>,
    top: PathBuf,
    /// The path of the root module, relative to `top`.
    root: PathBuf,
    /// The first reason why the upload is impossible, such as its size.
    failure: OnceCell<Diagnostic>,
}

impl RecordingHost {
    pub(super) fn new(selection: Selection, top: &Path, root: &Path) -> Self {
        Self {
            selection: RefCell::new(selection),
            top: top.to_owned(),
            root: root.to_owned(),
            failure: OnceCell::new(),
        }
    }

    pub(super) fn finish(self) -> Result<Selection, Diagnostic> {
        match self.failure.into_inner() {
            Some(failure) => Err(failure),
            None => Ok(self.selection.into_inner()),
        }
    }

    /// Adds the file or the directory tree at `path`, which is the value of the argument `argument`.
    /// For a command line, adds the paths that its words name.
    pub(super) fn add_argument(&self, argument: &str, value: &str) {
        if !argument.contains("command") {
            return self.add_tree(value, argument != "working_dir");
        }
        let words = value.split(|c: char| c.is_whitespace() || "\"'=;&|<()".contains(c));
        for word in words.filter(|word| word.contains("../") || word.starts_with(REPORTED_TOP)) {
            // A pattern needs the directory in which the shell expands the pattern.
            let end = word
                .find(['*', '?', '['])
                .and_then(|end| word[..end].rfind('/'));
            self.add_tree(&word[..end.unwrap_or(word.len())], false);
        }
    }

    /// A command that runs at the top of the repository rarely reads the whole repository, so an
    /// ancestor of the root module is added only if `may_be_ancestor` is set.
    fn add_tree(&self, path: &str, may_be_ancestor: bool) {
        let _ = self.select(path, |selection, name| {
            if !may_be_ancestor && self.root.starts_with(name) {
                return Ok(());
            }
            selection.add_path(name)
        });
    }

    /// Calls `change` with the name that `path` has in the upload.
    fn select<T>(
        &self,
        path: &str,
        change: impl FnOnce(&mut Selection, &Path) -> Result<T, Diagnostic>,
    ) -> Result<T, FileError> {
        let name = match Path::new(path).strip_prefix(REPORTED_TOP) {
            Ok(name) => normalized(name),
            Err(_) => normalized(&self.root.join(path)),
        };
        if name.is_absolute() || name.starts_with("..") || self.failure.get().is_some() {
            return Err(unavailable());
        }
        change(&mut self.selection.borrow_mut(), &name).map_err(|failure| {
            let _ = self.failure.set(failure);
            unavailable()
        })
    }

    /// Returns what is at `path` and its name, and adds the path to the upload if it is a file.
    fn add_file(&self, path: &str) -> Result<Option<(FileKind, PathBuf)>, FileError> {
        let (kind, name) = self.select(path, |selection, name| {
            let kind = selection.examine(name)?;
            if kind == Kind::UnreadFile {
                selection.add_path(name)?;
            }
            Ok((kind, name.to_owned()))
        })?;
        match kind {
            Kind::Absent => Ok(None),
            Kind::UnreadFile => Ok(Some((FileKind::File, name))),
            Kind::Directory | Kind::UnreadDirectory => Ok(Some((FileKind::Directory, name))),
            _ => Err(unavailable()),
        }
    }
}

/// Returns the absolute path at which expressions see the upload's directory `name`.
pub(super) fn reported(name: &Path) -> String {
    normalized(&Path::new(REPORTED_TOP).join(name))
        .display()
        .to_string()
}

/// The member reports the reason, when its plan reads the same path.
fn unavailable() -> FileError {
    FileError::Unavailable("the path cannot be uploaded".to_owned())
}

impl Host for RecordingHost {
    fn read_file(&self, path: &str) -> Result<Option<Vec<u8>>, FileError> {
        let Some((_, name)) = self.add_file(path)? else {
            return Ok(None);
        };
        LocalHost::new(&self.top, Phase::Plan).read_file(&name.to_string_lossy())
    }

    fn file_kind(&self, path: &str) -> Result<Option<FileKind>, FileError> {
        Ok(self.add_file(path)?.map(|(kind, _)| kind))
    }

    fn is_directory(&self, path: &str) -> Result<bool, FileError> {
        match self.select(path, Selection::examine)? {
            Kind::Directory | Kind::UnreadDirectory => Ok(true),
            Kind::Absent | Kind::UnreadFile | Kind::ExcludedFile => Ok(false),
            _ => Err(unavailable()),
        }
    }

    fn list_directory(&self, path: &str) -> Result<Vec<String>, FileError> {
        self.select(path, |selection, name| {
            let Ok(entries) =
                fs::read_dir(self.top.join(name)).and_then(Iterator::collect::<Result<Vec<_>, _>>)
            else {
                return Ok(Err(unavailable()));
            };
            let children = entries.iter().map(fs::DirEntry::file_name);
            selection.list(name, children).map(Ok)
        })?
    }

    fn working_directory(&self) -> Result<String, String> {
        Ok(reported(&self.root))
    }

    fn home_directory(&self) -> Result<String, String> {
        Ok(REPORTED_HOME.to_owned())
    }

    fn now(&self) -> Option<i64> {
        NoHost.now()
    }

    fn plan_time(&self) -> Option<i64> {
        NoHost.plan_time()
    }

    fn random_bytes(&self) -> Option<[u8; 16]> {
        NoHost.random_bytes()
    }
}
