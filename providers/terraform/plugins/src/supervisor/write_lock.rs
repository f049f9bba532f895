//! Keeps two plugin processes from changing objects of one provider configuration at the same time.
//!
//! Providers serialize conflicting calls with locks inside their process. A provider configuration
//! gets a second supervisor when its arguments or credentials change, or when a command starts while
//! the call of an interrupted command is still running. The new supervisor waits for the old calls.

use std::io;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, PoisonError, Weak};
use std::time::Duration;

use anneal_provider_core::HostLock;

const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// A lock that the calls of one supervisor share, and that excludes other supervisors.
pub(super) struct WriteLock {
    path: PathBuf,
    held: Mutex<Weak<HostLock>>,
}

impl WriteLock {
    pub(super) fn new(path: PathBuf) -> Self {
        let held = Mutex::default();
        Self { path, held }
    }

    /// Waits until no other supervisor holds the lock. Dropping the last result releases the lock.
    pub(super) async fn acquire(&self) -> io::Result<Arc<HostLock>> {
        loop {
            if let Some(lock) = self.try_acquire()? {
                return Ok(lock);
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// Returns whether another supervisor holds the lock. [`Self::acquire`] reports any error.
    pub(super) fn is_taken(&self) -> bool {
        matches!(self.try_acquire(), Ok(None))
    }

    fn try_acquire(&self) -> io::Result<Option<Arc<HostLock>>> {
        let mut held = self.held.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(lock) = held.upgrade() {
            return Ok(Some(lock));
        }
        let lock = HostLock::try_take(&self.path)?.map(Arc::new);
        Ok(lock.inspect(|lock| *held = Arc::downgrade(lock)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn another_supervisor_waits_for_the_last_call() {
        let dir = tempfile::tempdir().unwrap();
        let [old, new] = [(); 2].map(|()| WriteLock::new(dir.path().join("scope")));
        let calls = [(); 2].map(|()| old.try_acquire().unwrap().unwrap());
        for call in calls {
            assert!(new.try_acquire().unwrap().is_none());
            drop(call);
        }
        assert!(new.try_acquire().unwrap().is_some());
    }
}
