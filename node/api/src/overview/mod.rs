//! A picture of a stack that fits a screen, however large the stack is: resources that belong together are one node. Told again
//! whenever it changes, as often as is cheap.
//!
//! `fold.rs` decides what is one node, `place.rs` where it stands; `shape.rs` keeps both, and `phases.rs` colours it.
//! `ahead.rs` finds the shapes of large stacks before anybody asks. Knows nothing of gRPC.

mod ahead;
mod fold;
#[doc(hidden)]
pub mod inspect;
mod phases;
mod place;
mod shape;

use std::{
    collections::HashMap,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::{Duration, Instant},
};

use anneal_proto::v1;
use anneal_statemachine::{id::StackId, view::Counts};
use anneal_store::replica::Replica;
use tokio::task::{JoinError, spawn_blocking};

pub(crate) use self::fold::place_of;
use self::shape::Shape;

/// Between two pictures of one stack, however many look at it.
const PAUSE: Duration = Duration::from_millis(250);
/// A picture may take this part of a processor's time.
const SHARE: u32 = 5;
/// Pictures that are kept for the next one who asks.
const KEPT: usize = 16;
/// From so many resources on, finding a shape takes a part of a second that a person notices.
const LARGE: u64 = 250_000;

/// The newest pictures; clones share them.
#[derive(Clone)]
pub struct Overviews {
    places: Arc<Mutex<HashMap<StackId, Place>>>,
    /// Resources of a stack for whose shape nobody should have to wait.
    large: u64,
}

impl Default for Overviews {
    fn default() -> Self {
        Self {
            places: Arc::default(),
            large: LARGE,
        }
    }
}

/// Where the picture of one stack is kept. Whoever draws holds it, and the others wait for what comes of that.
type Place = Arc<tokio::sync::Mutex<Kept>>;

#[derive(Default)]
struct Kept {
    shape: Option<Shape>,
    /// The shape was shown although it was outdated, so the next one who asks gets a new one.
    has_stood_in: bool,
    drawn: Option<Drawn>,
}

/// A picture.
#[derive(Clone)]
pub struct Drawn {
    at: Instant,
    took: Duration,
    /// Entries after this one may be missing in it.
    pub(crate) index: u64,
    pub overview: Arc<v1::Overview>,
}

impl Drawn {
    /// How long it is good enough.
    pub(crate) fn holds(&self) -> Duration {
        PAUSE.max(SHARE * self.took)
    }

    /// How many are in it.
    pub fn resources(&self) -> u64 {
        let counts = self.overview.nodes.iter().filter_map(|node| node.counts);
        counts.map(|counts| counts.total).sum()
    }
}

impl Overviews {
    /// The picture of a stack. `None`: the stack is gone.
    ///
    /// # Errors
    /// It can't be drawn.
    pub async fn of(&self, replica: &Replica, stack: StackId) -> Result<Option<Drawn>, JoinError> {
        let mut place = self.place(stack).lock_owned().await;
        let index = replica.read_at(|state, index| state.stack(stack).map(|_| index));
        let Some(index) = index else {
            return Ok(None);
        };
        if let Some(drawn) = &place.drawn
            && (drawn.at.elapsed() < drawn.holds() || drawn.index == index)
        {
            return Ok(Some(drawn.clone()));
        }
        let (replica, large) = (replica.clone(), self.large);
        // Others wait for this thread. Whoever asked may give up, and the next one finds what was drawn.
        spawn_blocking(move || place.draw(&replica, stack, index, large)).await
    }

    fn places(&self) -> MutexGuard<'_, HashMap<StackId, Place>> {
        self.places.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn place(&self, stack: StackId) -> Place {
        let mut places = self.places();
        if places.len() >= KEPT {
            // Those that somebody looks at are held, and those of large stacks.
            places.retain(|_, place| Arc::strong_count(place) > 1);
        }
        Arc::clone(places.entry(stack).or_default())
    }
}

impl Kept {
    /// `None`: the stack is gone.
    fn draw(&mut self, replica: &Replica, stack: StackId, index: u64, large: u64) -> Option<Drawn> {
        let total = replica.read(|state| Some(state.stack(stack)?.counts.total()))?;
        let drawn = match &self.shape {
            Some(shape) if !shape.is_outdated(replica) => Some(colour(shape, replica, index)),
            // Under its own index, so that it is drawn again even if nothing else happens.
            Some(shape) if shape.is_recent() => Some(colour(shape, replica, shape.index)),
            // Nearly all of a large stack at once is better than all of it after a wait.
            Some(shape) if total >= large && !self.has_stood_in => {
                self.has_stood_in = true;
                Some(colour(shape, replica, shape.index))
                    .filter(|it| is_near(it.resources(), total))
            }
            _ => None,
        };
        self.drawn = drawn.or_else(|| Some(colour(self.fold(replica, stack)?, replica, index)));
        self.drawn.clone()
    }

    /// Finds the shape anew. `None`: the stack is gone.
    fn fold(&mut self, replica: &Replica, stack: StackId) -> Option<&Shape> {
        *self = Self::default();
        self.shape = Shape::of(replica, stack);
        self.shape.as_ref()
    }
}

fn colour(shape: &Shape, replica: &Replica, index: u64) -> Drawn {
    let began = Instant::now();
    let overview = Arc::new(shape.coloured(replica));
    Drawn {
        at: Instant::now(),
        took: began.elapsed(),
        index,
        overview,
    }
}

/// Whether so many resources can stand for all of a stack: nine in ten.
fn is_near(some: u64, all: u64) -> bool {
    some >= all - all / 10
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
