//! Decides when the working directories on this host are idle, and trims them.

use std::collections::HashMap;
use std::io;
use std::path::PathBuf;
use std::time::{Duration, SystemTime};

use anneal_planner::StoredStacks;

use super::cache::{Cache, Marker};
use super::plan_copy::NEXT_STEP_TIME;
use super::previews::PREVIEW_TTL;
use super::spared::NamedPaths;
use super::storage::{APPLY, LOCK, MARKER, StackKey, Storage, read_json};
use super::{WorkingDirectories, tree};

/// How much longer the directory that was used last is kept. Commands for one stack come in series,
/// and a single directory does not let the disk usage grow with the number of stacks.
const LAST_USED_GRACE: Duration = Duration::from_secs(15);
/// How long a call may still need its files after its member has stopped.
const ORPHANED_CALL_TIME: Duration = Duration::from_secs(3600);

/// The state of a stack's actions, according to the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StackProgress {
    /// An action is running, or can start.
    Running,
    /// An apply has failed or is paused.
    Unfinished,
    Finished,
}

/// Frees the disk space of the stacks that no plan, action or read is using.
pub struct Trimmer {
    directories: WorkingDirectories,
    started: SystemTime,
    /// For each trimmed directory, the use after which it was trimmed.
    trimmed: HashMap<PathBuf, SystemTime>,
}

impl Trimmer {
    pub fn new(directories: WorkingDirectories) -> Self {
        Self {
            directories,
            started: SystemTime::now(),
            trimmed: HashMap::new(),
        }
    }

    /// Trims the directories that are idle at the time `now`. `progress` takes the id of a stack.
    ///
    /// # Errors
    ///
    /// If a directory cannot be trimmed, continues with the others and then returns the first
    /// error.
    pub fn run(
        &mut self,
        stacks: &dyn StoredStacks,
        now: SystemTime,
        progress: impl Fn(u64) -> StackProgress,
    ) -> io::Result<()> {
        let mut result = Ok(());
        let mut used = HashMap::new();
        for storage in self.directories.all_stacks()?.into_iter().map(Storage) {
            // Another member on this host may remove a directory at any time.
            match tree::if_exists(inspect(&storage, now)) {
                Ok(time) => used.extend(time.flatten().map(|time| (storage.0, time))),
                Err(error) => result = result.and(Err(error)),
            }
        }
        self.trimmed.retain(|path, _| used.contains_key(path));
        let latest = used.values().max().copied();
        for (path, until) in used {
            if self.trimmed.get(&path) == Some(&until) || !is_due(until, latest, now) {
                continue;
            }
            let is_busy = |id| match progress(id) {
                StackProgress::Running => true,
                // A call outlives its member, but the member's lock does not.
                StackProgress::Unfinished => {
                    until < self.started && now < until + ORPHANED_CALL_TIME
                }
                StackProgress::Finished => false,
            };
            let storage = Storage(path);
            match tree::if_exists(trim_unless_busy(&storage, stacks, is_busy)) {
                Ok(Some(true)) => drop(self.trimmed.insert(storage.0, until)),
                Ok(_) => {}
                Err(error) => result = result.and(Err(error)),
            }
        }
        result
    }
}

/// Removes the directory's expired previews, and returns until when a further use is expected.
fn inspect(storage: &Storage, now: SystemTime) -> io::Result<Option<SystemTime>> {
    storage.remove_previews_before(now - PREVIEW_TTL)?;
    let until = storage.expected_until()?;
    // Release 0.4.0 recorded no use.
    if until.is_none() && (storage.path(LOCK).exists() || storage.path(MARKER).exists()) {
        storage.mark_used()?;
    }
    Ok(until)
}

/// Returns whether a directory whose next use was expected `until` some time has become idle.
/// `latest` is the latest such time on this host.
fn is_due(until: SystemTime, latest: Option<SystemTime>, now: SystemTime) -> bool {
    let has_clock_gone_back = until > now + 2 * NEXT_STEP_TIME;
    let grace = if Some(until) == latest {
        LAST_USED_GRACE
    } else {
        Duration::ZERO
    };
    now >= until + grace || has_clock_gone_back
}

/// Returns whether the directory was trimmed.
fn trim_unless_busy(
    storage: &Storage,
    stacks: &dyn StoredStacks,
    is_busy: impl Fn(u64) -> bool,
) -> io::Result<bool> {
    // The store does not keep the files of a deleted stack. After a restore, the id may belong to
    // another stack.
    let exists = |key: &StackKey| stacks.find(&key.namespace, &key.name) == Some(key.id);
    let stack = read_json::<Marker>(&storage.path(MARKER))?.map(|marker| marker.stack);
    let stack = stack.filter(exists);
    if stack.as_ref().is_some_and(|stack| is_busy(stack.id)) {
        return Ok(false);
    }
    let Some(_usage_lock) = storage.try_exclude_users()? else {
        return Ok(false);
    };
    let Some(_plan_lock) = storage.try_lock_plan()? else {
        return Ok(false);
    };
    storage.remove_temporary_copies()?;
    storage.empty_plan()?;
    if let Some(stack) = stack {
        let store = stacks.directory(stack.id);
        let cache = Cache {
            storage,
            stack: &stack,
            sandbox: &stacks.sandbox(&stack.namespace),
        };
        cache.trim(&store, || {
            let (stored, _) = stacks.read(stack.id).map_err(io::Error::other)?;
            let root = storage.manifest()?.unwrap_or_default().root;
            Ok(NamedPaths::of(&stored, &storage.path(APPLY), &root))
        })?;
    }
    Ok(true)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_directory_that_was_used_last_outlasts_its_expected_use() {
        let at = |seconds| SystemTime::UNIX_EPOCH + Duration::from_secs(seconds);
        let latest = Some(at(105));
        assert!(!is_due(at(100), latest, at(99)));
        assert!(is_due(at(100), latest, at(100)));
        assert!(!is_due(at(105), latest, at(119)));
        assert!(is_due(at(105), latest, at(120)));
        assert!(is_due(at(105), latest, at(5)), "the clock was set back");
    }
}
