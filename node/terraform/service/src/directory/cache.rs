//! Keeps `apply/` in step with the stack's stored files.
//!
//! The log names two bundles: the *upload*, which is the directory as the last applied plan saw it,
//! and the *snapshot*, which is the directory as the last action left it. Together they give the
//! directory that any host must have. A host changes only the files that differ between that
//! directory and the last one it knew, so files that it has not stored yet are kept.

#[cfg(test)]
mod tests;

use std::fs::{self, Permissions};
use std::io;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::time::UNIX_EPOCH;

use anneal_planner::{DirectoryStore, FileId, StoredHome};
use anneal_provider_core::Sandbox;
use serde::{Deserialize, Serialize};

use super::listing::{Collector, Listing, Stored};
use super::space::Room;
use super::storage::{
    APPLY, LISTING, MANIFEST, MARKER, Manifest, STAGED, StackKey, Storage, read_json, write_json,
};
use super::tree::{self, Entry, Stamps, Tree};
use super::{owner, reads};

/// Records which stored files `apply/` has.
#[derive(Clone, Default, Serialize, Deserialize)]
pub(super) struct Marker {
    pub(super) stack: StackKey,
    cluster_id: String,
    /// The [`StoredHome::version`].
    version: u64,
    upload: Option<FileId>,
    /// The snapshot in the log, and then those that this host has taken since. The log may still
    /// accept any of them.
    snapshots: Vec<FileId>,
    /// The digest of a scan of `apply/` that has nothing new to store.
    fingerprint: String,
    /// If the upload has temporary files, the revision that needs them.
    #[serde(default)]
    temporary_until: Option<u64>,
    /// Whether no member had those files, as after a restore from a backup.
    #[serde(default)]
    lacks_temporary: bool,
}

/// A snapshot that is stored on a quorum, and that the log must now refer to.
pub struct Snapshot {
    pub id: FileId,
    pub previous: Option<FileId>,
    pub has_local_files: bool,
}

/// A stack's directory on this host, with the store from which it is rebuilt.
pub(super) struct Cache<'a> {
    pub(super) storage: &'a Storage,
    pub(super) stack: &'a StackKey,
    pub(super) sandbox: &'a Sandbox,
}

impl Cache<'_> {
    /// Brings `apply/` up to date with `store`. Does nothing if the stack has no home.
    pub(super) fn update(&self, store: &DirectoryStore) -> io::Result<()> {
        // The store may no longer have the files that an outdated directory lacks.
        self.catch_up(store)?;
        self.refill(store)
    }

    /// Like [`Self::update`], but does not [refill](super::refill) the directory.
    pub(super) fn catch_up(&self, store: &DirectoryStore) -> io::Result<()> {
        if self.is_current(store)? {
            return Ok(());
        }
        let _lock = self.storage.lock_cache()?;
        self.update_locked(store)
    }

    /// Fails if an action would run without the temporary files of its upload.
    pub(super) fn check_complete(&self, store: &DirectoryStore) -> io::Result<()> {
        let marker = self.marker()?.unwrap_or_default();
        if marker.lacks_temporary && marker.temporary_until > Some(store.settled_revision) {
            let text = "the uploaded files that Git ignores are in no backup; apply again";
            return Err(io::Error::other(text));
        }
        Ok(())
    }

    /// Removes the temporary files of an upload whose revision has converged.
    pub(super) fn remove_temporary(&self, store: &DirectoryStore) -> io::Result<()> {
        let is_due = |marker: &Marker| {
            (marker.temporary_until).is_some_and(|revision| revision <= store.settled_revision)
        };
        if !self.marker()?.as_ref().is_some_and(is_due) {
            return Ok(());
        }
        let _cache_lock = self.storage.lock_cache()?;
        let Some((mut marker, mut manifest)) = self.marker()?.filter(is_due).zip(self.manifest()?)
        else {
            return Ok(());
        };
        let _files_lock = self.storage.lock_files_for(self.sandbox)?;
        let apply = self.storage.path(APPLY);
        for (path, id) in manifest.take_temporary() {
            tree::remove_if_unchanged(&apply, &path, id.0, self.sandbox)?;
        }
        let mut known = self.known()?;
        known.take_temporary();
        write_json(&self.storage.path(MANIFEST), &manifest)?;
        write_json(&self.storage.path(LISTING), &known)?;
        (marker.temporary_until, marker.lacks_temporary) = (None, false);
        write_json(&self.storage.path(MARKER), &marker)
    }

    /// Updates a copy that no action may ask for, so that it keeps no file that the stack has deleted.
    pub(super) fn follow(&self, store: &DirectoryStore) -> io::Result<()> {
        if self.is_current(store)? {
            return Ok(());
        }
        self.storage.remove_plan_copies()?;
        self.catch_up(store)
    }

    /// Returns whether `apply/` has nothing that is not stored.
    pub(super) fn is_stored(&self) -> io::Result<bool> {
        let entries = owner::run_as(self.sandbox, || tree::scan(&self.storage.path(APPLY)))?;
        let known = self.known()?.tree();
        let is_known = |(path, entry)| known.get(path) == Some(entry);
        Ok(self.marker()?.is_some() && entries.iter().all(is_known))
    }

    fn is_current(&self, store: &DirectoryStore) -> io::Result<bool> {
        let Some(home) = &store.home else {
            return Ok(true);
        };
        // Another member on this host may have a newer replica.
        let marker = self.marker()?;
        Ok(
            marker
                .is_some_and(|it| it.cluster_id == store.cluster_id && it.version >= home.version),
        )
    }

    pub(super) fn update_locked(&self, store: &DirectoryStore) -> io::Result<()> {
        let Some(home) = &store.home else {
            return Ok(());
        };
        if self.is_current(store)? {
            return Ok(());
        }
        let found = self.marker()?;
        let is_restored = (found.as_ref()).is_some_and(|it| it.cluster_id != store.cluster_id);
        let mut marker = found.unwrap_or_default();
        let position = home.snapshot.map_or(Some(0), |id| {
            marker.snapshots.iter().position(|known| *known == id)
        });
        // A restored log may be older than the directory.
        let has_snapshot = position.is_some() && !(is_restored && home.version < marker.version);
        if !has_snapshot || marker.upload != home.upload {
            let load = |id| Listing::load(&*store.files, id);
            let upload = home.upload.map(load).transpose()?;
            let listing = match upload {
                Some(upload) if has_snapshot && self.install_staged(&upload)? => upload,
                upload => self.restore(store, combine(store, home, upload)?, is_restored)?,
            };
            let Manifest {
                temporary,
                files,
                revision,
                ..
            } = &listing.manifest;
            marker.temporary_until = (!temporary.is_empty()).then_some(*revision);
            marker.lacks_temporary = temporary.keys().any(|path| !files.contains_key(path));
            marker.fingerprint.clear();
            self.remember(listing)?;
        }
        match position.filter(|_| has_snapshot) {
            Some(position) => drop(marker.snapshots.drain(..position)),
            None => marker.snapshots = Vec::from_iter(home.snapshot),
        }
        (marker.version, marker.upload) = (home.version, home.upload);
        self.write_marker(store, marker)
    }

    /// Stores the changes of `apply/`. `read` returns the current store, and `record` puts a snapshot
    /// into the log. Returns the files that have begun to exist only on this host.
    pub(super) fn capture(
        &self,
        read: impl Fn() -> DirectoryStore,
        room: impl FnOnce() -> io::Result<Room>,
        record: impl FnOnce(Snapshot) -> io::Result<()>,
    ) -> io::Result<Vec<String>> {
        let _lock = self.storage.lock_cache()?;
        let store = read();
        self.update_locked(&store)?;
        self.refill_locked(&store)?;
        let Some(manifest) = self.manifest()? else {
            return Ok(Vec::new());
        };
        let apply = self.storage.path(APPLY);
        let (entries, stamps) = owner::run_as(self.sandbox, || tree::scan_stamped(&apply))?;
        let (mut marker, scanned) = (
            self.marker()?.unwrap_or_default(),
            fingerprint(&entries, &stamps),
        );
        let is_stored =
            |home: &&StoredHome| home.snapshot.is_none_or(|id| store.files.contains(id));
        let stored = store.home.as_ref().filter(is_stored);
        if marker.fingerprint == scanned && stored.is_some() {
            return Ok(Vec::new());
        }
        let known = self.known()?;
        let collector = Collector {
            files: &*store.files,
            sandbox: self.sandbox,
            known: &known,
            is_verified: &|path, id| known.has_content(stamps[path], id),
            room: room()?,
        };
        let mut listing = collector.collect(manifest, &entries, |_| &apply)?;
        // The log may still accept a snapshot that differs from `known`.
        let is_settled = stored.is_some_and(|home| marker.snapshots == home.snapshot.as_slice());
        if !(is_settled && listing.has_same_files(&known)) {
            let id = listing.commit(&*store.files)?;
            marker.snapshots.push(id);
            self.write_marker(&store, marker.clone())?;
            record(Snapshot {
                id,
                previous: store.home.as_ref().and_then(|home| home.snapshot),
                has_local_files: !listing.local_files.is_empty(),
            })?;
        }
        listing.mark_verified(&stamps);
        write_json(&self.storage.path(LISTING), &listing)?;
        marker.fingerprint = scanned;
        self.write_marker(&store, marker)?;
        Ok(Vec::from_iter(&listing.local_files - &known.local_files))
    }

    /// Returns the listing that `apply/` last had in common with the store.
    pub(super) fn known(&self) -> io::Result<Listing> {
        let known = match self.marker()? {
            Some(_) => read_json(&self.storage.path(LISTING))?,
            None => None,
        };
        Ok(known.unwrap_or_default())
    }

    /// Records that `apply/` has `listing`. The next snapshot reports this host's local files.
    fn remember(&self, mut listing: Listing) -> io::Result<()> {
        (listing.plan, listing.manifest.stack) = (None, self.stack.clone());
        listing.local_files.clear();
        listing.verified = self.known()?.verified;
        write_json(&self.storage.path(LISTING), &listing)
    }

    /// Returns the manifest of `apply/`, if that directory exists and belongs to the stack.
    fn manifest(&self) -> io::Result<Option<Manifest>> {
        let manifest = self.storage.manifest()?;
        Ok(manifest.filter(|it| it.stack == *self.stack && self.storage.path(APPLY).is_dir()))
    }

    fn marker(&self) -> io::Result<Option<Marker>> {
        let marker = read_json::<Marker>(&self.storage.path(MARKER))?;
        Ok(marker.filter(|it| it.stack == *self.stack && self.storage.path(APPLY).is_dir()))
    }

    fn write_marker(&self, store: &DirectoryStore, marker: Marker) -> io::Result<()> {
        let marker = Marker {
            stack: self.stack.clone(),
            cluster_id: store.cluster_id.clone(),
            ..marker
        };
        write_json(&self.storage.path(MARKER), &marker)
    }

    /// Installs `upload` from the files that its plan has staged on this host, if it has. Those
    /// include the files that are too large for the store.
    fn install_staged(&self, upload: &Listing) -> io::Result<bool> {
        let (id, installed) = (&upload.manifest.id, self.manifest()?.map(|it| it.id));
        let base = upload.plan.as_ref().and_then(|plan| plan.upload.as_ref());
        if base.is_none() || base == installed.as_ref() {
            self.storage.install(id, self.stack.id, self.sandbox)?;
        }
        Ok(self.manifest()?.is_some_and(|manifest| manifest.id == *id))
    }

    /// Makes `apply/` contain `target`. Can be repeated after a crash.
    fn restore(
        &self,
        store: &DirectoryStore,
        mut target: Listing,
        keeps_copy: bool,
    ) -> io::Result<Listing> {
        let (storage, sandbox, apply) = (self.storage, self.sandbox, self.storage.path(APPLY));
        let mut known = self.known()?;
        let temporary = Vec::from_iter(target.manifest.temporary.values().copied());
        if target.manifest.revision <= store.settled_revision {
            target.take_temporary();
        } else if tree::if_exists(store.files.fetch(&temporary))?.is_none() {
            // The manifest keeps the names, which make the next plan upload the files again.
            target.manifest.temporary = target.take_temporary();
        }
        let files = target.entries.values().filter_map(Stored::file);
        store
            .files
            .fetch(&Vec::from_iter(files.map(|file| file.0)))?;
        let _lock = storage.lock_files_for(sandbox)?;
        let previous = storage.manifest()?.unwrap_or_default();
        let is_foreign = previous.stack.id != self.stack.id;
        storage.retain_deleted(&previous, self.stack.id, sandbox)?;
        if keeps_copy {
            storage.retain(self.stack.id, sandbox)?;
            known = Listing::default();
        }
        owner::create(&apply, sandbox)?;
        let existing = owner::run_as(sandbox, || tree::scan(&apply))?;
        for (path, entry) in existing.iter().rev() {
            let was_stored = known
                .entries
                .get(path)
                .is_some_and(|it| it.entry() == *entry);
            let is_obsolete = is_foreign || was_stored || previous.files.contains_key(path);
            if is_obsolete && !target.entries.contains_key(path) {
                owner::run_as(sandbox, || tree::remove_unless_filled(&apply.join(path)))?;
            }
        }
        for (path, stored) in &target.entries {
            let is_present = existing.contains_key(path) && known.entries.get(path) == Some(stored);
            if !is_present {
                self.write(store, &apply, path, stored)?;
            } else {
                // The programs of another host may have read the file.
                reads::record_at(&apply.join(path), sandbox)?;
            }
        }
        owner::run_as(sandbox, || {
            target.manifest.set_directory_modes(&apply, &previous)
        })?;
        storage.remove_stale_previews(&target.manifest)?;
        let manifest = Manifest {
            stack: self.stack.clone(),
            ..target.manifest.clone()
        };
        write_json(&storage.path(MANIFEST), &manifest)?;
        storage.discard(&storage.path(STAGED).join(&manifest.id))?;
        Ok(target)
    }

    pub(super) fn write(
        &self,
        store: &DirectoryStore,
        apply: &Path,
        path: &Path,
        stored: &Stored,
    ) -> io::Result<()> {
        let sandbox = self.sandbox;
        let (id, modified, mode) = match stored {
            Stored::File {
                id, modified, mode, ..
            } => (id, modified, mode),
            Stored::Link(_) => {
                let copy = || tree::copy(Path::new(""), apply, path, &stored.entry(), sandbox);
                return owner::run_as(sandbox, copy);
            }
            Stored::Directory { mode } => {
                return owner::run_as(sandbox, || {
                    tree::create_directory(apply, path)?;
                    // The owner must be able to add the directory's entries.
                    fs::set_permissions(apply.join(path), Permissions::from_mode(mode | 0o700))
                });
            }
        };
        // The namespace's user cannot read the store.
        let mut file = owner::run_as(sandbox, || tree::begin_file(apply))?;
        store.files.copy_to(*id, &mut file)?;
        owner::run_as(sandbox, || {
            file.set_modified(UNIX_EPOCH + *modified)?;
            file.set_permissions(Permissions::from_mode(*mode))?;
            // Starting a program fails while its file is open for writing.
            drop(file);
            tree::finish(apply, path)
        })
    }
}

/// Returns the directory that the stack's `upload` and its snapshot describe together.
pub(super) fn combine(
    store: &DirectoryStore,
    home: &StoredHome,
    upload: Option<Listing>,
) -> io::Result<Listing> {
    let included = upload.as_ref().and_then(|it| it.plan.as_ref()?.snapshot);
    let newer = home.snapshot.filter(|id| Some(*id) != included);
    let snapshot = newer.map(|id| Listing::load(&*store.files, id));
    match (snapshot.transpose()?, upload) {
        (Some(snapshot), Some(upload)) => Ok(snapshot.with_upload(upload)),
        (snapshot, upload) => (snapshot.or(upload)).ok_or_else(|| io::ErrorKind::NotFound.into()),
    }
}

fn fingerprint(entries: &Tree, stamps: &Stamps) -> String {
    let mut hasher = blake3::Hasher::new();
    for (path, entry) in entries {
        hasher.update(path.as_os_str().as_encoded_bytes());
        match entry {
            Entry::Directory => hasher.update(b"\0d"),
            Entry::Link(target) => hasher
                .update(b"\0l")
                .update(target.as_os_str().as_encoded_bytes()),
            Entry::File {
                bytes,
                modified,
                mode,
            } => {
                let modified = modified.duration_since(UNIX_EPOCH).unwrap_or_default();
                stamps[path].hash(&mut hasher);
                (hasher.update(b"\0f").update(&bytes.to_le_bytes()))
                    .update(&modified.as_nanos().to_le_bytes())
                    .update(&mode.to_le_bytes())
            }
        };
        hasher.update(b"\0");
    }
    hasher.finalize().to_string()
}
