//! Completes a directory from which release 0.5.0 has removed the uploaded files while its stack
//! was idle. The file `trimmed` marks such a directory.

use std::fs::File;
use std::io;
use std::path::Path;

use anneal_memory::DiskSpace;
use anneal_planner::DirectoryStore;

use super::cache::Cache;
use super::listing::Stored;
use super::owner;
use super::storage::{APPLY, TRIMMED};
use super::tree::{self, Entry, Tree};

impl Cache<'_> {
    /// Restores the missing files. Fails with `NotFound` if no member has them.
    pub(super) fn refill(&self, store: &DirectoryStore) -> io::Result<()> {
        if !self.is_trimmed()? {
            return Ok(());
        }
        let _lock = self.storage.lock_cache()?;
        self.refill_locked(store)
    }

    /// Restores the missing files before any request needs them, because a provisioner may have
    /// handed out their paths. Never fills the disk, and leaves lost files to the next upload.
    pub(super) fn refill_in_background(&self, store: &DirectoryStore) -> io::Result<()> {
        if !self.is_trimmed()? {
            return Ok(());
        }
        let space = DiskSpace::at(&self.storage.0)?;
        if space.after(self.known()?.bytes()).is_tight() {
            return Ok(());
        }
        tree::if_exists(self.update(store)).map(drop)
    }

    /// Like [`Self::refill`], for a caller that holds the lock of the cache.
    pub(super) fn refill_locked(&self, store: &DirectoryStore) -> io::Result<()> {
        if !self.is_trimmed()? {
            return Ok(());
        }
        let known = self.known()?;
        let uploaded = known.manifest.lasting_paths();
        let apply = self.storage.path(APPLY);
        self.storage.assign(self.sandbox)?;
        let existing = owner::run_as(self.sandbox, || tree::scan(&apply))?;
        let missing = Vec::from_iter(known.entries.iter().filter(|(path, stored)| {
            uploaded.contains(path.as_path()) && is_missing(&existing, path, stored)
        }));
        let files = missing.iter().filter_map(|(_, stored)| stored.file());
        (store.files).fetch(&Vec::from_iter(files.map(|(id, _)| id)))?;
        let lock = self.storage.lock_files()?;
        for (path, stored) in &missing {
            self.write(store, &apply, path, stored)?;
        }
        drop(lock);
        // Without the mark, a snapshot would take the files that a power loss removes for deleted.
        if !missing.is_empty() {
            rustix::fs::syncfs(File::open(&self.storage.0)?)?;
        }
        tree::remove(&self.storage.path(TRIMMED))
    }

    fn is_trimmed(&self) -> io::Result<bool> {
        self.storage.path(TRIMMED).try_exists()
    }
}

fn is_missing(existing: &Tree, path: &Path, stored: &Stored) -> bool {
    match existing.get(path) {
        // A power loss can empty a file that was just restored.
        Some(Entry::File { bytes: 0, .. }) => stored.file().is_some_and(|(_, bytes)| bytes > 0),
        Some(_) => false,
        // A file or link that an action has put in the place of a directory must stay.
        None => (path.ancestors().filter_map(|parent| existing.get(parent)))
            .all(|entry| *entry == Entry::Directory),
    }
}
