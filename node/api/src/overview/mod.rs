//! Renders a graph of a stack that fits on one screen, whatever the size of the stack. Related
//! resources are folded into a single node. Overviews are cached, and re-rendered at a limited rate
//! when the stack changes.
//!
//! `fold.rs` groups resources into nodes, `boxes.rs` nests the nodes, and `position.rs` assigns
//! coordinates. `layout.rs` holds the result, and `phases.rs` adds the resource phases.
//! `prefetch.rs` computes the layouts of large stacks in the background. This module does not
//! depend on gRPC.

mod boxes;
mod fold;
#[doc(hidden)]
pub mod inspect;
mod layout;
mod phases;
mod position;
mod prefetch;

use std::{
    collections::HashMap,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::{Duration, Instant},
};

use anneal_proto::v1;
use anneal_statemachine::{id::StackId, view::PhaseCounts};
use anneal_store::replica::Replica;
use tokio::task::{JoinError, spawn_blocking};

pub(crate) use self::fold::is_in_place;
use self::layout::StackLayout;

/// Minimum time between two renderings of the same stack, regardless of the number of viewers.
const MIN_RENDER_INTERVAL: Duration = Duration::from_millis(250);
/// Ratio of idle time to rendering time. Limits the CPU share that one stack's overview can use.
const IDLE_RATIO: u32 = 5;
/// Cache size at which unused entries are evicted.
const CACHE_CAPACITY: usize = 16;
/// Number of resources at which computing a layout causes a noticeable delay.
const LARGE_STACK_RESOURCES: u64 = 250_000;

/// Cache of the latest overview of each stack. Clones share the cache.
#[derive(Clone)]
pub struct OverviewCache {
    entries: Arc<Mutex<HashMap<StackId, SharedCacheEntry>>>,
    /// Number of resources at which a stack counts as large. The graph layout of a large stack is
    /// computed in the background, and may be served when slightly outdated.
    large_threshold: u64,
}

impl Default for OverviewCache {
    fn default() -> Self {
        Self {
            entries: Arc::default(),
            large_threshold: LARGE_STACK_RESOURCES,
        }
    }
}

/// A stack's cache entry. The lock is held while rendering, so concurrent requests share the
/// result.
type SharedCacheEntry = Arc<tokio::sync::Mutex<CachedOverview>>;

#[derive(Default)]
struct CachedOverview {
    layout: Option<StackLayout>,
    /// Recomputing the graph layout of a large stack is slow, so one request may be answered with
    /// the outdated layout. This flag is set after that request, and makes the next request
    /// recompute the layout.
    served_stale: bool,
    rendered: Option<RenderedOverview>,
}

/// A cached overview. The longer rendering took, the longer the overview stays cached.
#[derive(Clone)]
pub struct RenderedOverview {
    rendered_at: Instant,
    render_time: Duration,
    /// Log index that the overview reflects. Later entries may be missing.
    pub(crate) index: u64,
    pub overview: Arc<v1::Overview>,
}

impl RenderedOverview {
    /// Returns how long the overview may be served from the cache.
    pub(crate) fn ttl(&self) -> Duration {
        MIN_RENDER_INTERVAL.max(IDLE_RATIO * self.render_time)
    }

    /// Returns the number of resources in the overview.
    pub fn resource_count(&self) -> u64 {
        let counts = self.overview.nodes.iter().filter_map(|node| node.counts);
        counts.map(|counts| counts.total).sum()
    }
}

impl OverviewCache {
    /// Returns the overview of `stack`, or `None` if the stack no longer exists.
    ///
    /// # Errors
    /// Returns an error if the rendering task panics or is cancelled.
    pub async fn get_or_render(
        &self,
        replica: &Replica,
        stack: StackId,
    ) -> Result<Option<RenderedOverview>, JoinError> {
        let mut entry = self.entry(stack).lock_owned().await;
        let index = replica.read_at(|state, index| state.stack(stack).map(|_| index));
        let Some(index) = index else {
            return Ok(None);
        };
        if let Some(rendered) = &entry.rendered
            && (rendered.rendered_at.elapsed() < rendered.ttl() || rendered.index == index)
        {
            return Ok(Some(rendered.clone()));
        }
        let (replica, large) = (replica.clone(), self.large_threshold);
        // The blocking task owns the lock, so the result is cached even if this request is
        // cancelled.
        spawn_blocking(move || entry.render(&replica, stack, index, large)).await
    }

    fn entries(&self) -> MutexGuard<'_, HashMap<StackId, SharedCacheEntry>> {
        self.entries.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn entry(&self, stack: StackId) -> SharedCacheEntry {
        let mut entries = self.entries();
        if entries.len() >= CACHE_CAPACITY {
            // Keep the entries that are in use by a request or pinned by the prefetcher.
            entries.retain(|_, entry| Arc::strong_count(entry) > 1);
        }
        Arc::clone(entries.entry(stack).or_default())
    }
}

impl CachedOverview {
    /// Renders the overview and caches the result. Returns `None` if the stack no longer exists.
    fn render(
        &mut self,
        replica: &Replica,
        stack: StackId,
        index: u64,
        large: u64,
    ) -> Option<RenderedOverview> {
        let total = replica.read(|state| Some(state.stack(stack)?.counts.total()))?;
        let rendered = match &self.layout {
            Some(layout) if !layout.is_outdated(replica) => {
                Some(render_layout(layout, replica, index))
            }
            // The layout is outdated, but was computed too recently to compute again. Reuse the
            // layout and report its old log index. A later request then sees that the result is
            // stale and renders again, even if nothing else changes.
            Some(layout) if layout.is_recent() => {
                Some(render_layout(layout, replica, layout.index))
            }
            // Recomputing the layout of a large stack is slow. Serve the outdated layout once
            // instead, provided that the layout covers nearly all current resources.
            Some(layout) if total >= large && !self.served_stale => {
                self.served_stale = true;
                Some(render_layout(layout, replica, layout.index))
                    .filter(|it| is_nearly_complete(it.resource_count(), total))
            }
            _ => None,
        };
        self.rendered = rendered.or_else(|| {
            Some(render_layout(
                self.recompute_layout(replica, stack)?,
                replica,
                index,
            ))
        });
        self.rendered.clone()
    }

    /// Recomputes the layout. Returns `None` if the stack no longer exists.
    fn recompute_layout(&mut self, replica: &Replica, stack: StackId) -> Option<&StackLayout> {
        *self = Self::default();
        self.layout = StackLayout::compute(replica, stack);
        self.layout.as_ref()
    }
}

fn render_layout(layout: &StackLayout, replica: &Replica, index: u64) -> RenderedOverview {
    let started = Instant::now();
    let overview = Arc::new(layout.render(replica));
    RenderedOverview {
        rendered_at: Instant::now(),
        render_time: started.elapsed(),
        index,
        overview,
    }
}

/// Returns whether `count` is at least 90% of `total`.
fn is_nearly_complete(count: u64, total: u64) -> bool {
    count >= total - total / 10
}

/// Converts phase counts to their protobuf representation.
pub(crate) fn counts_to_proto(counts: &PhaseCounts) -> v1::Counts {
    v1::Counts {
        waiting: counts.waiting,
        ready: counts.ready,
        in_flight: counts.in_flight,
        settled: counts.settled,
        failed: counts.failed,
        on_hold: counts.on_hold,
        unwanted: counts.unwanted,
        total: counts.total(),
    }
}
