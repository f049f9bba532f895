//! Stores the files of a stack on this host, and installs staged uploads into `apply/`.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, DirBuilder, File};
use std::io::{self, Write as _};
use std::os::unix::fs::{DirBuilderExt as _, MetadataExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};

use anneal_provider::Sandbox;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::{owner, tree};

pub(super) const PLAN: &str = "plan";
pub(super) const APPLY: &str = "apply";
pub(super) const STAGED: &str = "staged";
pub(super) const MANIFEST: &str = "manifest.json";
pub(super) const DESTROYED: &str = "destroyed.json";
pub(super) const LOCK: &str = "lock";

/// The number of directories in `configurations/CLUSTER/NAMESPACE/STACK`.
const STORAGE_LEVELS: usize = 4;
/// The number of directories in `staged/UPLOAD`.
const STAGED_LEVELS: usize = 2;

/// Describes an upload. Every other file in `apply/` was generated.
#[derive(Clone, Default, Serialize, Deserialize)]
pub(super) struct Manifest {
    pub(super) id: String,
    /// The stack that owns `apply/`. The id of a new stack is 0 until the upload is installed.
    pub(super) stack: StackKey,
    pub(super) root: PathBuf,
    /// The digest of each file's content and executable permission.
    pub(super) files: BTreeMap<PathBuf, String>,
    /// Whether the upload was staged with all files that `apply/` should contain.
    pub(super) is_complete: bool,
}

/// Distinguishes a stack from earlier stacks of the same name.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct StackKey {
    pub(super) namespace: String,
    pub(super) name: String,
    pub(super) id: u64,
}

impl Manifest {
    /// Returns the uploaded files and their directories.
    pub(super) fn paths(&self) -> BTreeSet<&Path> {
        let paths = self.files.keys().chain([&self.root]);
        paths.flat_map(|path| path.ancestors()).collect()
    }
}

/// The directory that contains all files of a stack.
pub(super) struct Storage(pub(super) PathBuf);

impl Storage {
    pub(super) fn path(&self, name: &str) -> PathBuf {
        self.0.join(name)
    }

    /// Creates the directory, and waits until no other plan uses `plan/`.
    pub(super) fn lock_plan(&self) -> io::Result<File> {
        // Uploaded and generated files may contain secrets.
        let mut builder = DirBuilder::new();
        builder.recursive(true).mode(0o700);
        loop {
            builder.create(&self.0)?;
            let Some(lock) = tree::if_exists(create_private(&self.path(LOCK)))? else {
                continue;
            };
            lock.lock()?;
            if self.is_lock_file(&lock)? {
                return Ok(lock);
            }
        }
    }

    /// Returns whether `lock` is still the lock file on disk. A cleanup may have removed the file
    /// since `lock` was opened.
    pub(super) fn is_lock_file(&self, lock: &File) -> io::Result<bool> {
        let current = tree::if_exists(fs::metadata(self.path(LOCK)))?;
        Ok(current.map(|it| it.ino()) == Some(lock.metadata()?.ino()))
    }

    /// Locks everything except `plan/`. The lock is held briefly, because actions wait for it.
    pub(super) fn lock_files(&self) -> io::Result<File> {
        let directory = File::open(&self.0)?;
        directory.lock()?;
        Ok(directory)
    }

    pub(super) fn manifest(&self) -> io::Result<Option<Manifest>> {
        read_json(&self.path(MANIFEST))
    }

    /// Gives `plan/` and `apply/` to the sandbox's user.
    pub(super) fn assign(&self, sandbox: &Sandbox) -> io::Result<()> {
        tree::if_exists(self.lock_files_for(sandbox)).map(drop)
    }

    /// Like [`Self::lock_files`], and makes the sandbox's user the owner of the copies.
    pub(super) fn lock_files_for(&self, sandbox: &Sandbox) -> io::Result<File> {
        let lock = self.lock_files()?;
        owner::assign(&self.path(PLAN), sandbox)?;
        owner::assign(&self.path(APPLY), sandbox)?;
        owner::allow_passage(&self.0, STORAGE_LEVELS, sandbox)?;
        Ok(lock)
    }

    /// Stores the `entries` of `plan/` for [`Self::install`].
    pub(super) fn stage(
        &self,
        manifest: &Manifest,
        entries: &tree::Tree,
        sandbox: &Sandbox,
    ) -> io::Result<()> {
        let _lock = self.lock_files_for(sandbox)?;
        let staged = self.path(STAGED).join(&manifest.id);
        let (plan, files) = (self.path(PLAN), staged.join("files"));
        owner::create(&files, sandbox)?;
        owner::allow_passage(&staged, STAGED_LEVELS, sandbox)?;
        owner::run_as(sandbox, || copy_all(&plan, &files, entries, sandbox))?;
        write_json(&staged.join(MANIFEST), manifest)
    }

    /// Updates `apply/` with the staged upload `id`, which a committed revision of the stack refers
    /// to. Has no effect if the upload is installed already, and can be repeated after a crash.
    pub(super) fn install(&self, id: &str, stack: u64, sandbox: &Sandbox) -> io::Result<()> {
        let Some(_lock) = tree::if_exists(self.lock_files_for(sandbox))? else {
            return Ok(());
        };
        let staged = self.path(STAGED).join(id);
        let Some(mut manifest) = read_json::<Manifest>(&staged.join(MANIFEST))? else {
            return Ok(());
        };
        let previous = self.manifest()?.unwrap_or_default();
        if previous.id != id {
            let (apply, files) = (self.path(APPLY), staged.join("files"));
            owner::create(&apply, sandbox)?;
            owner::assign(&files, sandbox)?;
            owner::allow_passage(&staged, STAGED_LEVELS, sandbox)?;
            owner::run_as(sandbox, || {
                let entries = tree::scan(&files)?;
                self.remove_obsolete(&previous, &manifest, &entries)?;
                tree::create_directory(&apply, &manifest.root)?;
                copy_all(&files, &apply, &entries, sandbox)
            })?;
            manifest.stack.id = stack;
            write_json(&self.path(MANIFEST), &manifest)?;
        }
        self.discard(&staged)
    }

    /// Removes the files in `apply/` that the `next` upload no longer contains. Files that running
    /// actions have written since the plan are kept.
    fn remove_obsolete(
        &self,
        previous: &Manifest,
        next: &Manifest,
        staged: &tree::Tree,
    ) -> io::Result<()> {
        let apply = self.path(APPLY);
        let candidates = match next.is_complete {
            true => BTreeSet::from_iter(tree::scan(&apply)?.into_keys()),
            false => previous.paths().into_iter().map(Path::to_owned).collect(),
        };
        let uploaded = next.paths();
        let is_kept = |path: &Path| uploaded.contains(path) || staged.contains_key(path);
        for path in candidates.iter().rev().filter(|it| !is_kept(it)) {
            let path = apply.join(path);
            if path.is_dir() && !path.is_symlink() {
                // Ignore the error: a directory that still contains generated files is kept.
                let _ = fs::remove_dir(path);
            } else {
                tree::remove(&path)?;
            }
        }
        Ok(())
    }

    /// Removes a staged upload.
    pub(super) fn discard(&self, staged: &Path) -> io::Result<()> {
        tree::remove(staged)?;
        // Ignore the error: the directory is kept while other uploads are staged.
        let _ = fs::remove_dir(self.path(STAGED));
        Ok(())
    }

    /// Writes a marker so that the directory is considered for removal once `stack` no longer
    /// exists. The marker alone does not permit the removal, because the destroy may still be
    /// rejected, or the stack may be abandoned instead.
    pub(super) fn mark_destroyed(&self, stack: &StackKey) -> io::Result<()> {
        let Some(_lock) = tree::if_exists(self.lock_files())? else {
            return Ok(());
        };
        let path = self.path(DESTROYED);
        match read_json::<StackKey>(&path)?.as_ref() == Some(stack) {
            true => Ok(()),
            false => write_json(&path, stack),
        }
    }
}

fn copy_all(from: &Path, to: &Path, entries: &tree::Tree, sandbox: &Sandbox) -> io::Result<()> {
    let mut entries = entries.iter();
    entries.try_for_each(|(path, entry)| tree::copy(&from.join(path), to, path, entry, sandbox))
}

/// Creates a file that the users of namespaces can neither read nor lock.
fn create_private(path: &Path) -> io::Result<File> {
    let mut options = File::options();
    options.write(true).create(true).truncate(true);
    options.mode(0o600).open(path)
}

pub(super) fn read_json<T: DeserializeOwned>(path: &Path) -> io::Result<Option<T>> {
    let bytes = tree::if_exists(fs::read(path))?;
    Ok(bytes.map(|it| serde_json::from_slice(&it)).transpose()?)
}

fn write_json(path: &Path, value: &impl Serialize) -> io::Result<()> {
    let temporary = path.with_extension("new");
    let mut file = create_private(&temporary)?;
    file.write_all(&serde_json::to_vec(value)?)?;
    file.sync_all()?;
    fs::rename(temporary, path)
}
