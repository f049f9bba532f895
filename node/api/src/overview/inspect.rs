//! Exposes the overview cache to the integration tests of `anneal-node`, which need a whole member
//! and therefore cannot be unit tests of this crate.

use anneal_statemachine::id::StackId;
use anneal_store::replica::Replica;

use super::{CACHE_CAPACITY, OverviewCache, StackLayout};

/// The cache size at which unused overviews are evicted.
pub const CAPACITY: usize = CACHE_CAPACITY;

/// Returns an empty cache that treats stacks with at least `large` resources as large.
pub fn with_large_threshold(large: u64) -> OverviewCache {
    OverviewCache {
        large_threshold: large,
        ..OverviewCache::default()
    }
}

/// Creates the cache entry of a stack and prevents its eviction until the returned guard is
/// dropped.
pub fn pin(overviews: &OverviewCache, stack: StackId) -> impl Sized + use<> {
    overviews.entry(stack)
}

/// Returns the revision of a stack's cached layout, without computing a new layout.
pub async fn cached_revision(
    overviews: &OverviewCache,
    replica: &Replica,
    stack: StackId,
) -> Option<u64> {
    let place = overviews.entry(stack);
    let kept = place.lock().await;
    let shape = kept.layout.as_ref()?;
    Some(shape.render(replica).revision)
}

/// Discards a stack's cached overview. Returns whether its layout is old enough to be recomputed.
pub async fn expire(overviews: &OverviewCache, stack: StackId) -> bool {
    let place = overviews.entry(stack);
    let mut kept = place.lock().await;
    kept.rendered = None;
    !kept.layout.as_ref().is_some_and(StackLayout::is_recent)
}
