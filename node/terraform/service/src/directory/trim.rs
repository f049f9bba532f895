//! Removes from `apply/` the uploaded files that the file store has, and restores them for the next
//! use. Stacks never share a file on disk, so no program can reach another stack through a link.
//!
//! Generated files, and uploaded files that an action has changed, always stay.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io;
use std::path::Path;
use std::sync::LazyLock;

use anneal_planner::DirectoryStore;
use anneal_provider_core::{Sandbox, process_id::has_daemon};

use super::cache::Cache;
use super::listing::{Listing, Stored};
use super::owner;
use super::spared::NamedPaths;
use super::storage::{APPLY, Manifest, Storage, TRIMMED};
use super::tree::{self, Entry, Tree};

/// An upload that occupies fewer bytes is not worth restoring for each drift check.
const MIN_TRIMMED_BYTES: u64 = 256 << 10;

/// The content of [`TRIMMED`] while `apply/` is whole. Restored files are not synced, so they count
/// only until the host restarts.
static RESTORED: LazyLock<String> = LazyLock::new(|| {
    let boot = fs::read_to_string("/proc/sys/kernel/random/boot_id");
    format!("restored {}", boot.unwrap_or_default())
});

impl Storage {
    /// Returns whether `apply/` may lack uploaded files.
    pub(super) fn is_trimmed(&self) -> io::Result<bool> {
        let state = tree::if_exists(fs::read(self.path(TRIMMED)))?;
        Ok(state.is_some_and(|state| state != RESTORED.as_bytes()))
    }

    fn mark_trimmed(&self) -> io::Result<()> {
        let is_new = !self.path(TRIMMED).try_exists()?;
        let file = File::create(self.path(TRIMMED))?;
        // Without the mark, the next snapshot would record the missing files as deleted.
        if is_new {
            file.sync_all()?;
            File::open(&self.0)?.sync_all()?;
        }
        Ok(())
    }

    /// Removes the unchanged uploads of a destroyed stack, whose `apply/` stays for the files that
    /// its provisioners have written.
    pub(super) fn remove_uploads(&self, manifest: &Manifest, sandbox: &Sandbox) -> io::Result<()> {
        let apply = self.path(APPLY);
        let trimmable = manifest.trimmable();
        owner::run_as(sandbox, || {
            let mut entries = tree::scan(&apply)?;
            entries.retain(|path, entry| {
                trimmable.contains(&**path)
                    && !matches!(entry, Entry::Link(_))
                    && !self.is_written((path, entry), manifest, sandbox)
            });
            if occupied_bytes(&entries) < MIN_TRIMMED_BYTES {
                return Ok(());
            }
            (entries.keys().rev()).try_for_each(|path| remove_if_permitted(&apply.join(path)))
        })
    }
}

impl Manifest {
    /// Returns the files and directories that a trimmed `apply/` may lack. The root module's
    /// directory stays, because idle plugins run there.
    pub(super) fn trimmable(&self) -> BTreeSet<&Path> {
        let mut paths = self.paths();
        paths.retain(|path| !self.temporary.contains_key(*path) && !self.root.starts_with(path));
        paths
    }
}

impl Cache<'_> {
    /// Trims `apply/`, which nobody may be using. `named` returns the paths that the stack names.
    pub(super) fn trim(
        &self,
        store: &DirectoryStore,
        named: impl FnOnce() -> io::Result<NamedPaths>,
    ) -> io::Result<()> {
        let _cache_lock = self.storage.lock_cache()?;
        if store.home.is_none() {
            return Ok(());
        }
        // The store keeps only the files to which the log refers now.
        self.update_locked(store)?;
        let known = self.known()?;
        let trimmable = known.manifest.trimmable();
        let apply = self.storage.path(APPLY);
        let _files_lock = self.storage.lock_files_for(self.sandbox)?;
        let existing = owner::run_as(self.sandbox, || tree::scan(&apply))?;
        let mut entries = existing.clone();
        entries.retain(|path, entry| {
            trimmable.contains(&**path)
                && (known.entries.get(path)).is_some_and(|stored| stored.entry() == *entry)
        });
        // A daemon that a provisioner has started may open any file at any time.
        if occupied_bytes(&entries) < MIN_TRIMMED_BYTES || has_daemon(&apply) {
            return Ok(());
        }
        let spared = named()?.spare(&existing, &apply);
        entries.retain(|path, _| {
            let file = known.entries[path].file();
            !spared.contains(path) && file.is_none_or(|(id, _)| store.files.contains(id))
        });
        self.storage.mark_trimmed()?;
        owner::run_as(self.sandbox, || self.remove_unchanged(&entries, &known))
    }

    fn remove_unchanged(&self, entries: &Tree, known: &Listing) -> io::Result<()> {
        let apply = self.storage.path(APPLY);
        for (path, entry) in entries.iter().rev() {
            let target = apply.join(path);
            let is_unchanged = match known.entries[path] {
                Stored::Directory { .. } => true,
                Stored::Link(_) => false,
                // An equal size and time do not prove an equal content.
                Stored::File { id, .. } => {
                    tree::digest(&target, self.sandbox).is_ok_and(|digest| digest == id.0)
                        && !(self.storage).is_written((path, entry), &known.manifest, self.sandbox)
                }
            };
            if is_unchanged {
                remove_if_permitted(&target)?;
            }
        }
        Ok(())
    }

    /// Restores the trimmed files. Fails with `NotFound` if no member has them.
    pub(super) fn refill(&self, store: &DirectoryStore) -> io::Result<()> {
        if !self.storage.is_trimmed()? {
            return Ok(());
        }
        let _lock = self.storage.lock_cache()?;
        self.refill_locked(store)
    }

    /// Like [`Self::refill`], for a caller that holds the lock of the cache.
    pub(super) fn refill_locked(&self, store: &DirectoryStore) -> io::Result<()> {
        if !self.storage.is_trimmed()? {
            return Ok(());
        }
        let known = self.known()?;
        let trimmable = known.manifest.trimmable();
        let apply = self.storage.path(APPLY);
        self.storage.assign(self.sandbox)?;
        let existing = owner::run_as(self.sandbox, || tree::scan(&apply))?;
        let missing = Vec::from_iter(known.entries.iter().filter(|(path, stored)| {
            trimmable.contains(path.as_path()) && is_missing(&existing, path, stored)
        }));
        let files = missing.iter().filter_map(|(_, stored)| stored.file());
        (store.files).fetch(&Vec::from_iter(files.map(|(id, _)| id)))?;
        let _lock = self.storage.lock_files()?;
        self.storage.mark_used()?;
        for (path, stored) in missing {
            self.write(store, &apply, path, stored)?;
        }
        fs::write(self.storage.path(TRIMMED), &*RESTORED)
    }
}

fn remove_if_permitted(path: &Path) -> io::Result<()> {
    match tree::remove_unless_filled(path) {
        // An action has made the file's directory read-only.
        Err(error) if error.kind() == io::ErrorKind::PermissionDenied => Ok(()),
        removed => removed,
    }
}

fn occupied_bytes(entries: &Tree) -> u64 {
    entries.values().map(Entry::occupied_bytes).sum()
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
