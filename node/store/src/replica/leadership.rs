//! Tracks the current leader from this member's point of view.
//!
//! An elected member only acts as leader once it has applied an entry from its own term. At that
//! point it has applied every committed entry and knows the last timestamp in the log. In a cluster
//! below the oldest live feature level, it must also have raised that level, so no component of a
//! leader ever works at an older one.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Instant, UNIX_EPOCH};

use anneal_failpoint as failpoint;
use anneal_statemachine::command::Stamp;
use openraft::{ServerState, async_runtime::WatchReceiver, metrics::RaftServerMetrics};
use tokio::sync::watch;

use super::{LeaderHint, RaftHandle, machine::SharedState, roster::Roster};
use crate::types::{LeadershipId, LogId, TypeConfig};

/// An uninterrupted period in which this member is the leader. The period starts when the member
/// applies its first entry as leader.
///
/// A proposal made with a `Leadership` fails once that period has ended, even if this member has
/// been elected again.
#[derive(Clone, Debug)]
pub struct Leadership {
    /// Unique identifier of this period of leadership.
    pub id: LeadershipId,
    /// A random number other than 0. Unlike `id`, the number differs after a leader's restart.
    pub nonce: u64,
    /// Local time at which the leadership began.
    pub since: Instant,
    /// The state machine's clock at the moment this member became leader, in milliseconds. Taken
    /// from the last command before that moment. Tests advance the value with `skip_ms`.
    base_ms: Arc<AtomicU64>,
}

impl PartialEq for Leadership {
    fn eq(&self, other: &Self) -> bool {
        (self.id, self.since) == (other.id, other.since)
    }
}

impl Eq for Leadership {}

impl Leadership {
    fn begin(id: LeadershipId, shared: &SharedState) -> Self {
        let base_ms = shared.read(|state| state.position.state_ms);
        Self {
            id,
            nonce: rand::random_range(1..=u64::MAX),
            since: Instant::now(),
            base_ms: Arc::new(base_ms.into()),
        }
    }

    /// Returns the current reading of the state machine's clock, in milliseconds. The clock resumes
    /// from the last timestamp in the log when this member becomes leader, and then advances with
    /// the local monotonic clock.
    pub fn state_ms(&self) -> u64 {
        let elapsed_ms = self.since.elapsed().as_millis();
        self.base_ms.load(Ordering::Relaxed)
            + u64::try_from(elapsed_ms).expect("elapsed milliseconds fit in a u64")
    }

    /// Advances the state machine's clock by `ms` milliseconds.
    ///
    /// For tests only. An interrupted provider call may still take effect, so Anneal waits for a
    /// grace period afterwards. Advancing the clock cuts that wait short.
    pub fn skip_ms(&self, ms: u64) {
        self.base_ms.fetch_add(ms, Ordering::Relaxed);
    }

    /// Returns the timestamp for a command proposed now.
    pub fn stamp(&self) -> Stamp {
        let wall = failpoint::wall_clock()
            .duration_since(UNIX_EPOCH)
            .unwrap_or_default();
        Stamp {
            state_ms: self.state_ms(),
            wall_ms: u64::try_from(wall.as_millis()).unwrap_or(0),
        }
    }
}

/// This member's view of the current leader.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum LeadershipView {
    /// No leader is known.
    #[default]
    None,
    /// Another member is the leader.
    Follower(LeaderHint),
    /// This member was elected but has not yet applied an entry from its own term, or has yet to
    /// raise the cluster to the oldest live feature level.
    Elected,
    /// This member is the leader and can accept proposals.
    Leading(Leadership),
}

impl LeadershipView {
    /// Returns the current leadership if this member is the leader.
    pub fn leading(&self) -> Option<&Leadership> {
        match self {
            Self::Leading(leadership) => Some(leadership),
            Self::None | Self::Follower(_) | Self::Elected => None,
        }
    }

    /// Returns the leader if this member is a follower.
    pub fn leader(&self) -> Option<&LeaderHint> {
        match self {
            Self::Follower(hint) => Some(hint),
            Self::None | Self::Elected | Self::Leading(_) => None,
        }
    }
}

/// Publishes the current leader in `view`, based on openraft's metrics, until Raft stops.
///
/// openraft's `data_metrics` channel fires for every log entry. This task therefore watches that
/// channel only while a newly elected leader waits to become [`LeadershipView::Leading`].
pub(super) async fn track(
    raft: RaftHandle,
    shared: Arc<SharedState>,
    roster: Roster,
    view: watch::Sender<LeadershipView>,
) {
    let mut servers = raft.server_metrics();
    let mut data = raft.data_metrics();
    let mut moves = roster.address_changes();
    loop {
        moves.mark_unchanged();
        let server = servers.borrow_and_update().clone();
        let applied = data.borrow_and_update().last_applied;
        let observed = match ObservedLeader::from_metrics(&server, applied, &roster) {
            ObservedLeader::Leading(_) if !shared.level().is_live() => ObservedLeader::Elected,
            observed => observed,
        };
        let is_elected = matches!(observed, ObservedLeader::Elected);
        let next = observed.into_view(&view.borrow(), &shared);
        view.send_if_modified(|view| {
            let changed = *view != next;
            *view = next;
            changed
        });
        let alive = tokio::select! {
            alive = servers.changed() => alive,
            alive = data.changed(), if is_elected => alive,
            Ok(()) = moves.changed() => Ok(()),
        };
        if alive.is_err() {
            view.send_replace(LeadershipView::None);
            return;
        }
    }
}

/// Waits until Raft has made this member its leader, whatever the feature level is. Returns `None`
/// if Raft stops.
///
/// Only the raise to the oldest live level may use the result, because [`track`] publishes no
/// leadership before that raise.
pub(super) async fn until_elected(
    raft: &RaftHandle,
    shared: &SharedState,
    roster: &Roster,
) -> Option<Leadership> {
    let mut servers = raft.server_metrics();
    let mut data = raft.data_metrics();
    loop {
        let server = servers.borrow_and_update().clone();
        let applied = data.borrow_and_update().last_applied;
        if let ObservedLeader::Leading(id) = ObservedLeader::from_metrics(&server, applied, roster)
        {
            return Some(Leadership::begin(id, shared));
        }
        tokio::select! {
            alive = servers.changed() => alive.ok()?,
            alive = data.changed() => alive.ok()?,
        }
    }
}

/// Leadership status derived from Raft's metrics.
enum ObservedLeader {
    Unknown,
    Other(LeaderHint),
    Elected,
    Leading(LeadershipId),
}

impl ObservedLeader {
    fn from_metrics(
        server: &RaftServerMetrics<TypeConfig>,
        applied: Option<LogId>,
        roster: &Roster,
    ) -> Self {
        if server.state == ServerState::Leader {
            let id = *server.vote.leader_id();
            let own = applied.is_some_and(|applied| applied.leader_id == id);
            return if own {
                Self::Leading(id)
            } else {
                Self::Elected
            };
        }
        let leader = server.current_leader.filter(|leader| *leader != server.id);
        let membership = server.membership_config.membership();
        match leader.and_then(|id| membership.get_node(&id).map(|node| (id, node))) {
            Some((member_id, node)) => Self::Other(LeaderHint {
                member_id,
                address: roster.address_of(member_id, node),
            }),
            None => Self::Unknown,
        }
    }

    fn into_view(self, previous: &LeadershipView, shared: &SharedState) -> LeadershipView {
        match self {
            Self::Unknown => LeadershipView::None,
            Self::Other(hint) => LeadershipView::Follower(hint),
            Self::Elected => LeadershipView::Elected,
            Self::Leading(id) => match previous {
                LeadershipView::Leading(leadership) if leadership.id == id => previous.clone(),
                _ => LeadershipView::Leading(Leadership::begin(id, shared)),
            },
        }
    }
}
