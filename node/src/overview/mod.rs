//! A picture of a stack that fits a screen, however large the stack is: resources that belong together are one node. Told again
//! whenever it changes, as often as is cheap.
//!
//! `fold.rs` decides what is one node, `place.rs` where it stands; `shape.rs` keeps both, and `phases.rs` colours it. Knows nothing of gRPC.

mod fold;
mod phases;
mod place;
mod shape;

use std::{
    collections::HashMap,
    sync::{Arc, Mutex, PoisonError},
    time::{Duration, Instant},
};

use anneal_proto::v1;
use anneal_statemachine::{id::StackId, view::Counts};
use tokio::task::JoinError;

pub(crate) use self::fold::place_of;
use self::shape::Shape;
use crate::replica::Replica;

/// Between two pictures of one stack, however many look at it.
const PAUSE: Duration = Duration::from_millis(250);
/// A picture may take this part of a processor's time.
const SHARE: u32 = 5;
/// Pictures that are kept for the next one who asks.
const KEPT: usize = 16;

/// The newest pictures; clones share them.
#[derive(Clone, Default)]
pub(crate) struct Overviews(Arc<Mutex<HashMap<StackId, Place>>>);

/// Where the picture of one stack is kept. Whoever draws holds it, and the others wait for what comes of that.
type Place = Arc<tokio::sync::Mutex<Option<(Shape, Drawn)>>>;

/// A picture.
#[derive(Clone)]
pub(crate) struct Drawn {
    at: Instant,
    took: Duration,
    /// Entries after this one may be missing in it.
    pub(crate) index: u64,
    pub(crate) overview: Arc<v1::Overview>,
}

impl Drawn {
    /// How long it is good enough.
    pub(crate) fn holds(&self) -> Duration {
        PAUSE.max(SHARE * self.took)
    }
}

impl Overviews {
    /// The picture of a stack. `None`: the stack is gone.
    ///
    /// # Errors
    /// It can't be drawn.
    pub(crate) async fn of(
        &self,
        replica: &Replica,
        stack: StackId,
    ) -> Result<Option<Drawn>, JoinError> {
        let mut place = self.place(stack).lock_owned().await;
        let index = replica.read_at(|state, index| state.stack(stack).map(|_| index));
        let Some(index) = index else {
            return Ok(None);
        };
        if let Some((_, drawn)) = &*place
            && (drawn.at.elapsed() < drawn.holds() || drawn.index == index)
        {
            return Ok(Some(drawn.clone()));
        }
        let replica = replica.clone();
        // Others wait for this thread. Whoever asked may give up, and the next one finds what was drawn.
        let drawn = tokio::task::spawn_blocking(move || {
            let kept = place.take().map(|(shape, _)| shape);
            *place = draw(&replica, stack, index, kept);
            place.as_ref().map(|(_, drawn)| drawn.clone())
        });
        drawn.await
    }

    fn place(&self, stack: StackId) -> Place {
        let mut places = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if places.len() >= KEPT {
            // Those that somebody looks at are held.
            places.retain(|_, place| Arc::strong_count(place) > 1);
        }
        Arc::clone(places.entry(stack).or_default())
    }
}

fn draw(
    replica: &Replica,
    stack: StackId,
    index: u64,
    kept: Option<Shape>,
) -> Option<(Shape, Drawn)> {
    let (index, shape) = match kept {
        Some(shape) if !shape.is_outdated(replica, stack) => (index, shape),
        // Under its own index, so that it is drawn again even if nothing else happens.
        Some(shape) if shape.is_recent() => (shape.index, shape),
        _ => (index, Shape::of(replica, stack)?),
    };
    let began = Instant::now();
    let overview = Arc::new(shape.coloured(replica));
    let drawn = Drawn {
        at: Instant::now(),
        took: began.elapsed(),
        index,
        overview,
    };
    Some((shape, drawn))
}

/// The counts as the wire has them.
pub(crate) fn counts(counts: &Counts) -> v1::Counts {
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
