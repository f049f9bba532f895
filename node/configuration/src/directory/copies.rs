//! Maintains the `plan/` and `apply/` copies of a stack's uploaded files.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, DirBuilder, File};
use std::io;
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};

use anneal_definition::Files;
use serde::{Deserialize, Serialize};

use super::tree::{self, Entry, Tree};

const MANIFEST: &str = "manifest.json";

pub(super) struct Upload<'a> {
    pub(super) root: Option<&'a str>,
    pub(super) files: &'a Files,
    pub(super) executables: BTreeSet<&'a str>,
}

/// Describes an upload. Every other file in `apply/` was generated.
#[derive(Default, Serialize, Deserialize)]
struct Manifest {
    root: PathBuf,
    /// The digest of each file's content and executable permission.
    files: BTreeMap<PathBuf, String>,
}

pub(super) struct Copies<'a> {
    pub(super) plan: PathBuf,
    pub(super) apply: PathBuf,
    upload: Upload<'a>,
    manifest: Manifest,
    /// `None` if `apply/` is missing, or belongs to a deleted stack of the same name.
    previous: Option<Manifest>,
    /// The entries of `plan/` that were copied from the same path in `apply/`.
    inherited: Tree,
    _lock: File,
}

impl<'a> Copies<'a> {
    pub(super) fn prepare(base: &Path, upload: Upload<'a>, has_stack: bool) -> io::Result<Self> {
        // Uploaded and generated files may contain secrets.
        DirBuilder::new().recursive(true).mode(0o700).create(base)?;
        let lock = File::create(base.join("lock"))?;
        lock.lock()?;
        let previous = tree::if_exists(fs::read(base.join(MANIFEST)))?.filter(|_| has_stack);
        let mut copies = Self {
            plan: base.join("plan"),
            apply: base.join("apply"),
            manifest: upload.manifest(),
            upload,
            previous: previous.map(|it| serde_json::from_slice(&it)).transpose()?,
            inherited: Tree::new(),
            _lock: lock,
        };
        copies.rebuild_plan()?;
        Ok(copies)
    }

    /// Returns the entries of `apply/` that outlast this upload, with their old paths, by their new
    /// paths. An uploaded file that an apply has modified is kept until the user changes the file.
    fn survivors(&self) -> io::Result<BTreeMap<PathBuf, (PathBuf, Entry)>> {
        let mut survivors = BTreeMap::new();
        let Some(previous) = &self.previous else {
            return Ok(survivors);
        };
        let uploaded = previous.files.keys().flat_map(|path| path.ancestors());
        let uploaded: BTreeSet<_> = uploaded.chain(previous.root.ancestors()).collect();
        for (old, entry) in tree::scan(&self.apply)? {
            let new = match old.strip_prefix(&previous.root) {
                Ok(inner) => self.manifest.root.join(inner),
                Err(_) => old.clone(),
            };
            let is_implied = entry == Entry::Directory && uploaded.contains(&*old);
            if !is_implied && previous.files.get(&old) == self.manifest.files.get(&new) {
                survivors.insert(new, (old, entry));
            }
        }
        Ok(survivors)
    }

    /// Updates `plan/` in place, because running plugins have their working directory there.
    fn rebuild_plan(&mut self) -> io::Result<()> {
        fs::create_dir_all(&self.plan)?;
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
                tree::if_exists(tree::copy(&self.apply.join(old), &self.plan, new, entry))?;
            }
            if old == new {
                self.inherited.insert(new.clone(), entry.clone());
            }
        }
        for (path, content) in self.upload.files {
            if !survivors.contains_key(Path::new(path)) {
                let executable = self.upload.executables.contains(&**path);
                tree::write(&self.plan, Path::new(path), content, executable)?;
            }
        }
        tree::create_directory(&self.plan, &self.manifest.root)
    }

    /// Updates `apply/`. Files that running actions have written during the plan are kept.
    pub(super) fn publish(&self) -> io::Result<()> {
        fs::create_dir_all(&self.apply)?;
        let planned = tree::scan(&self.plan)?;
        let obsolete = match &self.previous {
            Some(previous) if previous.root == self.manifest.root => {
                let uploaded = previous.files.keys().flat_map(|path| path.ancestors());
                uploaded.map(Path::to_owned).collect()
            }
            _ => BTreeSet::from_iter(tree::scan(&self.apply)?.into_keys()),
        };
        let is_dropped = |path: &&PathBuf| path.parent().is_some() && !planned.contains_key(*path);
        for path in obsolete.iter().rev().filter(is_dropped) {
            let path = self.apply.join(path);
            if path.is_dir() && !path.is_symlink() {
                // Fails if a running action has just written a file there.
                let _ = fs::remove_dir(path);
            } else {
                tree::remove(&path)?;
            }
        }
        for (path, entry) in &planned {
            if self.inherited.get(path) != Some(entry) {
                tree::copy(&self.plan.join(path), &self.apply, path, entry)?;
            }
        }
        let base = self.apply.parent().unwrap_or(&self.apply);
        let temporary = base.join("manifest.new");
        fs::write(&temporary, serde_json::to_vec(&self.manifest)?)?;
        fs::rename(temporary, base.join(MANIFEST))
    }
}

impl Upload<'_> {
    fn manifest(&self) -> Manifest {
        let files = self.files.iter().map(|(path, content)| {
            let mut hasher = blake3::Hasher::new();
            hasher.update(&[u8::from(self.executables.contains(&**path))]);
            let digest = hasher.update(content).finalize();
            (PathBuf::from(path), digest.to_string())
        });
        Manifest {
            root: self.root.unwrap_or_default().into(),
            files: files.collect(),
        }
    }
}
