//! Selects the directory in which a plan runs: `plan/` if that is free, and otherwise a temporary
//! directory beside it. The plan user has `plan-user/` in place of `plan/`, under the same lock.

use std::fs::{self, File};
use std::io::{self, Write as _};
use std::path::PathBuf;
use std::time::Duration;

use anneal_file_lock::FileLock;
use anneal_provider_core::activity;
use serde::{Deserialize, Serialize};

use super::storage::{LOCK, PLAN, PLAN_USER, Storage};
use super::tree;
use super::usage::DirectoryInUse;

/// How soon after a plan its apply, or the apply's first action, is expected.
pub(super) const NEXT_STEP_TIME: Duration = Duration::from_secs(10);

/// The start of a temporary copy's name. The copy lies beside `plan/`, so that relative paths and
/// the rules for file access are the same in both.
const TEMPORARY_PREFIX: &str = "plan-";

/// The upload that was last written to `plan/`, as recorded in that directory's lock file.
#[derive(Default, Serialize, Deserialize)]
pub(super) struct LastPlan {
    /// The path of the root module.
    pub(super) root: PathBuf,
    /// The size of the upload.
    pub(super) bytes: u64,
    /// Whether the upload went to `plan-user/` instead.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) is_plan_user: bool,
}

/// A directory that belongs to a single plan until it is dropped.
pub(super) struct PlanCopy {
    pub(super) path: PathBuf,
    /// The lock of `plan/`, or `None` for a temporary copy.
    lock: Option<FileLock>,
    _usage: DirectoryInUse,
}

impl PlanCopy {
    /// If another plan uses `plan/`, selects a temporary directory, unless the plan `waits`. The
    /// wait ends if the plan is cancelled.
    pub(super) fn acquire(storage: &Storage, plan: &LastPlan, waits: bool) -> io::Result<Self> {
        let usage = storage.begin_use(NEXT_STEP_TIME)?;
        let lock = if waits {
            let _waiting = activity::begin("waiting for another plan of this stack");
            Some(storage.lock_plan()?)
        } else {
            storage.try_lock_plan()?
        };
        let name = match &lock {
            Some(lock) => {
                lock.file().set_len(0)?;
                lock.file().write_all(&serde_json::to_vec(plan)?)?;
                if plan.is_plan_user { PLAN_USER } else { PLAN }.to_owned()
            }
            None => format!("{TEMPORARY_PREFIX}{:016x}", rand::random::<u64>()),
        };
        Ok(Self {
            path: storage.path(&name),
            lock,
            _usage: usage,
        })
    }

    pub(super) fn is_temporary(&self) -> bool {
        self.lock.is_none()
    }
}

impl Drop for PlanCopy {
    fn drop(&mut self) {
        if self.is_temporary() {
            // The next trim removes whatever remains, and reports the error.
            let _ = tree::remove(&self.path);
        }
    }
}

impl Storage {
    pub(super) fn last_plan(&self) -> io::Result<LastPlan> {
        let content = tree::if_exists(fs::read(self.path(LOCK)))?.unwrap_or_default();
        // The file is empty while a plan writes it, and after a plan of release 0.4.0.
        Ok(serde_json::from_slice(&content).unwrap_or_default())
    }

    /// Removes the temporary copies that a crash has left, and `plan-user/`, whose plugins serve no
    /// apply. No plan may be running.
    pub(super) fn remove_temporary_copies(&self) -> io::Result<()> {
        for entry in fs::read_dir(&self.0)? {
            let entry = entry?;
            if (entry.file_name().as_encoded_bytes()).starts_with(TEMPORARY_PREFIX.as_bytes()) {
                tree::remove(&entry.path())?;
            }
        }
        Ok(())
    }

    /// Empties `plan/`, which must be locked. The root module's directory stays, because a
    /// preview's plugins wait there for the apply.
    pub(super) fn empty_plan(&self) -> io::Result<()> {
        let root = self.last_plan()?.root;
        let top = tree::if_exists(File::open(self.path(PLAN)))?;
        top.map_or(Ok(()), |top| tree::remove_all_but(top, &root))
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::symlink;
    use std::thread;

    use anneal_definition::{Budget, Limits};

    use super::*;

    fn acquire(storage: &Storage, waits: bool) -> io::Result<PlanCopy> {
        let plan = LastPlan {
            root: "envs/app".into(),
            ..LastPlan::default()
        };
        let copy = PlanCopy::acquire(storage, &plan, waits)?;
        fs::create_dir_all(copy.path.join("envs/app"))?;
        Ok(copy)
    }

    #[test]
    fn second_plan_gets_a_copy_that_ends_with_it() {
        let top = tempfile::tempdir().unwrap();
        let storage = Storage(top.path().to_owned());
        let first = acquire(&storage, false).unwrap();
        let second = acquire(&storage, false).unwrap();
        assert!(!first.is_temporary() && second.is_temporary());
        let path = second.path.clone();
        drop(first);
        assert!(storage.try_exclude_users().unwrap().is_none());
        drop(second);
        assert!(!path.exists() && storage.path(PLAN).exists());
        assert!(storage.try_exclude_users().unwrap().is_some());
    }

    #[test]
    fn cancelling_a_plan_ends_its_wait() {
        let top = tempfile::tempdir().unwrap();
        let storage = Storage(top.path().to_owned());
        let _slow = acquire(&storage, false).unwrap();
        let budget = Budget::new(&Limits::default());
        let activity = activity::Activity::recording();
        let wait = || budget.run(|| acquire(&storage, true).is_err());
        thread::scope(|scope| {
            let waiting = scope.spawn(|| activity.sync_scope(wait));
            while activity.snapshot().running.is_empty() && !waiting.is_finished() {
                thread::yield_now();
            }
            budget.cancel();
            assert!(waiting.join().unwrap());
        });
    }

    #[test]
    fn idle_copy_keeps_only_the_root_module_and_follows_no_link() {
        let top = tempfile::tempdir().unwrap();
        let storage = Storage(top.path().to_owned());
        let plan = acquire(&storage, false).unwrap().path.clone();
        for path in [
            "plan/envs/app/main.tf",
            "plan/lib/x",
            "plan-crashed/x",
            "plan-user/envs/app/main.tf",
            "other/app/x",
        ] {
            tree::write(top.path(), path.as_ref(), b"", 0o600, std::time::UNIX_EPOCH).unwrap();
        }
        storage.remove_temporary_copies().unwrap();
        storage.empty_plan().unwrap();
        let left = Vec::from_iter(tree::scan(&plan).unwrap().into_keys());
        assert_eq!(left, ["envs", "envs/app"].map(PathBuf::from));
        assert!(!storage.path("plan-crashed").exists() && !storage.path(PLAN_USER).exists());

        tree::remove(&plan.join("envs")).unwrap();
        symlink(storage.path("other"), plan.join("envs")).unwrap();
        storage.empty_plan().unwrap();
        assert!(storage.path("other/app/x").exists());
    }
}
