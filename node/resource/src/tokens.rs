//! An in-memory cache for the results of data sources that supply provider credentials, such as
//! access tokens.
//!
//! Each distinct provider configuration gets its own process, so a new token means a new process.
//! Calls should therefore share a token for as long as that is safe.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use anneal_provider_core::{BootTime, Failure, ObjectState};
use anneal_statemachine::{digest::Digest, id::StackId};
use tokio::sync::OnceCell;

/// How long a data source's result, such as an access token, stays cached, measured from the start
/// of the read. This is well below the shortest common token lifetime, which is 15 minutes on
/// Amazon EKS.
pub const TOKEN_LIFETIME: Duration = Duration::from_secs(60);

/// Caches recent results of the data sources that supply provider credentials. Keyed by stack and
/// by the digest of the read request.
#[derive(Default)]
pub struct TokenCache(Mutex<HashMap<(StackId, Digest), CachedRead>>);

struct CachedRead {
    expires: BootTime,
    result: Arc<OnceCell<Arc<ObjectState>>>,
}

impl TokenCache {
    /// Returns the cached result for `key`, or else runs `read`. Concurrent callers wait for a
    /// single read, and failures are not cached.
    pub(crate) async fn get_or_read(
        &self,
        key: (StackId, Digest),
        now: BootTime,
        read: impl Future<Output = Result<ObjectState, Failure>>,
    ) -> Result<Arc<ObjectState>, Failure> {
        let result = {
            let mut entries = self.entries();
            entries.retain(|_, entry| entry.expires > now);
            let entry = entries.entry(key).or_insert_with(|| CachedRead {
                expires: now.after(TOKEN_LIFETIME),
                result: Arc::default(),
            });
            Arc::clone(&entry.result)
        };
        let found = result.get_or_try_init(|| async { read.await.map(Arc::new) });
        found.await.cloned()
    }

    /// Removes the cached data source results of `stack`. Call this after a provider call fails,
    /// because a result may hold a token that was revoked before its expiry.
    pub fn discard(&self, stack: StackId) {
        self.entries().retain(|(owner, _), _| *owner != stack);
    }

    fn entries(&self) -> MutexGuard<'_, HashMap<(StackId, Digest), CachedRead>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::*;

    #[tokio::test]
    async fn result_is_shared_until_it_expires_or_is_discarded() {
        let (cache, reads) = (TokenCache::default(), Cell::new(0));
        let start = BootTime { boot_ms: 0 };
        let get = async |stack, now| {
            let read = async {
                reads.set(reads.get() + 1);
                tokio::task::yield_now().await;
                Ok(ObjectState::default())
            };
            let key = (StackId(stack), Digest::default());
            cache.get_or_read(key, now, read).await.unwrap();
        };
        tokio::join!(get(1, start), get(1, start.after(TOKEN_LIFETIME / 2)));
        assert_eq!(reads.get(), 1);
        get(2, start).await;
        assert_eq!(reads.get(), 2);
        cache.discard(StackId(2));
        tokio::join!(get(1, start), get(2, start));
        assert_eq!(reads.get(), 3);
        get(1, start.after(TOKEN_LIFETIME)).await;
        assert_eq!(reads.get(), 4);
    }
}
