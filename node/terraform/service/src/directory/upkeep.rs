//! Keeps the stacks' working directories on this host up to date, and removes those that are no
//! longer needed.

use std::collections::BTreeMap;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use anneal_planner::{DirectoryStore, StoredStacks};
use anneal_provider_core::Sandbox;
use anneal_terraform::{CONFIGURATIONS_DIR, directory_name};

use super::cache::{Cache, Marker, Snapshot};
use super::head::Pin;
use super::listing::{MAX_FILE_BYTES, MAX_GENERATED_BYTES};
use super::previews::PREVIEW_TTL;
use super::storage::{
    APPLY, CACHE_LOCK, DESTROYED, LISTING, LOCK, MANIFEST, MARKER, Manifest, PLAN, PLAN_USER,
    PREVIEWS, RETAINED, STAGED, StackKey, Storage, TRIMMED, USAGE_LOCK, read_json,
};
use super::{space, tree};

/// How long the files of a finished plan, or those of an uncommitted apply, are kept. A commit takes
/// seconds.
const UNUSED_FILES_TTL: Duration = Duration::from_secs(3600);

/// Maximum number of files that a warning names.
const NAMED_FILES: usize = 10;

/// Returns whether the stack with the given id was deleted without leaving any object behind.
type WasDestroyed<'a> = &'a dyn Fn(u64) -> io::Result<bool>;

/// The working directories of a cluster's stacks on this host.
pub struct WorkingDirectories {
    /// The directory for the id that the cluster had before any restore or recovery.
    top: PathBuf,
    /// The directories for the cluster's later ids, newest first. Earlier releases put the files of
    /// a restored cluster there, and a stack that has files there keeps its path.
    later_tops: Vec<PathBuf>,
}

impl WorkingDirectories {
    pub fn new(host_directory: &Path, cluster_id: &str) -> Self {
        let top = |id| {
            host_directory
                .join(CONFIGURATIONS_DIR)
                .join(directory_name(id))
        };
        let (mut id, mut later_tops) = (cluster_id, Vec::new());
        // Each restore or recovery appends a dot and a number to the id.
        while let Some((earlier, _)) = id.rsplit_once('.') {
            later_tops.push(top(id));
            id = earlier;
        }
        Self {
            top: top(id),
            later_tops,
        }
    }

    pub(super) fn storage(&self, namespace: &str, name: &str) -> Storage {
        let (namespace, name) = (directory_name(namespace), directory_name(name));
        let storage = |top: &PathBuf| Storage(top.join(&namespace).join(&name));
        let has_files =
            |storage: &Storage| storage.path(MANIFEST).exists() || storage.path(STAGED).exists();
        let later = self.later_tops.iter().map(storage).find(has_files);
        later.unwrap_or_else(|| storage(&self.top))
    }

    /// Lists the subdirectories of `path` in the directories of all the cluster's ids.
    fn list(&self, path: &str) -> io::Result<Vec<PathBuf>> {
        let mut found = Vec::new();
        for top in self.later_tops.iter().chain([&self.top]) {
            found.extend(subdirectories(&top.join(path))?);
        }
        Ok(found)
    }

    pub(super) fn stacks_of(&self, namespace: &str) -> io::Result<Vec<PathBuf>> {
        self.list(&directory_name(namespace))
    }

    pub(super) fn all_stacks(&self) -> io::Result<Vec<PathBuf>> {
        let mut stacks = Vec::new();
        for namespace in self.list("")? {
            stacks.extend(subdirectories(&namespace)?);
        }
        Ok(stacks)
    }

    /// Brings a stack's working directory up to date before an action runs. Installs or fetches the
    /// files of the newest revision, and makes the namespace's Unix user their owner.
    ///
    /// # Errors
    ///
    /// Returns an error if the stack cannot be read, or the directory cannot be written.
    pub fn update(&self, stacks: &dyn StoredStacks, namespace: &str, name: &str) -> io::Result<()> {
        let storage = self.storage(namespace, name);
        let stack = stacks.stack(namespace, name);
        install_committed(&storage, stacks, namespace, name)?;
        storage.assign(&stacks.sandbox(namespace))?;
        if let Some(stack) = stack.filter(|it| it.deleting) {
            storage.mark_destroyed(&key(namespace, name, stack.id.0))?;
        }
        Ok(())
    }

    /// Stores the changes of a stack's directory on a quorum, and calls `record` to put them into the
    /// log. Returns a warning that names the files which have begun to exist only on this host.
    ///
    /// # Errors
    ///
    /// Returns an error if a file cannot be read or stored, or if `record` fails.
    pub fn store(
        &self,
        stacks: &dyn StoredStacks,
        host: &str,
        (namespace, name): (&str, &str),
        record: impl FnOnce(u64, Snapshot) -> io::Result<()>,
    ) -> io::Result<Option<String>> {
        let storage = self.storage(namespace, name);
        let Some(id) = stacks.find(namespace, name).filter(|_| storage.0.exists()) else {
            return Ok(None);
        };
        let (policy, sandbox) = stacks.isolation(id).map_err(io::Error::other)?;
        let read = || stacks.directory(id);
        let room = || {
            let stored = space::stored_bytes(&read(), &policy, namespace)?;
            Ok(space::Room::of(&policy, stored))
        };
        let cache = Cache {
            storage: &storage,
            stack: &key(namespace, name, id),
            sandbox: &sandbox,
        };
        let local_files = cache.capture(read, room, |snapshot| record(id, snapshot))?;
        if local_files.is_empty() {
            return Ok(None);
        }
        let token_files = cache.known()?.token_files;
        let (with_token, too_large): (Vec<_>, Vec<_>) =
            (local_files.into_iter()).partition(|path| token_files.contains(Path::new(path)));
        let warnings = local_files_warning(host, &too_large).into_iter();
        let warnings = warnings.chain(token_files_warning(host, &with_token));
        Ok(Some(Vec::from_iter(warnings).join("\n")))
    }

    /// Updates the directories that this `host` keeps of stacks whose home is elsewhere, and removes
    /// the temporary files of finished applies.
    ///
    /// # Errors
    ///
    /// If a directory cannot be updated, continues with the others and then returns the first error.
    pub fn follow_homes(&self, stacks: &dyn StoredStacks, host: &str) -> io::Result<()> {
        let follow = |storage: &Storage| {
            let Some(Marker { stack, .. }) = read_json(&storage.path(MARKER))? else {
                return Ok(());
            };
            let is_elsewhere =
                |it: &DirectoryStore| it.home.as_ref().is_some_and(|it| it.host != host);
            let store = stacks.directory(stack.id);
            // After a restore, the id may belong to another stack.
            if stacks.find(&stack.namespace, &stack.name) != Some(stack.id) {
                return Ok(());
            }
            let sandbox = &stacks.sandbox(&stack.namespace);
            let stack = &stack;
            let cache = Cache {
                storage,
                stack,
                sandbox,
            };
            if is_elsewhere(&store) {
                cache.follow(&store)?;
            }
            cache.remove_temporary(&store)?;
            cache.refill_in_background(&store)
        };
        let all = self.all_stacks()?.into_iter();
        all.map(|path| follow(&Storage(path)))
            .fold(Ok(()), Result::and)
    }

    /// Changes the owner of every working directory to its namespace's current Unix user.
    ///
    /// Plans and actions update the ownership themselves before using a directory. Drift checks do
    /// not, so they rely on this method.
    ///
    /// # Errors
    ///
    /// If a directory cannot be updated, continues with the others and then returns the first
    /// error.
    pub fn assign_all(&self, stacks: &dyn StoredStacks) -> io::Result<()> {
        let mut result = Ok(());
        for namespace in stacks.namespaces_with_policy() {
            let sandbox = stacks.sandbox(&namespace);
            for stack in self.stacks_of(&namespace)? {
                result = result.and(Storage(stack).assign(&sandbox));
            }
        }
        result
    }

    /// Removes the expired previews, and the copies of finished plans.
    ///
    /// # Errors
    ///
    /// If a directory cannot be cleaned up, continues with the others and then returns the first
    /// error.
    pub fn remove_unused_copies(&self, stacks: &dyn StoredStacks) -> io::Result<()> {
        let namespaces = stacks.namespaces_with_policy().into_iter();
        let sandboxes = namespaces.map(|name| (directory_name(&name), stacks.sandbox(&name)));
        let sandboxes = BTreeMap::from_iter(sandboxes);
        let no_policy = Sandbox::default();
        let remove = |storage: &Storage| {
            let namespace = storage.0.parent().and_then(Path::file_name);
            let sandbox = namespace.and_then(|name| sandboxes.get(name.to_str()?));
            storage.remove_previews_before(SystemTime::now() - PREVIEW_TTL)?;
            storage.remove_temporary_copies()?;
            // A plan's copy may hold a secret that an apply has since deleted.
            if is_expired(&storage.path(LOCK))
                || storage.has_disowned_copy(sandbox.unwrap_or(&no_policy))?
            {
                storage.remove_plan_copies()?;
            }
            Ok(())
        };
        // Another member on this host may remove a directory at any time.
        let all = self.all_stacks()?.into_iter();
        all.map(|path| tree::if_exists(remove(&Storage(path))).map(drop))
            .fold(Ok(()), Result::and)
    }

    /// Lists the directories that may contain obsolete files. `exists` returns whether a namespace has
    /// a stack with a name.
    ///
    /// # Errors
    ///
    /// Returns an error if a directory cannot be read.
    pub fn scan(&self, exists: impl Fn(&str, &str) -> bool) -> io::Result<Cleanup> {
        let mut candidates = Vec::new();
        for namespace in self.list("")? {
            for storage in subdirectories(&namespace)?.into_iter().map(Storage) {
                // An earlier home of a stack does not see the stack's destroy.
                let stored = read_json::<Marker>(&storage.path(MARKER))?.map(|it| it.stack);
                let gone = stored.filter(|stack| !exists(&stack.namespace, &stack.name));
                let destroyed = read_json(&storage.path(DESTROYED))?.or(gone);
                let staged = subdirectories(&storage.path(STAGED))?;
                let is_unused = is_expired(&storage.path(LOCK)) && !storage.holds_files();
                if destroyed.is_some() || !staged.is_empty() || is_unused {
                    candidates.push(Candidate {
                        storage,
                        destroyed,
                        staged,
                    });
                }
            }
        }
        Ok(Cleanup { candidates })
    }
}

/// The result of [`WorkingDirectories::scan`].
pub struct Cleanup {
    candidates: Vec<Candidate>,
}

struct Candidate {
    storage: Storage,
    destroyed: Option<StackKey>,
    staged: Vec<PathBuf>,
}

impl Cleanup {
    pub fn is_empty(&self) -> bool {
        self.candidates.is_empty()
    }

    /// Removes the obsolete files. Returns `true` if a directory was skipped because a plan is
    /// using it.
    ///
    /// `stacks` must include all changes that were committed before the directories were listed. A
    /// deleted stack's files are removed only if `was_destroyed` returns `true` for its id.
    ///
    /// # Errors
    ///
    /// If a directory cannot be cleaned up, continues with the others and then returns the first
    /// error.
    pub fn run(
        self,
        stacks: &dyn StoredStacks,
        was_destroyed: WasDestroyed<'_>,
    ) -> io::Result<bool> {
        let results = self.candidates.iter().map(|candidate| {
            candidate.resolve_staged(stacks)?;
            candidate.remove(stacks, was_destroyed)
        });
        let results: Vec<_> = results.collect();
        let mut is_postponed = false;
        for result in results {
            // Another member on this host may have removed the directory first.
            is_postponed |= tree::if_exists(result)?.unwrap_or(false);
        }
        Ok(is_postponed)
    }
}

impl Candidate {
    fn resolve_staged(&self, stacks: &dyn StoredStacks) -> io::Result<()> {
        for staged in &self.staged {
            let mut is_outdated = false;
            if let Some(manifest) = read_json::<Manifest>(&staged.join(MANIFEST))? {
                // Decide before installing. Otherwise, the upload's own commit could come between
                // the two steps, and its files would be discarded.
                is_outdated = has_reached_revision(stacks, &manifest);
                let stack = &manifest.stack;
                install_committed(&self.storage, stacks, &stack.namespace, &stack.name)?;
            }
            if is_outdated || is_expired(staged) {
                let _lock = self.storage.lock_files()?;
                self.storage.discard(staged)?;
            }
        }
        Ok(())
    }

    /// Removes the directory's obsolete files, touching only the entries that Anneal creates.
    /// Returns `true` if the removal was postponed because a plan is running.
    fn remove(
        &self,
        stacks: &dyn StoredStacks,
        was_destroyed: WasDestroyed<'_>,
    ) -> io::Result<bool> {
        let storage = &self.storage;
        let exists = |key: &StackKey| {
            let current = stacks.stack(&key.namespace, &key.name);
            current.is_some_and(|it| it.id.0 == key.id)
        };
        let destroyed = self.destroyed.as_ref().filter(|it| !exists(it));
        if destroyed.is_none() && !is_expired(&storage.path(LOCK)) {
            return Ok(false);
        }
        let is_obsolete = match destroyed {
            Some(stack) => was_destroyed(stack.id)?,
            None => false,
        };
        let Some(_usage_lock) = storage.try_exclude_plans()? else {
            return Ok(true);
        };
        let Some(_plan_lock) = storage.try_lock_plan()? else {
            return Ok(true);
        };
        let _cache_lock = storage.lock_cache()?;
        if destroyed.is_some() {
            self.remove_previews()?;
        }
        let _files_lock = storage.lock_files()?;
        let marked = read_json::<StackKey>(&storage.path(DESTROYED))?;
        let stored = read_json::<Marker>(&storage.path(MARKER))?.map(|marker| marker.stack);
        let owner = marked.as_ref().or(stored.as_ref());
        if let Some(destroyed) = destroyed.filter(|stack| owner == Some(*stack)) {
            let sandbox = stacks.sandbox(&destroyed.namespace);
            let cache = Cache {
                storage,
                stack: destroyed,
                sandbox: &sandbox,
            };
            // The host that ran the destroy has all of these files that are still wanted.
            let is_stale_copy = marked.is_none() && cache.is_stored()?;
            let manifest = storage
                .manifest()?
                .filter(|manifest| manifest.stack == *destroyed);
            let kept = (manifest.as_ref()).filter(|it| {
                is_obsolete && !is_stale_copy && storage.may_hold_backup(it, &sandbox)
            });
            if let Some(manifest) = kept {
                storage.remove_uploads(manifest, &sandbox)?;
            }
            let is_obsolete = is_obsolete && kept.is_none();
            if is_obsolete && manifest.is_some() {
                tree::remove(&storage.path(APPLY))?;
                tree::remove(&storage.path(MANIFEST))?;
            }
            if is_obsolete {
                tree::remove(&storage.retained(destroyed.id))?;
                // Fails harmlessly while the files of other stacks are retained.
                let _ = fs::remove_dir(storage.path(RETAINED));
            }
            if stored.as_ref() == Some(destroyed) {
                tree::remove(&storage.path(MARKER))?;
                tree::remove(&storage.path(LISTING))?;
                tree::remove(&storage.path(TRIMMED))?;
            }
            tree::remove(&storage.path(DESTROYED))?;
        }
        if destroyed.is_some() {
            tree::remove(&storage.path(PLAN))?;
            tree::remove(&storage.path(PLAN_USER))?;
        }
        if !storage.holds_files() && !storage.path(STAGED).exists() {
            for name in [
                PLAN, PLAN_USER, PREVIEWS, DESTROYED, CACHE_LOCK, LOCK, USAGE_LOCK,
            ] {
                tree::remove(&storage.path(name))?;
            }
            // Fails harmlessly if the directory is not empty, for example because a new plan has
            // just started to use it.
            let _ = fs::remove_dir(&storage.0);
        }
        Ok(false)
    }

    /// Removes the previews of the deleted stack.
    fn remove_previews(&self) -> io::Result<()> {
        let storage = &self.storage;
        // A later preview belongs to a new stack of the same name.
        let marked = tree::if_exists(fs::metadata(storage.path(DESTROYED)))?;
        let deleted_at = marked.map_or_else(|| Ok(SystemTime::now()), |it| it.modified())?;
        storage.remove_previews_before(deleted_at)
    }
}

impl Storage {
    /// Returns whether the directory has the files of an apply, or of a preview that may be
    /// applied.
    fn holds_files(&self) -> bool {
        let previews = fs::read_dir(self.path(PREVIEWS));
        self.path(MANIFEST).exists() || previews.is_ok_and(|mut entries| entries.next().is_some())
    }
}

fn install_committed(
    storage: &Storage,
    stacks: &dyn StoredStacks,
    namespace: &str,
    name: &str,
) -> io::Result<()> {
    let stack = stacks.stack(namespace, name);
    let Some((id, head)) = stack.and_then(|it| Some((it.id.0, it.head?))) else {
        return Ok(());
    };
    let store = stacks.directory(id);
    if store.home.is_some() {
        let cache = Cache {
            storage,
            stack: &key(namespace, name, id),
            sandbox: &stacks.sandbox(namespace),
        };
        return cache
            .update(&store)
            .and_then(|()| cache.check_complete(&store));
    }
    if !storage.path(STAGED).exists() {
        return Ok(());
    }
    let head = stacks.head(head).map_err(io::Error::other)?;
    Pin::stored(&head).map_or(Ok(()), |pin| {
        storage.install(&pin.upload, id, &stacks.sandbox(namespace))
    })
}

/// Returns whether the stack has the revision for which `upload` was staged. The upload has then
/// been committed, or its plan is stale. Idle revisions do not count, because they make no plan
/// stale.
fn has_reached_revision(stacks: &dyn StoredStacks, upload: &Manifest) -> bool {
    let key = &upload.stack;
    let Some(stack) = stacks.stack(&key.namespace, &key.name) else {
        return false;
    };
    // Earlier releases recorded no revision.
    upload.revision > 0 && stack.revision.0.saturating_sub(stack.idle_revisions) >= upload.revision
}

fn key(namespace: &str, name: &str, id: u64) -> StackKey {
    StackKey {
        namespace: namespace.to_owned(),
        name: name.to_owned(),
        id,
    }
}

fn file_names(paths: &[String]) -> String {
    let mut names = Vec::from_iter(
        paths
            .iter()
            .take(NAMED_FILES)
            .map(|path| format!("{path:?}")),
    );
    let omitted = paths.len() - names.len();
    names.extend((omitted > 0).then(|| format!("and {omitted} more")));
    names.join(", ")
}

fn token_files_warning(host: &str, paths: &[String]) -> Option<String> {
    (!paths.is_empty()).then(|| {
        format!(
            "these files hold a token that the cluster has issued, so they are not stored, and exist \
             only on host {host}: {}. Let programs read the token's own file, or write the copy below `~`",
            file_names(paths)
        )
    })
}

fn local_files_warning(host: &str, paths: &[String]) -> Option<String> {
    (!paths.is_empty()).then(|| {
        format!(
            "these files exist only on host {host}, and are lost with it: {}. The cluster stores \
             generated files of up to {} MiB each and {} MiB per stack, within half of the namespace's quota",
            file_names(paths),
            MAX_FILE_BYTES >> 20,
            MAX_GENERATED_BYTES >> 20
        )
    })
}

/// Lists the directories directly inside `path`, skipping symbolic links.
fn subdirectories(path: &Path) -> io::Result<Vec<PathBuf>> {
    let mut found = Vec::new();
    for entry in tree::if_exists(fs::read_dir(path))?.into_iter().flatten() {
        let entry = entry?;
        if entry.file_type().is_ok_and(|it| it.is_dir()) {
            found.push(entry.path());
        }
    }
    Ok(found)
}

fn is_expired(path: &Path) -> bool {
    let modified = fs::symlink_metadata(path).and_then(|it| it.modified());
    modified.is_ok_and(|it| it.elapsed().is_ok_and(|age| age > UNUSED_FILES_TTL))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn restore_changes_no_path() {
        let host = tempfile::tempdir().unwrap();
        let path = |id| {
            WorkingDirectories::new(host.path(), id)
                .storage("team", "app")
                .0
        };
        assert_eq!(path("c0ffee.3e8"), path("c0ffee"));

        let released = host.path().join(CONFIGURATIONS_DIR);
        let released = released.join(directory_name("c0ffee.3e8")).join("team/app");
        fs::create_dir_all(&released).unwrap();
        fs::write(released.join(MANIFEST), "").unwrap();
        assert_eq!(path("c0ffee.3e8"), released);
        assert_eq!(path("c0ffee.3e8.1388"), released);
    }
}
