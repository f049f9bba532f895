//! Keeps the files that a preview's programs wrote, until the plan is applied.
//!
//! Resources receive the results of the preview. The apply runs each program again, but a program
//! that generates a key or a file name then writes files that do not match those results.

use std::{fs, io};

use anneal_provider_core::Sandbox;

use super::storage::{Manifest, PLAN, PREVIEWS, STAGED_LEVELS, Storage, copy_all};
use super::{owner, tree};

/// Maximum number of previews per stack whose files are kept. Each may hold a complete build.
const MAX_PREVIEWS: usize = 8;
/// The name of a copy until the copy is complete.
const PARTIAL: &str = "partial";

impl Storage {
    /// Saves the entries of `plan/` that differ from `before`, unless the preview `id` is saved.
    /// Returns whether the preview has saved files.
    pub(super) fn save_preview(
        &self,
        id: &str,
        before: &tree::Tree,
        sandbox: &Sandbox,
    ) -> io::Result<bool> {
        let (plan, previews) = (self.path(PLAN), self.path(PREVIEWS));
        let mut entries = owner::run_as(sandbox, || tree::scan(&plan))?;
        entries.retain(|path, entry| before.get(path) != Some(&*entry));
        let is_saved = previews.join(id).try_exists()?;
        if entries.is_empty() || is_saved {
            return Ok(is_saved);
        }
        let _lock = self.lock_files()?;
        let partial = previews.join(PARTIAL);
        tree::remove(&partial)?;
        let mut saved = Vec::new();
        for entry in tree::if_exists(fs::read_dir(&previews))?
            .into_iter()
            .flatten()
        {
            let entry = entry?;
            saved.push((entry.metadata()?.modified()?, entry.path()));
        }
        saved.sort();
        for (_, path) in saved.iter().rev().skip(MAX_PREVIEWS - 1) {
            tree::remove(path)?;
        }
        let files = partial.join("files");
        owner::create(&files, sandbox)?;
        owner::allow_passage(&partial, STAGED_LEVELS, sandbox)?;
        owner::run_as(sandbox, || copy_all(&plan, &files, &entries, sandbox))?;
        fs::rename(partial, previews.join(id))?;
        Ok(true)
    }

    /// Replaces the entries that `plan/` has gained since `before` with the preview `id`, if saved.
    /// Returns whether the preview's files were found.
    pub(super) fn restore_preview(
        &self,
        id: &str,
        before: &tree::Tree,
        sandbox: &Sandbox,
    ) -> io::Result<bool> {
        let _lock = self.lock_files()?;
        let preview = self.path(PREVIEWS).join(id);
        if !preview.try_exists()? {
            return Ok(false);
        }
        let (files, plan) = (preview.join("files"), self.path(PLAN));
        owner::assign(&files, sandbox)?;
        owner::allow_passage(&preview, STAGED_LEVELS, sandbox)?;
        owner::run_as(sandbox, || {
            let (saved, current) = (tree::scan(&files)?, tree::scan(&plan)?);
            for path in current
                .keys()
                .filter(|path| !before.contains_key(*path) && !saved.contains_key(*path))
            {
                tree::remove(&plan.join(path))?;
            }
            copy_all(&files, &plan, &saved, sandbox)
        })?;
        Ok(true)
    }

    /// Removes the files of the previews that the upload `installed` has made stale.
    pub(super) fn remove_stale_previews(&self, installed: &Manifest) -> io::Result<()> {
        if installed.is_idle {
            return Ok(());
        }
        tree::remove(&self.path(PREVIEWS))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn apply_gets_the_files_of_its_own_preview() {
        let (top, sandbox) = (tempfile::tempdir().unwrap(), Sandbox::default());
        let storage = Storage(top.path().to_owned());
        let key = storage.path(PLAN).join("key");
        fs::create_dir(storage.path(PLAN)).unwrap();
        for id in ["first", "second"] {
            fs::write(&key, id).unwrap();
            storage
                .save_preview(id, &tree::Tree::new(), &sandbox)
                .unwrap();
        }
        let rerun = storage.path(PLAN).join("rerun");
        fs::write(&rerun, "").unwrap();
        storage
            .restore_preview("first", &tree::Tree::new(), &sandbox)
            .unwrap();
        assert!(!rerun.exists());
        assert_eq!(fs::read_to_string(key).unwrap(), "first");
        let evicted = storage.restore_preview("evicted", &tree::Tree::new(), &sandbox);
        assert!(!evicted.unwrap());
    }
}
