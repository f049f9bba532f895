//! Finds *orphans*: generated files that date from before the checkout deleted a file that a program
//! may have [read](reads).
//!
//! The checkout has no such file, but the working directory keeps it, and the next build could ship
//! what it holds of the deleted file. Neither its name nor its content tells what a file was built
//! from, so every generated file counts, and only the user can say whether the files are still needed.

use std::cell::LazyCell;
use std::io;
use std::path::{Path, PathBuf};

use super::{Copies, relocate};
use crate::directory::reads;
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
    /// the last build, unless no program has read them.
    pub(in crate::directory) fn deleted_files(&self) -> DeletedFiles {
        let Some(previous) = &self.previous else {
            return DeletedFiles::new();
        };
        let new_path = |path: &PathBuf| relocate(path, &previous.root, &self.manifest.root);
        // Only the checkout of an earlier apply has a copy of an output.
        let is_deleted = |path: &&PathBuf| {
            !self.manifest.files.contains_key(&new_path(path))
                && !previous.outputs.contains(*path)
                && !is_configuration(path)
        };
        let knows_reads = LazyCell::new(|| reads::are_recorded(&self.storage.0));
        let may_be_read =
            |path: &&PathBuf| !(reads::is_unread(&self.apply.join(path)) && *knows_reads);
        let uploaded = previous.lasting_files().map(|(path, _)| path);
        let earlier = uploaded.chain(&previous.deleted);
        let deleted = earlier.filter(is_deleted).filter(may_be_read);
        deleted.map(new_path).collect()
    }

    /// Records in `apply/` which uploaded files the plan has read. The plan's results go there too,
    /// and `plan/` does not last.
    pub(super) fn record_plan_reads(&self) -> io::Result<()> {
        for path in self.manifest.files.keys() {
            if !reads::is_new_or_unread(&self.plan.join(path)) {
                reads::record_at(&self.apply.join(path), &self.upload.apply_sandbox)?;
            }
        }
        Ok(())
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
