//! Lays out the dependency graphs of large stacks in the background, so that the first overview
//! request is as fast as later requests.
//!
//! A layout is computed when the member starts, and after a change that grows the stack by more
//! than about 10%. The cost is therefore proportional to the size of the changes, and a small patch
//! costs nothing.

use std::collections::BTreeMap;

use anneal_statemachine::{StateMachine, id::StackId};
use anneal_store::replica::Replica;
use tokio::{sync::broadcast::error::RecvError, task::spawn_blocking};

use super::{OverviewCache, SharedCacheEntry, is_nearly_complete};

/// A large stack whose layout has been prefetched.
struct PrefetchedStack {
    /// Pins the cache entry, so that overviews of other stacks cannot evict the layout.
    _entry: SharedCacheEntry,
    /// Baseline for measuring growth: the lowest resource count seen since the layout was computed.
    /// For example, a stack that shrinks from 100 to 60 and grows back to 100 has 40 resources that
    /// the layout lacks.
    min_resources: u64,
}

impl OverviewCache {
    /// Precomputes the graph layouts of large stacks as they change. Runs until the future is
    /// dropped.
    pub async fn prefetch_layouts(self, replica: Replica) {
        let mut changes = replica.changes();
        let mut prefetched = BTreeMap::new();
        // `None` means that any stack may have changed.
        let mut changed: Option<Vec<StackId>> = None;
        loop {
            let due =
                replica.read(|state| self.stacks_to_prefetch(state, changed, &mut prefetched));
            for stack in due {
                let mut entry = self.entry(stack).lock_owned().await;
                let replica = replica.clone();
                let task = spawn_blocking(move || {
                    let layout = entry.layout.as_ref();
                    if layout.is_none_or(|layout| layout.is_outdated(&replica)) {
                        entry.recompute_layout(&replica, stack);
                    }
                });
                if let Err(error) = task.await {
                    anneal_telemetry::warn!(%stack, %error, "failed to precompute a stack's \
                         overview graph");
                }
            }
            changed = loop {
                match changes.recv().await {
                    Ok(changes) if changes.all => break None,
                    // Nothing to check. An empty `changes.names` alone would not prove that,
                    // because a stack in `prefetched` can shrink or be deleted without being
                    // listed.
                    Ok(changes) if changes.names.is_empty() && prefetched.is_empty() => {}
                    Ok(changes) => break Some(changes.names.keys().copied().collect()),
                    Err(RecvError::Lagged(_)) => break None,
                    Err(RecvError::Closed) => return,
                }
            };
        }
    }

    /// Returns the large stacks whose graph layout should be computed in the background now, and
    /// adds them to `prefetched`. Considers the stacks in `changed`, or all stacks if `changed` is
    /// `None`.
    fn stacks_to_prefetch(
        &self,
        state: &StateMachine,
        changed: Option<Vec<StackId>>,
        prefetched: &mut BTreeMap<StackId, PrefetchedStack>,
    ) -> Vec<StackId> {
        let size = |stack: StackId| {
            let total = state.stack(stack)?.counts.total();
            Some(total).filter(|total| *total >= self.large_threshold)
        };
        prefetched.retain(|stack, tracked| match size(*stack) {
            Some(total) => {
                tracked.min_resources = tracked.min_resources.min(total);
                true
            }
            None => {
                self.entries().remove(stack);
                false
            }
        });
        let mut due = changed.unwrap_or_else(|| state.stacks().map(|stack| stack.id).collect());
        due.retain(|stack| {
            let Some(total) = size(*stack).filter(|_| !state.has_pending_changes(*stack)) else {
                return false;
            };
            let tracked = prefetched.get(stack);
            if tracked.is_some_and(|tracked| is_nearly_complete(tracked.min_resources, total)) {
                return false;
            }
            let (_entry, min_resources) = (self.entry(*stack), total);
            prefetched.insert(
                *stack,
                PrefetchedStack {
                    _entry,
                    min_resources,
                },
            );
            true
        });
        due
    }
}
