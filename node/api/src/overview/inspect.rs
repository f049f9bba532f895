//! Exposes the overview cache to the integration tests of `anneal-node`, which need a whole member
//! and therefore cannot be unit tests of this crate.

use anneal_statemachine::id::StackId;
use anneal_store::replica::Replica;

use super::{KEPT, Overviews, Shape};

/// The number of overviews at which the cache evicts those that are not in use.
pub const CAPACITY: usize = KEPT;

/// Returns an empty cache that treats stacks with at least `large` resources as large.
pub fn with_large_threshold(large: u64) -> Overviews {
    Overviews {
        large,
        ..Overviews::default()
    }
}

/// Creates the cache entry of a stack, and keeps it from being evicted while the result lives.
pub fn pin(overviews: &Overviews, stack: StackId) -> impl Sized + use<> {
    overviews.place(stack)
}

/// Returns the revision of a stack's cached shape, without computing a shape.
pub async fn cached_revision(
    overviews: &Overviews,
    replica: &Replica,
    stack: StackId,
) -> Option<u64> {
    let place = overviews.place(stack);
    let kept = place.lock().await;
    let shape = kept.shape.as_ref()?;
    Some(shape.coloured(replica).revision)
}

/// Discards a stack's cached overview. Returns whether its shape is old enough to be recomputed.
pub async fn expire(overviews: &Overviews, stack: StackId) -> bool {
    let place = overviews.place(stack);
    let mut kept = place.lock().await;
    kept.drawn = None;
    !kept.shape.as_ref().is_some_and(Shape::is_recent)
}
