//! Selects the directory in which a plan runs: `plan/` if that is free, and otherwise a temporary
//! directory beside it. The plan user has `plan-user/` in place of `plan/`, under the same lock.

use std::fs::{self, File, TryLockError};
use std::io;
use std::os::unix::fs::MetadataExt as _;
use std::path::PathBuf;
use std::time::SystemTime;

use anneal_file_lock::FileLock;
use anneal_provider_core::{Sandbox, activity};

use super::storage::{PLAN, PLAN_USER, Storage, USAGE_LOCK, pause};
use super::tree;

/// The start of a temporary copy's name. The copy lies beside `plan/`, so that relative paths and
/// the rules for file access are the same in both.
const TEMPORARY_PREFIX: &str = "plan-";

/// A directory that belongs to a single plan until it is dropped.
pub(super) struct PlanCopy {
    pub(super) path: PathBuf,
    /// The lock of `plan/`, or `None` for a temporary copy.
    lock: Option<FileLock>,
    _usage: SharedLock,
}

/// The lock on `usage.lock` that all running plans of a stack share.
struct SharedLock(File);

impl SharedLock {
    /// Creates the directory, and waits until no cleanup uses it. Take this lock before all others.
    fn acquire(storage: &Storage) -> io::Result<Self> {
        loop {
            let file = storage.open_lock(USAGE_LOCK)?;
            match file.try_lock_shared() {
                Ok(()) => {
                    let lock = Self(file);
                    if storage.is_lock_file(&lock.0, USAGE_LOCK)? {
                        return Ok(lock);
                    }
                }
                Err(TryLockError::WouldBlock) => pause()?,
                Err(TryLockError::Error(error)) => return Err(error),
            }
        }
    }
}

impl Drop for SharedLock {
    fn drop(&mut self) {
        // A child process may have a copy of the descriptor, which would keep the lock.
        let _ = self.0.unlock();
    }
}

impl PlanCopy {
    /// If another plan uses `plan/`, selects a temporary directory, unless the plan `waits`. The
    /// wait ends if the plan is cancelled.
    pub(super) fn acquire(storage: &Storage, sandbox: &Sandbox, waits: bool) -> io::Result<Self> {
        let usage = SharedLock::acquire(storage)?;
        let lock = if waits {
            let _waiting = activity::begin("waiting for another plan of this stack");
            Some(storage.lock_plan()?)
        } else {
            storage.try_lock_plan()?
        };
        let name = match &lock {
            Some(lock) => {
                // The cleanup takes this time for that of the last plan.
                lock.file().set_modified(SystemTime::now())?;
                if sandbox.is_plan_user() {
                    PLAN_USER
                } else {
                    PLAN
                }
                .to_owned()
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
            // The next cleanup removes whatever remains, and reports the error.
            let _ = tree::remove(&self.path);
        }
    }
}

impl Storage {
    /// Keeps plans from starting. Returns `None` if one is running.
    pub(super) fn try_exclude_plans(&self) -> io::Result<Option<FileLock>> {
        self.try_lock(USAGE_LOCK)
    }

    /// Removes the temporary copies that a crash has left, unless a plan is running.
    pub(super) fn remove_temporary_copies(&self) -> io::Result<()> {
        let mut copies = Vec::new();
        for entry in fs::read_dir(&self.0)? {
            let name = entry?.file_name();
            if name != PLAN_USER
                && (name.as_encoded_bytes()).starts_with(TEMPORARY_PREFIX.as_bytes())
            {
                copies.push(self.0.join(name));
            }
        }
        if !copies.is_empty()
            && let Some(_lock) = self.try_exclude_plans()?
        {
            copies.iter().try_for_each(|copy| tree::remove(copy))?;
        }
        Ok(())
    }

    /// Removes `plan/` and `plan-user/`, unless a plan is using them. The next plan rebuilds its copy.
    pub(super) fn remove_plan_copies(&self) -> io::Result<()> {
        let copies = [PLAN, PLAN_USER].map(|name| self.path(name));
        if copies.iter().any(|copy| copy.exists())
            && let Some(_lock) = self.try_lock_plan()?
        {
            copies.iter().try_for_each(|copy| tree::remove(copy))?;
        }
        Ok(())
    }

    /// Returns whether `plan-user/` belongs to a Unix user who is no longer the plan user of
    /// `sandbox`, and so may come to serve another namespace.
    pub(super) fn has_disowned_copy(&self, sandbox: &Sandbox) -> io::Result<bool> {
        let Some(copy) = tree::if_exists(fs::metadata(self.path(PLAN_USER)))? else {
            return Ok(false);
        };
        let planner = sandbox.for_plans();
        let user = planner.user().map_err(io::Error::other)?;
        Ok(!(planner.is_plan_user() && user.is_some_and(|it| it.uid == copy.uid())))
    }
}

#[cfg(test)]
mod tests {
    use std::thread;

    use anneal_definition::{Budget, Limits};

    use super::*;

    fn acquire(storage: &Storage, waits: bool) -> io::Result<PlanCopy> {
        let copy = PlanCopy::acquire(storage, &Sandbox::default(), waits)?;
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
        assert!(storage.try_exclude_plans().unwrap().is_none());
        drop(second);
        assert!(!path.exists() && storage.path(PLAN).exists());
        assert!(storage.try_exclude_plans().unwrap().is_some());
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
    fn cleanup_removes_only_the_copies_that_no_plan_can_use() {
        let top = tempfile::tempdir().unwrap();
        let storage = Storage(top.path().to_owned());
        let running = acquire(&storage, false).unwrap();
        let names = [PLAN, PLAN_USER, "plan-crashed"];
        for name in names {
            fs::create_dir_all(storage.path(name)).unwrap();
        }
        let remaining = || names.map(|name| storage.path(name).exists());
        storage.remove_temporary_copies().unwrap();
        storage.remove_plan_copies().unwrap();
        assert_eq!(remaining(), [true; 3]);

        drop(running);
        storage.remove_temporary_copies().unwrap();
        assert_eq!(remaining(), [true, true, false]);
        assert!(storage.has_disowned_copy(&Sandbox::default()).unwrap());
        storage.remove_plan_copies().unwrap();
        assert_eq!(remaining(), [false; 3]);
    }
}
