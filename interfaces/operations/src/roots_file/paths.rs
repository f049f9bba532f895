//! Converts between the forms of a path. Roots are named by their paths from the repository's top.

use std::io;
use std::path::{Path, PathBuf};

use anneal_report::exit::{Failure, Outcome};
use anneal_tf_workdir::identity::Repository;

use crate::context::Context;

pub(crate) struct Paths {
    pub(crate) repository: Repository,
    /// The directory below which the roots are.
    pub(crate) scope: PathBuf,
    /// Canonical.
    working_directory: PathBuf,
}

impl Paths {
    pub(crate) fn new(ctx: &Context<'_>, directory: &Path) -> Outcome<Self> {
        let directory = if directory.as_os_str().is_empty() {
            Path::new(".")
        } else {
            directory
        };
        let find = || -> io::Result<Self> {
            let absolute = ctx.environment.enter(directory)?.path(".").canonicalize()?;
            let repository = Repository::of(&absolute)?;
            Ok(Self {
                scope: relative(&repository.top, &absolute),
                working_directory: ctx.path(".").canonicalize()?,
                repository,
            })
        };
        find().map_err(|error| {
            let directory = directory.display();
            Failure::new(format!("cannot use the directory {directory}: {error}"))
        })
    }

    pub(crate) fn absolute(&self, path: &Path) -> PathBuf {
        PathBuf::from_iter(self.repository.top.iter().chain(path))
    }

    /// Returns `path` as a report names it.
    pub(crate) fn shown(&self, path: &Path) -> String {
        let path = relative(&self.working_directory, &self.absolute(path));
        if path.as_os_str().is_empty() {
            return ".".to_owned();
        }
        path.to_string_lossy().into_owned()
    }

    /// Returns `path` as a message names it.
    pub(crate) fn printable(&self, path: &Path) -> String {
        anneal_tf_syntax::printable(&self.shown(path))
    }
}

/// Returns the path from one canonical path to another.
fn relative(from: &Path, to: &Path) -> PathBuf {
    let common = from.iter().zip(to).take_while(|(a, b)| a == b).count();
    let parents = from.iter().skip(common).map(|_| "..".as_ref());
    parents.chain(to.iter().skip(common)).collect()
}
