//! Finds *orphans*: generated files that date from before the checkout deleted a file.
//!
//! The checkout has no such file, but the working directory keeps it, and the next build could ship
//! what it holds of the deleted file. Neither its name nor its content tells what a file was built
//! from, so every generated file counts, and only the user can say whether the files are still needed.

use std::path::{Path, PathBuf};

use super::{Copies, relocate};
use crate::directory::storage::DeletedFiles;
use crate::directory::tree::Entry;

/// The ends of the names of the files that Terraform's language defines. No build reads them.
const CONFIGURATION_SUFFIXES: [&str; 7] = [
    ".terraform.lock.hcl",
    ".tf",
    ".tf.json",
    ".tftest.hcl",
    ".tofu",
    ".tofu.json",
    ".tofutest.hcl",
];

/// The orphans of a working directory, and the deletions that they predate. Neither list is empty.
/// A path in the root module is relative to that module, and any other path to the repository.
pub(crate) struct Orphans {
    pub(crate) generated: Vec<PathBuf>,
    pub(crate) deleted: Vec<PathBuf>,
}

impl Copies<'_> {
    /// Returns the files that this upload drops, and those that earlier uploads have dropped since
    /// the last build.
    pub(in crate::directory) fn deleted_files(&self) -> DeletedFiles {
        let Some(previous) = &self.previous else {
            return DeletedFiles::new();
        };
        let uploaded = previous.lasting_files().map(|(path, _)| path);
        let earlier = uploaded.chain(&previous.deleted);
        // Only the checkout of an earlier apply has a copy of an output.
        let sources = earlier.filter(|path| !previous.outputs.contains(*path));
        sources
            .map(|path| relocate(path, &previous.root, &self.manifest.root))
            .filter(|path| !self.manifest.files.contains_key(path) && !is_configuration(path))
            .collect()
    }

    /// Returns the generated files that the plan has from `apply/`, unless no file is `deleted`.
    pub(in crate::directory) fn find_orphans(&self, deleted: &DeletedFiles) -> Option<Orphans> {
        if deleted.is_empty() {
            return None;
        }
        let shorten = |path: &PathBuf| {
            let inner = path.strip_prefix(&self.manifest.root);
            inner.unwrap_or(path).to_owned()
        };
        // The state describes the outputs, so a plan shows their changes.
        let generated = self.prepared.iter().filter(|(path, entry)| {
            **entry != Entry::Directory
                && !self.manifest.files.contains_key(*path)
                && !self.upload.outputs.contains(*path)
        });
        let generated = Vec::from_iter(generated.map(|(path, _)| shorten(path)));
        (!generated.is_empty()).then(|| Orphans {
            generated,
            deleted: deleted.iter().map(shorten).collect(),
        })
    }
}

fn is_configuration(path: &Path) -> bool {
    let name = path.to_string_lossy();
    CONFIGURATION_SUFFIXES.iter().any(|end| name.ends_with(end))
}
