//! Makes the proposals of a namespace take turns, so that they cannot together exceed its limits.

use std::{
    collections::HashMap,
    sync::{Arc, Mutex, PoisonError, Weak},
};

use tokio::sync::{Mutex as AsyncMutex, OwnedMutexGuard};

pub(super) type ProposalLock = OwnedMutexGuard<()>;

/// The lock of each namespace, which is freed once nobody holds or awaits it.
#[derive(Default)]
pub(super) struct ProposalLocks(Mutex<HashMap<String, Weak<AsyncMutex<()>>>>);

impl ProposalLocks {
    pub(super) async fn lock(&self, namespace: &str) -> ProposalLock {
        self.mutex(namespace).lock_owned().await
    }

    fn mutex(&self, namespace: &str) -> Arc<AsyncMutex<()>> {
        let mut locks = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(mutex) = locks.get(namespace).and_then(Weak::upgrade) {
            return mutex;
        }
        locks.retain(|_, mutex| mutex.strong_count() > 0);
        let mutex = Arc::default();
        locks.insert(namespace.to_owned(), Arc::downgrade(&mutex));
        mutex
    }
}
