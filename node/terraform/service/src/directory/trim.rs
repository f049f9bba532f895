//! Removes from `apply/` the uploaded files that the file store has, and restores them for the next
//! use. Stacks never share a file on disk, so no program can reach another stack through a link.
//!
//! Generated files, and uploaded files that an action has changed, always stay.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io;
use std::path::Path;
use std::sync::LazyLock;

use anneal_changes::configuration::{DirectoryStore, StoredStack};
use anneal_provider_core::{Sandbox, process_id::has_daemon};
use serde_json::Value as Json;

use super::cache::Cache;
use super::listing::{Listing, Stored};
use super::storage::{APPLY, Manifest, Storage, TRIMMED};
use super::tree::{self, Entry, Tree};
use super::{outputs, owner};

/// An upload that occupies fewer bytes is not worth restoring for each drift check.
const MIN_TRIMMED_BYTES: u64 = 256 << 10;
/// The space that most file systems give even the smallest file, in bytes.
const BLOCK_BYTES: u64 = 4096;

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
    /// Trims `apply/`, which nobody may be using. `spared` returns the beginnings of the paths that
    /// must stay.
    pub(super) fn trim(
        &self,
        store: &DirectoryStore,
        spared: impl FnOnce() -> io::Result<Vec<String>>,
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
        let mut entries = owner::run_as(self.sandbox, || tree::scan(&apply))?;
        entries.retain(|path, entry| {
            trimmable.contains(&**path)
                && (known.entries.get(path)).is_some_and(|stored| stored.entry() == *entry)
        });
        // A daemon that a provisioner has started may open any file at any time.
        if occupied_bytes(&entries) < MIN_TRIMMED_BYTES || has_daemon(&apply) {
            return Ok(());
        }
        let spared = spared()?;
        entries.retain(|path, _| {
            let name = path.to_string_lossy();
            let file = known.entries[path].file();
            !spared.iter().any(|start| name.starts_with(start))
                && file.is_none_or(|(id, _)| store.files.contains(id))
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
    let size = |entry: &Entry| match entry {
        Entry::File { bytes, .. } => bytes.next_multiple_of(BLOCK_BYTES),
        Entry::Directory | Entry::Link(_) => BLOCK_BYTES,
    };
    entries.values().map(size).sum()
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

/// Returns the beginnings of the paths in `apply` that something outside Anneal may open at any time,
/// like a container with a mounted directory.
///
/// These are the paths that the stack's objects and provisioners name absolutely, and the directory
/// of the `root` module, which a command can hand out as `$PWD`.
pub(super) fn named_paths(stack: &StoredStack, apply: &Path, root: &Path) -> Vec<String> {
    let top = apply.to_string_lossy();
    let instances = stack.instances.iter();
    let mut pending = Vec::from_iter(instances.flat_map(|it| it.attributes.values()));
    let mut found = BTreeSet::from([root.join("").display().to_string()]);
    for instance in &stack.instances {
        let body = String::from_utf8_lossy(&instance.body);
        found.extend(body.split(&*top).skip(1).filter_map(leading_path));
    }
    while let Some(value) = pending.pop() {
        match value {
            Json::Array(items) => pending.extend(items),
            Json::Object(fields) => pending.extend(fields.values()),
            Json::String(text) => found.extend(text.split(&*top).skip(1).filter_map(leading_path)),
            _ => {}
        }
    }
    Vec::from_iter(found)
}

/// Returns the relative path with which `text` starts. Ending the path too early only spares more.
fn leading_path(text: &str) -> Option<String> {
    let is_in_path = |it: char| it.is_alphanumeric() || "/._-".contains(it);
    let path = text.split(|it| !is_in_path(it)).next()?;
    let path = outputs::resolve(Path::new(""), path.trim_start_matches('/'))?;
    Some(path.display().to_string())
}

#[cfg(test)]
mod tests {
    use anneal_changes::configuration::StoredInstance;
    use serde_json::json;

    use super::*;

    #[test]
    fn absolute_paths_are_found_inside_attributes_and_commands() {
        let attributes = json!({
            "volumes": [{"host_path": "/s/apply/app/../conf"}],
            "command": "run -v /s/apply/app/data:/data -f '/s/apply/my file' /s/other",
            "relative": "app/script",
        });
        let stack = StoredStack {
            instances: vec![StoredInstance {
                attributes: serde_json::from_value(attributes).unwrap(),
                body: r#"{"command":"ln -s /s/apply/site.conf /etc"}"#.into(),
                ..StoredInstance::default()
            }],
            ..StoredStack::default()
        };
        let named = named_paths(&stack, Path::new("/s/apply"), Path::new("app"));
        assert_eq!(named, ["app/", "app/data", "conf", "my", "site.conf"]);
    }
}
