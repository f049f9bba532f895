//! Prepares `plan/`, the copy of a stack's files in which plans run, or a temporary copy in its
//! place. After a plan, stages the files that differ from `apply/`, the copy in which actions run.

mod differences;
mod orphans;

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use anneal_definition::Files;
use anneal_planner::{DirectoryStore, FileId};
use anneal_proto::v1;
use anneal_provider_core::Sandbox;
use anneal_provider_core::activity;

pub(crate) use self::orphans::Orphans;
use super::cache::Cache;
use super::handover::{Source, retarget};
use super::head::Pin;
use super::layout::Layout;
use super::listing::{Collector, Listing, PlannedFrom, Stored};
use super::owner;
use super::plan_copy::PlanCopy;
use super::previews::PlanFiles;
use super::space::Room;
use super::storage::{APPLY, DeletedFiles, FileMetadata, Manifest, StackKey, Storage, file_hasher};
use super::tree::{self, Entry, Stamps, Tree, digest};

/// The old path and the entry of each part of `apply/` that is kept, by its new path.
type Survivors = BTreeMap<PathBuf, (PathBuf, Entry)>;

pub(super) struct Upload<'a> {
    pub(super) stack: StackKey,
    /// The revision that applying the upload creates.
    pub(super) revision: u64,
    /// See [`super::outputs`]. These files stay, whether or not a checkout has them.
    pub(super) outputs: BTreeSet<PathBuf>,
    /// Whether the other generated files are left behind.
    pub(super) is_clean: bool,
    pub(super) layout: Layout,
    pub(super) files: &'a Files,
    pub(super) metadata: &'a [v1::FileMetadata],
    pub(super) directories: BTreeSet<&'a Path>,
    /// See [`Manifest::private_directories`].
    pub(super) private_directories: BTreeMap<&'a Path, u32>,
    pub(super) is_destroy: bool,
    /// The sandbox of the plan, whose user owns the plan's copy.
    pub(super) sandbox: &'a Sandbox,
    /// The sandbox whose user owns all other files. Differs from `sandbox` for the plan user.
    pub(super) apply_sandbox: Sandbox,
    pub(super) executables: BTreeSet<&'a str>,
    pub(super) store: &'a DirectoryStore,
    /// Whether to wait for `plan/`, instead of using a temporary copy.
    pub(super) waits: bool,
}

/// The files that a plan has staged.
pub(super) struct Staged {
    pub(super) upload: String,
    /// The bundle with the files, if the log must refer to a new one.
    pub(super) bundle: Option<FileId>,
}

pub(super) struct Copies<'a> {
    pub(super) plan: PathBuf,
    pub(super) apply: PathBuf,
    storage: Storage,
    upload: Upload<'a>,
    manifest: Manifest,
    /// The list of uploaded files that are currently installed in `apply/`. `None` if `apply/` is
    /// missing or belongs to another stack, or if the stack has moved to another host.
    previous: Option<Manifest>,
    /// The entries of `plan/` that were copied from the same path in `apply/`.
    inherited: Tree,
    /// The uploaded files in whose place `plan/` has the version that an apply has modified.
    pub(super) modified: Vec<String>,
    /// The files that an apply has modified, and of which `plan/` has the uploaded version.
    pub(super) reverted: Vec<PathBuf>,
    /// The inherited files that the client has touched or checked out again.
    touched: BTreeSet<PathBuf>,
    /// The entries of `plan/` before the plan started.
    prepared: Tree,
    prepared_stamps: Stamps,
    /// Whether `apply/` lacks uploaded files that no member has any longer.
    pub(super) is_incomplete: bool,
    copy: PlanCopy,
}

impl<'a> Copies<'a> {
    /// Selects the plan's directory, and rebuilds it from the files in `upload`.
    ///
    /// `pin` identifies the files of the stack's current revision. Pass `None` unless those files
    /// are on this host or in the file store.
    pub(super) fn prepare(
        storage: Storage,
        upload: Upload<'a>,
        mut pin: Option<&Pin>,
    ) -> io::Result<Self> {
        let sandbox = upload.sandbox;
        let copy = PlanCopy::acquire(&storage, sandbox, upload.waits)?;
        let mut is_incomplete = false;
        let _operation = activity::begin("preparing the working directory");
        let store = upload.store;
        if store.home.is_some() {
            let cache = upload.cache(&storage);
            // If no member has the files, the plan reports their loss and starts afresh.
            pin = tree::if_exists(cache.catch_up(store))?.and(pin);
            // The upload replaces those files, so their loss need not cost the generated files.
            is_incomplete = tree::if_exists(cache.refill(store))?.is_none();
        } else if let Some(pin) = pin {
            storage.install(&pin.upload, upload.stack.id, &upload.apply_sandbox)?;
        }
        let _files_lock = storage.lock_files_for(&upload.apply_sandbox)?;
        let is_usable = pin.is_some() && storage.path(APPLY).is_dir();
        let previous = storage.manifest()?;
        let mut copies = Self {
            plan: copy.path.clone(),
            apply: storage.path(APPLY),
            manifest: upload.manifest(),
            previous: previous.filter(|it| is_usable && it.stack == upload.stack),
            storage,
            upload,
            inherited: Tree::new(),
            modified: Vec::new(),
            reverted: Vec::new(),
            touched: BTreeSet::new(),
            prepared: Tree::new(),
            prepared_stamps: Stamps::new(),
            is_incomplete,
            copy,
        };
        owner::create(&copies.plan, sandbox)?;
        let known = copies.upload.cache(&copies.storage).known()?;
        (copies.prepared, copies.prepared_stamps) = owner::run_as(sandbox, || {
            copies.omit_returned_outputs();
            copies.rebuild_plan(&known)
        })?;
        Ok(copies)
    }

    /// Takes the outputs out of the upload that the client only has because an apply returned them.
    fn omit_returned_outputs(&mut self) {
        let (upload, Some(previous)) = (&self.upload, &self.previous) else {
            return;
        };
        for path in (upload.outputs.iter()).filter(|it| !previous.files.contains_key(*it)) {
            let name = path.strip_prefix(&upload.layout.prefix).ok();
            if let Some(content) = name.and_then(|name| upload.files.get(name.to_str()?))
                && digest(&self.apply.join(path), &upload.apply_sandbox).ok()
                    == Some(blake3::hash(content))
            {
                self.manifest.files.remove(path);
                self.manifest.metadata.remove(path);
            }
        }
    }

    pub(super) fn plan_files(&self) -> PlanFiles<'_> {
        PlanFiles {
            storage: &self.storage,
            top: &self.plan,
            before: &self.prepared,
            sandbox: self.upload.sandbox,
        }
    }

    pub(super) fn is_temporary(&self) -> bool {
        self.copy.is_temporary()
    }

    /// Returns whether `apply/` contains the files of the stack's earlier applies.
    pub(super) fn has_earlier_files(&self) -> bool {
        self.previous.is_some()
    }

    pub(super) fn is_clean(&self) -> bool {
        self.upload.is_clean
    }

    /// Returns whether the upload changes or drops a file that an action may be reading. No action
    /// reads the configuration's own files.
    pub(super) fn replaces_files(&self) -> bool {
        let mut applied = self.previous.iter().flat_map(|previous| &previous.files);
        applied.any(|(path, digest)| {
            self.manifest.files.get(path) != Some(digest)
                && path
                    .extension()
                    .is_none_or(|end| end != "tf" && end != "tofu")
        })
    }

    pub(super) fn needs_destroy_upload(&self) -> bool {
        (self.previous.as_ref()).is_none_or(|previous| {
            previous.files != self.manifest.files || !previous.has_destroy_provisioner
        })
    }

    pub(super) fn has_temporary_files(&self) -> bool {
        !self.manifest.temporary.is_empty()
    }

    pub(super) fn layout(&self) -> &Layout {
        &self.upload.layout
    }

    pub(super) fn mark_destroyed(&self) -> io::Result<()> {
        self.storage.mark_destroyed(&self.upload.stack)
    }

    /// Returns the entries of `apply/` to carry over to the new upload, and the stamps of its files.
    fn survivors(&self) -> io::Result<(Survivors, Stamps)> {
        let mut survivors = BTreeMap::new();
        let Some(previous) = &self.previous else {
            return Ok(Default::default());
        };
        let uploaded = previous.paths();
        let scan = || tree::scan_stamped(&self.apply);
        let (entries, stamps) = owner::run_as(&self.upload.apply_sandbox, scan)?;
        for (old, entry) in entries {
            let new = relocate(&old, &previous.root, &self.manifest.root);
            let is_implied = entry == Entry::Directory && uploaded.contains(&*old);
            let survives = match self.manifest.files.get(&new) {
                None if self.upload.outputs.contains(&new) => true,
                // Only the directories of outputs stay.
                None if self.upload.is_clean => (self.upload.outputs.range(new.clone()..).next())
                    .is_some_and(|output| output.starts_with(&new)),
                uploaded => previous.files.get(&old) == uploaded,
            };
            if !is_implied && survives {
                survivors.insert(new, (old, entry));
            }
        }
        Ok((survivors, stamps))
    }

    /// Updates `plan/` in place, because running plugins have their working directory there. Returns
    /// a scan of the result. `known` is the listing of `apply/`.
    fn rebuild_plan(&mut self, known: &Listing) -> io::Result<(Tree, Stamps)> {
        let (survivors, originals) = self.survivors()?;
        let (mut existing, copies) = tree::scan_stamped(&self.plan)?;
        let is_verified = |old: &Path, content: blake3::Hash| {
            (originals.get(old))
                .is_some_and(|stamp| known.has_content(*stamp, FileId(content.into())))
        };
        let names = self.files_to_write(&survivors, is_verified);
        let mut wanted = self.manifest.paths();
        let generated = survivors
            .keys()
            .filter(|it| !self.manifest.files.contains_key(*it));
        wanted.extend(generated.flat_map(|path| path.ancestors()));
        let mut is_changed = !names.is_empty();
        for (path, _) in existing.extract_if(.., |path, _| !wanted.contains(path.as_path())) {
            tree::remove(&self.plan.join(path))?;
            is_changed = true;
        }
        for (new, (old, entry)) in &survivors {
            let stamps = copies.get(new).zip(originals.get(old));
            let is_stale = stamps.is_some_and(|(copy, original)| copy.changed <= original.changed);
            let copy = retarget(entry, &self.apply, &self.plan, self.upload.sandbox);
            if (is_stale || existing.get(new) != Some(&copy)) && !self.touched.contains(new) {
                let applied = Source {
                    top: &self.apply,
                    owner: &self.upload.apply_sandbox,
                    withholds_tokens: self.upload.sandbox.is_plan_user(),
                };
                tree::if_exists(applied.copy(old, &copy, &self.plan, new))?;
                is_changed = true;
            }
            // An output that was last uploaded must be staged, or it would go with that upload.
            let was_uploaded =
                (self.previous.iter()).any(|previous| previous.files.contains_key(old));
            if old == new && was_uploaded == self.manifest.files.contains_key(new) {
                self.inherited.insert(new.clone(), entry.clone());
            }
        }
        let is_present = |path: &PathBuf| {
            path.as_os_str().is_empty() || existing.get(path) == Some(&Entry::Directory)
        };
        for directory in &self.manifest.directories {
            is_changed |= !is_present(directory);
            if is_changed
                && !directory
                    .ancestors()
                    .any(|path| matches!(survivors.get(path), Some((_, Entry::Link(_)))))
            {
                tree::create_directory(&self.plan, directory)?;
            }
        }
        if !is_changed && is_present(&self.manifest.root) {
            return Ok((existing, copies));
        }
        self.write_files(names, &survivors, &existing)?;
        tree::create_directory(&self.plan, &self.manifest.root)?;
        tree::scan_stamped(&self.plan)
    }

    /// Returns the names of the uploaded files that take precedence over `survivors`.
    ///
    /// As on the client's own disk, an apply's edit of a file lasts until the client writes that
    /// file again. A clean checkout therefore reverts the edit. `is_verified` tells whether a file of
    /// `apply/` is known to have a content, and so need not be read.
    fn files_to_write(
        &mut self,
        survivors: &Survivors,
        is_verified: impl Fn(&Path, blake3::Hash) -> bool,
    ) -> Vec<&'a str> {
        let mut names = Vec::new();
        for (name, content) in self.upload.files {
            let target = self.upload.layout.prefix.join(name);
            if !self.manifest.files.contains_key(&target) {
                continue;
            }
            if let (Some((old, entry)), Some(previous)) = (survivors.get(&target), &self.previous) {
                let uploaded = blake3::hash(content);
                let applied = || digest(&self.apply.join(old), &self.upload.apply_sandbox).ok();
                let is_modified = !matches!(entry, Entry::File { .. })
                    || !(is_verified(old, uploaded) || applied() == Some(uploaded));
                let is_touched = match (
                    previous.metadata.get(old),
                    self.manifest.metadata.get(&target),
                ) {
                    (Some(before), Some(now)) => before != now,
                    (None, Some(_)) => !is_modified,
                    (_, None) => false,
                };
                let is_touched = is_touched || (is_modified && self.upload.is_clean);
                if !is_touched || (is_modified && self.upload.is_destroy) {
                    self.modified
                        .extend(is_modified.then(|| target.display().to_string()));
                    continue;
                }
                self.reverted.extend(is_modified.then(|| target.clone()));
                self.touched.insert(target);
            }
            names.push(name.as_str());
        }
        names
    }

    /// Writes uploaded files to `plan/` with the client's modes and modification times.
    ///
    /// Another client's apply may have generated files since this client's edit. `make` would take
    /// those files for current, so earlier times are moved past theirs, in the same order.
    fn write_files(
        &self,
        mut names: Vec<&str>,
        survivors: &Survivors,
        existing: &Tree,
    ) -> io::Result<()> {
        let target = |name: &str| self.upload.layout.prefix.join(name);
        let metadata = |name: &str| self.manifest.metadata.get(&target(name)).copied();
        let is_generated = |path: &Path| {
            !self.manifest.files.contains_key(path)
                || self.modified.iter().any(|name| Path::new(name) == path)
        };
        let generated = survivors
            .iter()
            .filter_map(|(path, (_, entry))| match entry {
                Entry::File { modified, .. } if is_generated(path) => Some(*modified),
                _ => None,
            });
        let (mut earliest, mut last) = (generated.max().unwrap_or(UNIX_EPOCH), None);
        names.sort_by_cached_key(|name| metadata(name).map(|file| file.modified_ns));
        for name in names {
            let (mode, modified) = match metadata(name) {
                // The member must be able to read its copy. An archive's digest must not depend on
                // whether a checkout has the umask 002 or 022.
                Some(file) => (
                    (file.mode & 0o755) | 0o400,
                    UNIX_EPOCH + Duration::from_nanos(file.modified_ns),
                ),
                None if self.upload.executables.contains(name) => (0o755, SystemTime::now()),
                None => (0o644, SystemTime::now()),
            };
            if last.replace(modified) != Some(modified) {
                earliest = earliest
                    .checked_add(Duration::from_micros(1))
                    .unwrap_or(earliest);
            }
            let (content, modified) = (&self.upload.files[name], modified.max(earliest));
            let path = target(name);
            // An earlier plan has usually written the same file, and reading is cheaper.
            let is_written = match existing.get(&path) {
                Some(&Entry::File {
                    modified: time,
                    mode: bits,
                    ..
                }) => {
                    let changes = (
                        (bits & 0o7777 != mode).then_some(mode),
                        (time != modified).then_some(modified),
                    );
                    let (file, sandbox) = (self.plan.join(&path), self.upload.sandbox);
                    tree::retouch(&file, blake3::hash(content), changes, sandbox).unwrap_or(false)
                }
                _ => false,
            };
            if !is_written {
                tree::write(&self.plan, &path, content, mode, modified)?;
            }
        }
        Ok(())
    }

    /// Copies the uploaded and generated files to `staged/` and to the file store, where generated
    /// files may grow by `room`. `outputs` are those of the plan, and `deleted` becomes
    /// [`Manifest::deleted`]. If `apply/` already has the same
    /// files, copies nothing and returns the existing id. New modification times count only if the
    /// plan `has_actions`, because a new id needs a revision.
    pub(super) fn stage(
        &self,
        has_actions: bool,
        has_destroy_provisioner: bool,
        outputs: BTreeSet<PathBuf>,
        deleted: DeletedFiles,
        room: Room,
    ) -> io::Result<Staged> {
        self.record_plan_reads()?;
        let previous = self.previous.as_ref();
        // A data source builds in every plan, so its orphans must go even without an action.
        let settles_deletions = || deleted.is_empty() && !self.deleted_files().is_empty();
        let is_clean = self.upload.is_clean && (has_actions || settles_deletions());
        let previous = previous.filter(|it| it.root == self.manifest.root && !is_clean);
        let sandbox = self.upload.sandbox;
        let (mut entries, stamps) = owner::run_as(sandbox, || tree::scan_stamped(&self.plan))?;
        for entry in entries.values_mut() {
            *entry = retarget(entry, &self.plan, &self.apply, sandbox);
        }
        let is_as_prepared = |path: &Path| stamps.get(path) == self.prepared_stamps.get(path);
        let mut manifest = self.manifest.clone();
        manifest.outputs.extend(outputs);
        if !is_clean {
            manifest.deleted = deleted;
        }
        if !has_actions {
            for path in manifest.take_temporary().keys() {
                entries.remove(path);
            }
        }
        let (mut whole, mut kept) = (entries.clone(), BTreeSet::new());
        let mut metadata = std::mem::take(&mut manifest.metadata);
        if let Some(previous) = previous {
            let uploaded = self.manifest.paths();
            let applied = owner::run_as(sandbox, || tree::scan(&self.apply))?;
            let has_temporary = !(previous.temporary.is_empty() && manifest.temporary.is_empty());
            let mut is_changed = !previous.lasting_files().eq(manifest.lasting_files())
                || (has_actions && has_temporary)
                || (has_destroy_provisioner && !previous.has_destroy_provisioner);
            // Only an action needs the uploaded version of a modified file.
            for path in self.reverted.iter().filter(|_| !has_actions) {
                entries.remove(path);
                whole.extend(applied.get(path).map(|entry| (path.clone(), entry.clone())));
                kept.insert(path.clone());
                metadata.extend(
                    previous
                        .metadata
                        .get(path)
                        .map(|file| (path.clone(), *file)),
                );
            }
            // `plan/` does not have the modes of the directories.
            let is_shared = |path: &&PathBuf| {
                [&applied, &whole].map(|tree| tree.get(*path)) == [Some(&Entry::Directory); 2]
            };
            kept.extend(applied.keys().filter(is_shared).cloned());
            entries.retain(|path, entry| {
                let differs = match entry {
                    Entry::Directory if uploaded.contains(&**path) => !applied.contains_key(path),
                    _ => !self.is_inherited(path, entry, is_as_prepared(path)),
                };
                is_changed |= differs;
                // The cleanup after the earlier run may yet remove such a file from `apply/`.
                let was_temporary =
                    previous.temporary.contains_key(path) && manifest.files.contains_key(path);
                differs
                    || was_temporary
                    || self.touched.contains(path)
                    || manifest.temporary.contains_key(path)
            });
            is_changed |= has_actions && previous.metadata != self.manifest.metadata;
            is_changed |= has_actions && !manifest.outputs.is_subset(&previous.outputs);
            is_changed |= manifest.deleted != previous.deleted;
            is_changed |=
                has_actions && manifest.private_directories != previous.private_directories;
            if !is_changed && !self.has_files_to_store(&manifest, &whole, room)? {
                let upload = previous.id.clone();
                return Ok(Staged {
                    upload,
                    bundle: None,
                });
            }
        }
        let manifest = Manifest {
            id: format!("{:032x}", rand::random::<u128>()),
            has_destroy_provisioner: has_destroy_provisioner
                || self
                    .previous
                    .as_ref()
                    .is_some_and(|previous| previous.has_destroy_provisioner),
            metadata,
            is_complete: previous.is_none(),
            is_clean,
            is_idle: !(has_actions || is_clean),
            ..manifest
        };
        self.storage
            .stage(&manifest, &self.plan, &entries, sandbox)?;
        let upload = manifest.id.clone();
        let store = self.upload.store;
        let collector = Collector {
            files: &*store.files,
            sandbox,
            known: &self.upload.cache(&self.storage).known()?,
            is_verified: &|path, _| {
                self.inherited.contains_key(path)
                    && !self.touched.contains(path)
                    && is_as_prepared(path)
            },
            room,
        };
        let top = |path: &Path| {
            if kept.contains(path) {
                &*self.apply
            } else {
                &*self.plan
            }
        };
        let mut listing = collector.collect(manifest, &whole, top)?;
        // `apply/` gets its new modes only with the upload, but another host has only the listing.
        let empty = Manifest::default();
        let uploaded = self.manifest.paths();
        for (path, stored) in &mut listing.entries {
            if let Stored::Directory { mode } = stored
                && uploaded.contains(&**path)
                && let Some(new) = self
                    .manifest
                    .new_directory_mode(path, previous.unwrap_or(&empty))
            {
                *mode = new;
                entries.insert(path.clone(), Entry::Directory);
            }
        }
        entries.retain(|path, _| previous.is_some() && listing.entries.contains_key(path));
        listing.plan = Some(PlannedFrom {
            snapshot: store.home.as_ref().and_then(|home| home.snapshot),
            upload: previous.map(|previous| previous.id.clone()),
            changed: entries.into_keys().collect(),
        });
        let bundle = Some(listing.commit(&*store.files)?);
        Ok(Staged { upload, bundle })
    }

    /// Returns whether the store needs an upload although `entries` have not changed. This includes
    /// generated files for which the quota had no room before.
    fn has_files_to_store(
        &self,
        manifest: &Manifest,
        entries: &Tree,
        room: Room,
    ) -> io::Result<bool> {
        let known = self.upload.cache(&self.storage).known()?;
        let local = known.unstorable(manifest, entries, room);
        let has_new_room = entries.iter().any(|(path, entry)| {
            matches!(entry, Entry::File { .. })
                && !known.entries.contains_key(path)
                && !known.token_files.contains(path)
                && !local.contains(&**path)
        });
        Ok(has_new_room || lacks_upload(self.upload.store)?)
    }

    /// Returns whether the entry at `path` in `plan/` still equals the entry that was copied from
    /// `apply/`. A file that was rewritten with the same content and mode counts as equal.
    fn is_inherited(&self, path: &Path, entry: &Entry, is_as_prepared: bool) -> bool {
        let digest = |top: &Path| digest(&top.join(path), self.upload.sandbox).ok();
        match (self.inherited.get(path), entry) {
            (Some(inherited), _) if inherited == entry && is_as_prepared => true,
            (Some(Entry::File { mode: old, .. }), Entry::File { mode, .. }) if old == mode => {
                digest(&self.plan).is_some_and(|new| Some(new) == digest(&self.apply))
            }
            _ => false,
        }
    }
}

impl Drop for Copies<'_> {
    fn drop(&mut self) {
        for (path, id) in &self.manifest.temporary {
            // The next plan removes whatever remains.
            let _ = tree::remove_if_unchanged(&self.plan, path, id.0, self.upload.sandbox);
        }
    }
}

/// Returns whether the store needs an upload even if nothing has changed: the stack is from an earlier
/// release, or its files were lost.
fn lacks_upload(store: &DirectoryStore) -> io::Result<bool> {
    let Some(home) = &store.home else {
        return Ok(true);
    };
    let fetch = |id| {
        let ids = store.files.bundle(id)?.files.into_keys();
        store.files.fetch(&Vec::from_iter(ids))
    };
    Ok(tree::if_exists(home.upload.map_or(Ok(()), fetch))?.is_none())
}

/// Returns the new path of an entry after the root module has moved from `old_root` to `new_root`.
/// The entry keeps its position relative to the root module, if the copy has room for that.
fn relocate(path: &Path, old_root: &Path, new_root: &Path) -> PathBuf {
    let mut ancestors = old_root.ancestors().zip(new_root.ancestors());
    let moved = ancestors.find_map(|(old, new)| Some((new, path.strip_prefix(old).ok()?)));
    moved.map_or_else(
        || path.to_owned(),
        |(new, inner)| new.iter().chain(inner).collect(),
    )
}

impl Upload<'_> {
    fn cache<'a>(&'a self, storage: &'a Storage) -> Cache<'a> {
        Cache {
            storage,
            stack: &self.stack,
            sandbox: &self.apply_sandbox,
        }
    }

    fn manifest(&self) -> Manifest {
        let files = self.files.iter().map(|(path, content)| {
            let mut hasher = file_hasher(self.executables.contains(&**path));
            let digest = hasher.update(content).finalize();
            (self.layout.prefix.join(path), digest.to_string())
        });
        let prefix = &self.layout.prefix;
        let metadata = self.metadata.iter().map(|file| {
            let (mode, modified_ns) = (file.mode, file.modified_ns);
            (prefix.join(&file.name), FileMetadata { mode, modified_ns })
        });
        let directories = self.directories.iter().map(|path| prefix.join(path));
        let private = self.private_directories.iter();
        let private = private.map(|(path, mode)| (prefix.join(path), *mode));
        let temporary = self.metadata.iter().filter(|file| file.is_temporary);
        let temporary = temporary.filter_map(|file| {
            let path = Some(prefix.join(&file.name)).filter(|it| !self.outputs.contains(it))?;
            Some((
                path,
                FileId(blake3::hash(self.files.get(&file.name)?).into()),
            ))
        });
        Manifest {
            temporary: temporary.collect(),
            revision: self.revision,
            metadata: metadata.collect(),
            directories: directories.collect(),
            private_directories: private.collect(),
            root: self.layout.root.clone(),
            files: files.collect(),
            stack: self.stack.clone(),
            outputs: self.outputs.clone(),
            ..Manifest::default()
        }
    }
}
