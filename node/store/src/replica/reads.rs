//! Linearizable reads from any member, using Raft's read index protocol.
//!
//! The leader confirms its leadership with a quorum and returns the read index. The reading member
//! then waits until it has applied that index.

use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use anneal_proto::peer::v1::{ReadIndexRequest, peer_client::PeerClient};
use anneal_telemetry::pace::MaxDuration;
use openraft::{
    ReadPolicy,
    async_runtime::WatchReceiver,
    errors::{LinearizableReadError, RaftError},
};

use super::{LeadershipView, ReadError, Replica, propose::leader_hint};
use crate::network::{Addressee, Purpose};

/// Delay between attempts to obtain a read index.
const READ_RETRY_DELAY: Duration = Duration::from_millis(50);

static LONGEST_SILENCE: MaxDuration = MaxDuration::new("longest silence of the leader");

impl Replica {
    /// Waits until this member has applied every entry committed before the call, and returns the
    /// read index. The caller must enforce its own deadline.
    pub async fn linearize(&self) -> Result<u64, ReadError> {
        let view = self.leadership().borrow().clone();
        let index = match view {
            LeadershipView::Follower(leader) => {
                let addressee = Addressee {
                    cluster_id: self.addressee().cluster_id.clone(),
                    member_id: leader.member_id,
                };
                let unavailable = |error: String| {
                    let (id, address) = (leader.member_id, &leader.address);
                    ReadError::Unavailable(format!("leader {id} at {address}: {error}"))
                };
                let channel = self.channels().get(&leader.address, Purpose::Calls);
                let channel = channel.map_err(|error| unavailable(error.to_string()))?;
                let request = addressee.address(ReadIndexRequest {});
                let response = PeerClient::new(channel).read_index(request).await;
                response
                    .map_err(|status| unavailable(status.message().into()))?
                    .into_inner()
                    .index
            }
            LeadershipView::Elected | LeadershipView::Leading(_) => self.read_index().await?,
            LeadershipView::None => {
                return Err(ReadError::Unavailable("no leader is known".into()));
            }
        };
        self.wait_applied(index).await?;
        Ok(index)
    }

    /// Like [`Self::linearize`], but with a timeout. Retries while no quorum is available, for
    /// example right after an election.
    pub async fn linearize_within(&self, max_wait: Duration) -> Result<u64, ReadError> {
        let deadline = tokio::time::Instant::now() + max_wait;
        loop {
            let error = match tokio::time::timeout_at(deadline, self.linearize()).await {
                Ok(Ok(index)) => return Ok(index),
                Ok(Err(error @ ReadError::Stopped(_))) => return Err(error),
                Ok(Err(error)) => error,
                Err(_) => {
                    let reason = format!("no quorum responded within {} ms", max_wait.as_millis());
                    return Err(ReadError::Unavailable(reason));
                }
            };
            if tokio::time::Instant::now() + READ_RETRY_DELAY >= deadline {
                return Err(error);
            }
            tokio::time::sleep(READ_RETRY_DELAY).await;
        }
    }

    /// Waits until this member has applied the entry at `index`.
    pub async fn wait_applied(&self, index: u64) -> Result<(), ReadError> {
        let mut applied = self.applied();
        let waited = applied.wait_for(|applied| *applied >= index).await;
        waited
            .map(drop)
            .map_err(|_| ReadError::Stopped("the state machine has stopped".into()))
    }

    /// Returns the index that a linearizable read must wait for, after confirming leadership with a
    /// quorum. Fails unless this member is the leader.
    pub async fn read_index(&self) -> Result<u64, ReadError> {
        match self.raft().get_read_log_id(ReadPolicy::ReadIndex).await {
            Ok((read, _)) => Ok(read.index()),
            Err(RaftError::Fatal(fatal)) => Err(ReadError::Stopped(fatal.to_string())),
            Err(RaftError::APIError(LinearizableReadError::ForwardToLeader(forward))) => {
                Err(ReadError::NotLeader(leader_hint(&forward)))
            }
            Err(RaftError::APIError(LinearizableReadError::QuorumNotEnough(error))) => {
                let responders: Vec<String> = error.got.iter().map(u64::to_string).collect();
                let responders = responders.join(", ");
                Err(ReadError::Unavailable(format!(
                    "only these voters responded: {responders}"
                )))
            }
        }
    }

    /// Confirms with a quorum that this member is still the leader. Returns the start time of the
    /// call, at which the leadership is known to have been valid.
    pub async fn confirm_leadership(&self) -> Result<Instant, ReadError> {
        let started = Instant::now();
        self.read_index().await?;
        Ok(started)
    }

    /// Records that a message from a leader has just arrived.
    pub fn record_leader_contact(&self) {
        let contact_ms = self.inner.anchor.1.elapsed().as_millis();
        let contact_ms = u64::try_from(contact_ms).unwrap_or(u64::MAX).max(1);
        let previous_ms = self
            .inner
            .last_leader_contact_ms
            .swap(contact_ms, Ordering::Relaxed);
        if previous_ms > 0 {
            LONGEST_SILENCE.record(Duration::from_millis(
                contact_ms.saturating_sub(previous_ms),
            ));
        }
    }

    /// Returns whether the cluster has an active leader, as far as this member can tell.
    ///
    /// On the leader, this means that a quorum acknowledged it within the maximum election timeout.
    /// On a follower, it means that a message from the leader arrived within that time. Raft's own
    /// metrics are not enough, because they keep reporting the last leader until a new one is
    /// elected.
    pub fn has_active_leader(&self) -> bool {
        let since = match &*self.leadership().borrow() {
            LeadershipView::Elected | LeadershipView::Leading(_) => {
                self.quorum_acknowledged().map(|at| at.elapsed())
            }
            LeadershipView::Follower(_) => {
                let contact_ms = self.inner.last_leader_contact_ms.load(Ordering::Relaxed);
                let last_contact = (contact_ms > 0).then(|| Duration::from_millis(contact_ms));
                last_contact
                    .map(|last_contact| self.inner.anchor.1.elapsed().saturating_sub(last_contact))
            }
            LeadershipView::None => None,
        };
        since.is_some_and(|since| since < self.inner.silence_timeout)
    }

    /// Returns whether this member is the leader and a quorum acknowledged it within `time`. The
    /// member may have been deposed since.
    pub fn quorum_acknowledged_within(&self, time: Duration) -> bool {
        let leads = matches!(*self.leadership().borrow(), LeadershipView::Leading(_));
        let acknowledged = self.quorum_acknowledged();
        leads && acknowledged.is_some_and(|at| at.elapsed() < time)
    }

    /// Returns when this leader sent the most recent request that a quorum acknowledged. A sole
    /// voter is its own quorum, so in that case the current time is returned.
    pub fn quorum_acknowledged(&self) -> Option<Instant> {
        let metrics = self.raft().metrics();
        let metrics = metrics.borrow_watched();
        let voters = metrics.membership_config.membership().voter_ids();
        if metrics.state.is_leader() && voters.eq([metrics.id]) {
            return Some(Instant::now());
        }
        // Convert openraft's timestamp to an `Instant`. `anchor` holds the same moment on both
        // clocks and never changes, so an acknowledgement always converts to the same `Instant`.
        // The result is never later than the true time.
        let (raft_anchor, anchor) = self.inner.anchor;
        metrics
            .last_quorum_acked
            .map(|at| anchor + (at.into_inner() - raft_anchor))
    }
}
