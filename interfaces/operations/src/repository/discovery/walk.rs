//! Finds the modules and Terragrunt's units in a repository.

use std::io;
use std::path::{Path, PathBuf};

use anneal_report::exit::{Failure, Outcome};
use anneal_tf_workdir::tree::{Content, Listing};

use crate::roots_file::{FILE_NAME, Paths, RootsFile};

/// The result of a walk. Each list is sorted.
#[derive(Debug, Default)]
pub(super) struct Tree {
    pub(super) modules: Vec<PathBuf>,
    pub(super) units: Vec<PathBuf>,
    /// The directories that the walk has not entered.
    pub(super) excluded: Vec<PathBuf>,
    /// The directories below the start that have an `anneal-roots.toml`.
    nested_files: Vec<PathBuf>,
    unreadable: Vec<(PathBuf, io::Error)>,
}

impl Tree {
    /// Walks the given directory. `data_dir` is the data directory of each root.
    pub(super) fn of_scope(paths: &Paths, file: &RootsFile, data_dir: &Path) -> Outcome<Self> {
        let tree = Self::walk(paths, &paths.scope, file, data_dir);
        if let Some((path, error)) = tree.unreadable.first() {
            return Err(unreadable(paths, path, error));
        }
        if let Some(path) = tree.nested_files.first() {
            let name = paths.printable(&path.join(FILE_NAME));
            return Err(Failure::with_hint(
                format!("{name} is below the given directory, and so would have no effect"),
                format!(
                    "give that directory to the command, or move the entries to an {FILE_NAME} in \
                     the given directory, or `exclude` the directory there"
                ),
            ));
        }
        Ok(tree)
    }

    /// Returns the readable modules of the whole repository, including excluded ones.
    pub(super) fn all_modules(paths: &Paths, data_dir: &Path) -> Vec<PathBuf> {
        Self::walk(paths, Path::new(""), &RootsFile::default(), data_dir).modules
    }

    fn walk(paths: &Paths, start: &Path, file: &RootsFile, data_dir: &Path) -> Self {
        let mut tree = Self::default();
        let mut pending = vec![start.to_owned()];
        while let Some(path) = pending.pop() {
            if file.excludes(&path) {
                tree.excluded.push(path);
                continue;
            }
            let listing = match Listing::read(&paths.absolute(&path)) {
                Ok(listing) => listing,
                Err(error) => {
                    tree.unreadable.push((path, error));
                    continue;
                }
            };
            if path != start && listing.is_separate() {
                continue;
            }
            if path != start && listing.has_file(FILE_NAME) {
                tree.nested_files.push(path.clone());
            }
            let children = listing.subdirectories().map(|name| path.join(name));
            let mut children = Vec::from_iter(children.filter(|it| !it.ends_with(data_dir)));
            children.sort_by(|a, b| b.cmp(a));
            pending.extend(children);
            match listing.content() {
                Content::Module => tree.modules.push(path),
                Content::Terragrunt => tree.units.push(path),
                Content::Nothing => {}
            }
        }
        tree
    }
}

fn unreadable(paths: &Paths, path: &Path, error: &io::Error) -> Failure {
    Failure::with_hint(
        format!("cannot search {} for roots: {error}", paths.printable(path)),
        format!("make the directory readable, or add it to `exclude` in {FILE_NAME}"),
    )
}
