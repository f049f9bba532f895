//! Prepares `plan/`, the copy of a stack's files in which plans run. After a plan, stages the files
//! that differ from `apply/`, the copy in which actions run.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};

use anneal_definition::Files;
use anneal_provider_core::Sandbox;

use super::head::Pin;
use super::layout::Layout;
use super::owner;
use super::storage::{APPLY, Manifest, PLAN, StackKey, Storage};
use super::tree::{self, Entry, Tree};

pub(super) struct Upload<'a> {
    pub(super) stack: StackKey,
    pub(super) layout: Layout,
    pub(super) files: &'a Files,
    pub(super) sandbox: &'a Sandbox,
    pub(super) executables: BTreeSet<&'a str>,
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
    _lock: File,
}

impl<'a> Copies<'a> {
    /// Locks the `plan/` directory and rebuilds it from the files in `upload`.
    ///
    /// `pin` identifies the files of the stack's current revision. Pass `None` unless those files
    /// are on this host.
    pub(super) fn prepare(
        storage: Storage,
        upload: Upload<'a>,
        pin: Option<&Pin>,
    ) -> io::Result<Self> {
        let sandbox = upload.sandbox;
        let lock = storage.lock_plan()?;
        if let Some(pin) = pin {
            storage.install(&pin.upload, upload.stack.id, sandbox)?;
        }
        let _files_lock = storage.lock_files_for(sandbox)?;
        let is_usable = pin.is_some() && storage.path(APPLY).is_dir();
        let previous = storage.manifest()?;
        let mut copies = Self {
            plan: storage.path(PLAN),
            apply: storage.path(APPLY),
            manifest: upload.manifest(),
            previous: previous.filter(|it| is_usable && it.stack == upload.stack),
            storage,
            upload,
            inherited: Tree::new(),
            modified: Vec::new(),
            _lock: lock,
        };
        owner::create(&copies.plan, sandbox)?;
        owner::run_as(sandbox, || copies.rebuild_plan())?;
        Ok(copies)
    }

    /// Returns whether `apply/` contains the files of the stack's earlier applies.
    pub(super) fn has_earlier_files(&self) -> bool {
        self.previous.is_some()
    }

    pub(super) fn has_new_upload(&self) -> bool {
        (self.previous.as_ref()).is_none_or(|previous| previous.files != self.manifest.files)
    }

    pub(super) fn layout(&self) -> &Layout {
        &self.upload.layout
    }

    pub(super) fn mark_destroyed(&self) -> io::Result<()> {
        self.storage.mark_destroyed(&self.upload.stack)
    }

    /// Returns the entries of `apply/` to carry over to the new upload, as a map from `new path` to
    /// `(old path, entry)`.
    ///
    /// If an apply has modified an uploaded file, the modified version is kept until the user
    /// uploads different content.
    fn survivors(&self) -> io::Result<BTreeMap<PathBuf, (PathBuf, Entry)>> {
        let mut survivors = BTreeMap::new();
        let Some(previous) = &self.previous else {
            return Ok(survivors);
        };
        let uploaded = previous.paths();
        for (old, entry) in tree::scan(&self.apply)? {
            let new = relocate(&old, &previous.root, &self.manifest.root);
            let is_implied = entry == Entry::Directory && uploaded.contains(&*old);
            if !is_implied && previous.files.get(&old) == self.manifest.files.get(&new) {
                survivors.insert(new, (old, entry));
            }
        }
        Ok(survivors)
    }

    /// Updates `plan/` in place, because running plugins have their working directory there.
    fn rebuild_plan(&mut self) -> io::Result<()> {
        let sandbox = self.upload.sandbox;
        let survivors = self.survivors()?;
        let existing = tree::scan(&self.plan)?;
        let wanted = survivors.keys().chain(self.manifest.files.keys());
        let wanted = wanted.chain([&self.manifest.root]);
        let wanted: BTreeSet<_> = wanted.flat_map(|path| path.ancestors()).collect();
        for path in existing.keys().filter(|it| !wanted.contains(it.as_path())) {
            tree::remove(&self.plan.join(path))?;
        }
        for (new, (old, entry)) in &survivors {
            if existing.get(new) != Some(entry) {
                let from = self.apply.join(old);
                tree::if_exists(tree::copy(&from, &self.plan, new, entry, sandbox))?;
            }
            if old == new {
                self.inherited.insert(new.clone(), entry.clone());
            }
        }
        for (path, content) in self.upload.files {
            let target = self.upload.layout.prefix.join(path);
            if !survivors.contains_key(&target) {
                let executable = self.upload.executables.contains(&**path);
                tree::write(&self.plan, &target, content, executable)?;
            } else if matches!(survivors[&target].1, Entry::File { .. })
                && digest(&self.plan.join(&target), sandbox) != Some(blake3::hash(content))
            {
                self.modified.push(target.display().to_string());
            }
        }
        tree::create_directory(&self.plan, &self.manifest.root)
    }

    /// Copies the uploaded and generated files to `staged/`, and returns their upload id. If
    /// `apply/` already has the same files, copies nothing and returns the existing id.
    pub(super) fn stage(&self) -> io::Result<String> {
        let previous = self.previous.as_ref();
        let previous = previous.filter(|it| it.root == self.manifest.root);
        let sandbox = self.upload.sandbox;
        let mut entries = owner::run_as(sandbox, || tree::scan(&self.plan))?;
        if let Some(previous) = previous {
            let uploaded = self.manifest.paths();
            entries.retain(|path, entry| match entry {
                Entry::Directory if uploaded.contains(&**path) => false,
                _ => !self.is_inherited(path, entry),
            });
            if entries.is_empty() && previous.files == self.manifest.files {
                return Ok(previous.id.clone());
            }
        }
        let manifest = Manifest {
            id: format!("{:032x}", rand::random::<u128>()),
            is_complete: previous.is_none(),
            ..self.manifest.clone()
        };
        self.storage.stage(&manifest, &entries, sandbox)?;
        Ok(manifest.id)
    }

    /// Returns whether the entry at `path` in `plan/` still equals the entry that was copied from
    /// `apply/`. A file that was rewritten with the same content and mode counts as equal.
    fn is_inherited(&self, path: &Path, entry: &Entry) -> bool {
        let digest = |top: &Path| digest(&top.join(path), self.upload.sandbox);
        match (self.inherited.get(path), entry) {
            (Some(inherited), _) if inherited == entry => true,
            (Some(Entry::File { mode: old, .. }), Entry::File { mode, .. }) if old == mode => {
                digest(&self.plan).is_some_and(|new| Some(new) == digest(&self.apply))
            }
            _ => false,
        }
    }
}

fn digest(path: &Path, sandbox: &Sandbox) -> Option<blake3::Hash> {
    let file = tree::open(path, sandbox).ok()?;
    Some(blake3::Hasher::new().update_reader(file).ok()?.finalize())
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
    fn manifest(&self) -> Manifest {
        let files = self.files.iter().map(|(path, content)| {
            let mut hasher = blake3::Hasher::new();
            hasher.update(&[u8::from(self.executables.contains(&**path))]);
            let digest = hasher.update(content).finalize();
            (self.layout.prefix.join(path), digest.to_string())
        });
        Manifest {
            root: self.layout.root.clone(),
            files: files.collect(),
            stack: self.stack.clone(),
            ..Manifest::default()
        }
    }
}
