//! Membership queries and changes. The leader performs one change at a time.
//!
//! Before removing or demoting a voter, the leader checks that the remaining voters form a quorum,
//! and transfers leadership if it is the affected voter. Any change of the voters waits until a
//! quorum of the new voters has the stored files. This module does not depend on engines.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::{Duration, Instant},
};

use openraft::{
    ChangeMembers, Instant as _,
    async_runtime::WatchReceiver,
    errors::{ChangeMembershipError, ClientWriteError, RaftError},
    metrics::RaftMetrics,
    type_config::TypeConfigExt,
};

use super::{
    ClusterView, LeaderHint, LeadershipView, MemberView, MembershipError, Replica, Role,
    propose::leader_hint,
};
use crate::types::{MemberNode, Membership, TypeConfig};

/// How long a membership change waits for another change to finish, or for a new leader to commit
/// its first entry.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(10);
/// How long the removal of a voter waits for the other voters to fetch the stored files.
const FILES_TIMEOUT: Duration = Duration::from_secs(20);
/// Delay between attempts at a membership change.
const CHANGE_RETRY_DELAY: Duration = Duration::from_millis(50);
/// A learner counts as caught up when it is at most this many entries behind. A single replication
/// message can close such a gap.
const CAUGHT_UP_ENTRIES: u64 = 100;
/// Interval between checks for learners that are ready for promotion.
const PROMOTION_INTERVAL: Duration = Duration::from_millis(200);

pub(super) type Metrics = RaftMetrics<TypeConfig>;

impl Replica {
    pub(super) fn metrics(&self) -> Metrics {
        self.raft().metrics().borrow_watched().clone()
    }

    /// Returns the latest membership in this member's log, whether or not it is committed.
    pub fn membership(&self) -> Membership {
        self.raft()
            .metrics()
            .borrow_watched()
            .membership_config
            .membership()
            .clone()
    }

    /// Returns whether this member is listed in the most recently applied Raft membership, which is
    /// known to be committed. Membership changes that are in the log but not yet applied are
    /// ignored.
    pub fn was_admitted(&self) -> bool {
        let me = self.member_id();
        let membership = |state: &super::machine::AppliedState| {
            let membership = state.position.membership.membership();
            membership.get_node(&me).is_some()
        };
        self.inner.shared.read(membership)
    }

    /// Returns the current leader, which may be this member. Returns `None` if no leader is known,
    /// or if this member was elected but is not ready yet.
    pub fn leader(&self) -> Option<LeaderHint> {
        let view = self.leadership().borrow().clone();
        match view {
            LeadershipView::Follower(hint) => Some(hint),
            LeadershipView::Leading(_) => Some(self.hint_for(&self.metrics(), self.member_id())),
            LeadershipView::None | LeadershipView::Elected => None,
        }
    }

    /// Returns whether this member has received a commit index from a leader and applied all
    /// entries up to that index.
    pub fn has_caught_up(&self) -> bool {
        let metrics = self.raft().metrics();
        let metrics = metrics.borrow_watched();
        metrics.cluster_committed.is_some() && metrics.last_applied >= metrics.cluster_committed
    }

    /// Returns the cluster status from this member's point of view.
    pub fn cluster(&self) -> ClusterView {
        let metrics = self.metrics();
        let (last_log_index, applied_index) = self.progress();
        let membership = metrics.membership_config.membership();
        let checkpoint = self
            .checkpoints()
            .current()
            .and_then(|it| it.position().last);
        let voters = full_voters(membership).len();
        ClusterView {
            cluster_id: self.addressee().cluster_id.clone(),
            leader: metrics.current_leader.filter(|_| self.has_active_leader()),
            term: metrics.current_term,
            answered_by: self.member_id(),
            last_log_index,
            applied_index,
            checkpoint_index: checkpoint.map_or(0, |last| last.index),
            purged_index: self.log().purged().map_or(0, |purged| purged.index),
            voters,
            learners: membership.nodes().count() - voters,
        }
    }

    /// Queries every member for its progress and returns their statuses.
    pub async fn members(&self) -> Vec<MemberView> {
        let metrics = self.metrics();
        let membership = metrics.membership_config.membership();
        let voters = full_voters(membership);
        let leader = metrics.current_leader.filter(|_| self.has_active_leader());
        let requests = membership.nodes().map(|(id, node)| {
            let matched = metrics.replication.as_ref().and_then(|all| *all.get(id)?);
            let role = if leader == Some(*id) {
                Role::Leader
            } else if voters.contains(id) {
                Role::Voter
            } else {
                Role::Learner
            };
            async move {
                let address = self.roster().address_of(*id, node);
                let progress = self.progress_of(*id, &address).await;
                MemberView {
                    id: *id,
                    address: node.address.clone(),
                    role,
                    becomes_voter: role == Role::Learner && node.becomes_voter,
                    reachable: progress.is_some(),
                    last_log_index: match &progress {
                        Some(progress) => progress.last_log_index,
                        None => matched.map_or(0, |matched| matched.index),
                    },
                    applied_index: progress.map_or(0, |progress| progress.applied_index),
                }
            }
        });
        futures_util::future::join_all(requests).await
    }

    /// Records each member's acknowledged log position in the roster. No-op unless this member is
    /// the leader.
    pub fn record_promises(&self) -> std::io::Result<()> {
        let metrics = self.metrics();
        let Some(matched) = metrics.replication.filter(|_| metrics.state.is_leader()) else {
            return Ok(());
        };
        let matched = matched.iter();
        let matched = matched.filter_map(|(id, last)| Some((*id, last.as_ref()?.index)));
        let leadership = metrics.vote.leader_id();
        self.roster().record_acknowledged(leadership, matched)
    }

    /// Adds a new member as a learner, or updates the address of an existing member.
    ///
    /// Set `must_exist` if the member has joined before. The call then fails if the member has
    /// since been removed, because a removed member cannot rejoin under its old ID.
    ///
    /// The change runs in a separate task. Otherwise, cancelling the request could add the member
    /// but skip the audit record.
    pub async fn add_or_update_member(
        &self,
        member_id: u64,
        node: MemberNode,
        must_exist: bool,
    ) -> Result<(), MembershipError> {
        let replica = self.clone();
        let task = tokio::spawn(async move {
            replica
                .add_or_update_member_inner(member_id, node, must_exist)
                .await
        });
        task.await
            .unwrap_or_else(|ended| Err(MembershipError::Stopped(ended.to_string())))
    }

    async fn add_or_update_member_inner(
        &self,
        member_id: u64,
        node: MemberNode,
        must_exist: bool,
    ) -> Result<(), MembershipError> {
        let _guard = self.inner.membership.lock().await;
        let metrics = self.metrics();
        if !metrics.state.is_leader() {
            return Err(self.not_leader());
        }
        match metrics.membership_config.membership().get_node(&member_id) {
            None if must_exist => {
                // Confirm leadership with a quorum before reporting that the member does not exist.
                // If a new leader has been elected, the member may have joined without this
                // replica's knowledge.
                let confirmed = self.confirm_leadership().await;
                confirmed.map_err(|error| MembershipError::Unavailable(error.to_string()))?;
                Err(MembershipError::NoSuchMember(member_id))
            }
            None => {
                let nodes = BTreeMap::from([(member_id, node.clone())]);
                self.change_membership(ChangeMembers::AddNodes(nodes), true)
                    .await?;
                self.audit_join(member_id, &node).await;
                Ok(())
            }
            Some(known) if known.address == node.address => Ok(()),
            Some(known) => {
                // Update only the address of an existing member. Keep the stored choice of voter or
                // learner, whatever the new join request specifies.
                let node = MemberNode {
                    address: node.address,
                    ..known.clone()
                };
                let nodes = BTreeMap::from([(member_id, node)]);
                self.change_membership(ChangeMembers::SetNodes(nodes), true)
                    .await
            }
        }
    }

    /// Waits for a learner to catch up, then promotes the learner to voter.
    pub async fn promote(&self, member_id: u64) -> Result<(), MembershipError> {
        let _guard = self.inner.membership.lock().await;
        let node = self.node_of(member_id)?;
        let deadline = Instant::now() + CHANGE_TIMEOUT;
        loop {
            let metrics = self.metrics();
            if is_voter(&metrics, member_id) {
                return Ok(());
            }
            if self.caught_up(&metrics, member_id) {
                self.prepare_files((member_id, true), CHANGE_TIMEOUT)
                    .await?;
                self.audit_membership_change("promote", member_id, &node)
                    .await?;
                let ids = BTreeSet::from([member_id]);
                return self
                    .change_membership(ChangeMembers::AddVoterIds(ids), true)
                    .await;
            }
            if !metrics.state.is_leader() {
                return Err(self.not_leader());
            }
            if Instant::now() > deadline {
                let reason = format!("member {member_id} has not caught up");
                return Err(MembershipError::Unavailable(reason));
            }
            tokio::time::sleep(CHANGE_RETRY_DELAY).await;
        }
    }

    /// Demotes a voter to a learner and disables its automatic promotion.
    ///
    /// If the voter is the leader, leadership is transferred instead and the returned error names
    /// the new leader.
    pub async fn demote(&self, member_id: u64) -> Result<(), MembershipError> {
        let _guard = self.inner.membership.lock().await;
        let node = self.node_of(member_id)?;
        if !is_voter(&self.metrics(), member_id) {
            if node.becomes_voter {
                self.audit_membership_change("demote", member_id, &node)
                    .await?;
            }
            return self.set_becomes_voter(member_id, node, false).await;
        }
        self.prepare_voter_removal(member_id).await?;
        self.audit_membership_change("demote", member_id, &node)
            .await?;
        self.set_becomes_voter(member_id, node, false).await?;
        self.change_membership(
            ChangeMembers::RemoveVoters(BTreeSet::from([member_id])),
            true,
        )
        .await
    }

    /// Sets whether the member is automatically promoted from learner to voter.
    async fn set_becomes_voter(
        &self,
        member_id: u64,
        node: MemberNode,
        becomes_voter: bool,
    ) -> Result<(), MembershipError> {
        if node.becomes_voter == becomes_voter {
            return Ok(());
        }
        let node = MemberNode {
            becomes_voter,
            ..node
        };
        self.change_membership(
            ChangeMembers::SetNodes(BTreeMap::from([(member_id, node)])),
            true,
        )
        .await
    }

    /// Removes a member from the cluster.
    ///
    /// If the member is the leader, leadership is transferred instead and the returned error names
    /// the new leader.
    pub async fn remove(&self, member_id: u64) -> Result<(), MembershipError> {
        let _guard = self.inner.membership.lock().await;
        let node = self.node_of(member_id)?;
        let ids = BTreeSet::from([member_id]);
        if is_voter(&self.metrics(), member_id) {
            self.prepare_voter_removal(member_id).await?;
            self.audit_membership_change("remove", member_id, &node)
                .await?;
            // Demoting a voter clears `becomes_voter`. Set the flag here, so that the next leader
            // does not mistake an interrupted removal for a demotion. See `retains_leaving_voters`.
            self.set_becomes_voter(member_id, node, true).await?;
            self.change_membership(ChangeMembers::RemoveVoters(ids), false)
                .await
        } else {
            self.audit_membership_change("remove", member_id, &node)
                .await?;
            self.change_membership(ChangeMembers::RemoveNodes(ids), false)
                .await
        }
    }

    /// Transfers leadership to the voter `to`, or to the most up-to-date voter if `to` is `None`.
    /// Returns once the new leader is known.
    pub async fn transfer_leader(&self, to: Option<u64>) -> Result<LeaderHint, MembershipError> {
        let metrics = self.metrics();
        if !metrics.state.is_leader() {
            return Err(self.not_leader());
        }
        let to = match to {
            Some(id) if id == self.member_id() => return Ok(self.hint_for(&metrics, id)),
            Some(id) => {
                self.node_of(id)?;
                if !is_voter(&metrics, id) {
                    return Err(MembershipError::NotVoter(id));
                }
                id
            }
            None => self
                .successor(&metrics)
                .ok_or(MembershipError::NoSuccessor)?,
        };
        let triggered = self.raft().trigger().transfer_leader(to).await;
        triggered.map_err(|fatal| MembershipError::Stopped(fatal.to_string()))?;
        let mut view = self.leadership();
        // If `to` does not take over, Raft starts an election that this member may win.
        let is_reelected =
            |leadership: &super::Leadership| leadership.id != *metrics.vote.leader_id();
        let moved = view
            .wait_for(|view| view.leader().is_some() || view.leading().is_some_and(is_reelected));
        match tokio::time::timeout(CHANGE_TIMEOUT, moved).await {
            Ok(Ok(view)) => view
                .leader()
                .cloned()
                .ok_or(MembershipError::TransferFailed(to)),
            Ok(Err(_)) => Err(MembershipError::Stopped("Raft has stopped".into())),
            Err(_) => {
                let reason = format!("timed out transferring leadership to member {to}");
                Err(MembershipError::Unavailable(reason))
            }
        }
    }

    fn hint_for(&self, metrics: &Metrics, member_id: u64) -> LeaderHint {
        let node = metrics.membership_config.membership().get_node(&member_id);
        LeaderHint {
            member_id,
            address: node.map_or(String::new(), |node| {
                self.roster().address_of(member_id, node)
            }),
        }
    }

    fn not_leader(&self) -> MembershipError {
        MembershipError::NotLeader(self.leadership().borrow().leader().cloned())
    }

    fn node_of(&self, member_id: u64) -> Result<MemberNode, MembershipError> {
        let metrics = self.metrics();
        if !metrics.state.is_leader() {
            return Err(self.not_leader());
        }
        let node = metrics
            .membership_config
            .membership()
            .get_node(&member_id)
            .cloned();
        node.ok_or(MembershipError::NoSuchMember(member_id))
    }

    /// Prepares to remove or demote the voter `member_id`. Sends a heartbeat to check that the
    /// other voters form a quorum, and transfers leadership if the voter is this member. Then waits
    /// until a quorum of the other voters has the stored files.
    async fn prepare_voter_removal(&self, member_id: u64) -> Result<(), MembershipError> {
        let started = TypeConfig::now();
        let triggered = self.raft().trigger().heartbeat().await;
        triggered.map_err(|fatal| MembershipError::Stopped(fatal.to_string()))?;
        let deadline = Instant::now() + self.inner.silence_timeout;
        let (live, voters) = loop {
            let metrics = self.metrics();
            let voters = metrics.membership_config.membership().voter_ids();
            let rest: Vec<u64> = voters.filter(|id| *id != member_id).collect();
            let answered = |id: &&u64| {
                let acked_at = metrics.heartbeat.as_ref().and_then(|all| *all.get(*id)?);
                **id == self.member_id() || acked_at.is_some_and(|at| *at > started)
            };
            let live = rest.iter().filter(answered).count();
            if live == rest.len() || Instant::now() > deadline {
                break (live, rest.len());
            }
            tokio::time::sleep(CHANGE_RETRY_DELAY).await;
        };
        if live * 2 <= voters {
            return Err(MembershipError::LosesQuorum {
                member_id,
                live,
                voters,
            });
        }
        if member_id == self.member_id() {
            let leader = self.transfer_leader(None).await?;
            return Err(MembershipError::NotLeader(Some(leader)));
        }
        self.prepare_files((member_id, false), FILES_TIMEOUT).await
    }

    /// Returns whether `member_id` is this member or has recently acknowledged a heartbeat.
    fn is_responsive(&self, metrics: &Metrics, member_id: u64) -> bool {
        if member_id == self.member_id() {
            return true;
        }
        let acked_at = metrics
            .heartbeat
            .as_ref()
            .and_then(|all| *all.get(&member_id)?);
        acked_at.is_some_and(|at| at.elapsed() < self.inner.silence_timeout)
    }

    fn caught_up(&self, metrics: &Metrics, member_id: u64) -> bool {
        let matched = metrics
            .replication
            .as_ref()
            .and_then(|all| *all.get(&member_id)?);
        let last = metrics.last_log_index.unwrap_or(0);
        matched.is_some_and(|matched| matched.index + CAUGHT_UP_ENTRIES >= last)
            && self.is_responsive(metrics, member_id)
    }

    fn successor(&self, metrics: &Metrics) -> Option<u64> {
        let others = metrics.membership_config.membership().voter_ids();
        let others =
            others.filter(|id| *id != self.member_id() && self.is_responsive(metrics, *id));
        others.max_by_key(|id| metrics.replication.as_ref().and_then(|all| *all.get(id)?))
    }

    /// Applies a membership change, retrying while another change is in progress.
    async fn change_membership(
        &self,
        change: ChangeMembers<u64, MemberNode>,
        retain: bool,
    ) -> Result<(), MembershipError> {
        let deadline = Instant::now() + CHANGE_TIMEOUT;
        loop {
            let error = match self.raft().change_membership(change.clone(), retain).await {
                Ok(_) => return Ok(()),
                Err(RaftError::Fatal(fatal)) => {
                    return Err(MembershipError::Stopped(fatal.to_string()));
                }
                Err(RaftError::APIError(error)) => error,
            };
            match error {
                ClientWriteError::ForwardToLeader(forward) => {
                    // `ForwardToLeader` does not always mean that leadership was lost. A leader
                    // also returns this error while waiting for a quorum to acknowledge it, so
                    // retry in that case.
                    let lost = !self.metrics().state.is_leader();
                    if lost || Instant::now() > deadline {
                        return Err(MembershipError::NotLeader(leader_hint(&forward)));
                    }
                }
                ClientWriteError::ChangeMembershipError(
                    ChangeMembershipError::InProgress(_)
                    | ChangeMembershipError::UncommittedLeaderLog(_),
                ) if Instant::now() < deadline => {}
                error => return Err(MembershipError::Unavailable(error.to_string())),
            }
            tokio::time::sleep(CHANGE_RETRY_DELAY).await;
        }
    }
}

/// Returns whether the voters that leave in a joint membership change should stay as learners.
///
/// A demotion first clears the voter's `becomes_voter` flag, and that voter stays. If a leaving
/// voter still has the flag, it is being removed. Such a voter must not stay, because a learner
/// with the flag would be promoted again.
fn retains_leaving_voters(membership: &Membership) -> bool {
    let joint = membership.get_joint_config();
    let Some((stay, before)) = joint.split_last() else {
        return true;
    };
    let becomes_voter = |id| {
        let node = membership.get_node(id);
        node.is_some_and(|node| node.becomes_voter)
    };
    !before
        .iter()
        .flatten()
        .any(|id| !stay.contains(id) && becomes_voter(id))
}

/// Returns the members that are voters in every config of a joint membership.
///
/// A member in only one of the two configs is still in transition. Until the change completes, the
/// cluster needs a majority in both configs.
fn full_voters(membership: &Membership) -> BTreeSet<u64> {
    let sets = membership.get_joint_config().iter().cloned();
    sets.reduce(|one, other| &one & &other).unwrap_or_default()
}

fn is_voter(metrics: &Metrics, member_id: u64) -> bool {
    metrics
        .membership_config
        .membership()
        .voter_ids()
        .any(|id| id == member_id)
}

/// Background task that runs until Raft stops. While this member is the leader, the task promotes
/// learners that have caught up, and finishes any membership change that an earlier leader left in
/// a joint configuration.
pub(super) async fn run(replica: Replica) {
    let mut view = replica.leadership();
    loop {
        if view
            .wait_for(|view| matches!(view, LeadershipView::Leading(_)))
            .await
            .is_err()
        {
            return;
        }
        let metrics = replica.metrics();
        let membership = metrics.membership_config.membership();
        if membership.get_joint_config().len() > 1 {
            let _guard = replica.inner.membership.lock().await;
            // An interrupted membership change has left Raft in a joint configuration. Submitting
            // an empty change makes Raft complete the transition.
            let empty_change = ChangeMembers::AddVoterIds(BTreeSet::new());
            let retain = retains_leaving_voters(membership);
            if let Err(error) = replica.change_membership(empty_change, retain).await {
                anneal_telemetry::warn!(%error, "failed to complete an interrupted membership change");
            }
        }
        let due: Vec<u64> = membership
            .non_write_voter_ids()
            .filter(|id| {
                membership
                    .get_node(id)
                    .is_some_and(|node| node.becomes_voter)
            })
            .filter(|id| replica.caught_up(&metrics, *id))
            .collect();
        for member_id in due {
            match replica.promote(member_id).await {
                Ok(()) => anneal_telemetry::info!(member_id, "promoted learner to voter"),
                Err(error) => {
                    anneal_telemetry::warn!(member_id, %error, "failed to promote learner")
                }
            }
        }
        tokio::time::sleep(PROMOTION_INTERVAL).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn interrupted_removal_is_distinguished_from_demotion_and_promotion() {
        let joint_config = |before: &[u64], after: &[u64], becomes_voter| {
            let nodes = (1..=3).map(|id| {
                let node = MemberNode {
                    address: String::new(),
                    becomes_voter: becomes_voter || id != 3,
                };
                (id, node)
            });
            let voters = [before, after].map(|ids| ids.iter().copied().collect());
            let nodes: BTreeMap<u64, MemberNode> = nodes.collect();
            Membership::new(voters.to_vec(), nodes).unwrap()
        };
        let removal = joint_config(&[1, 2, 3], &[1, 2], true);
        assert!(!retains_leaving_voters(&removal));
        let demotion = joint_config(&[1, 2, 3], &[1, 2], false);
        assert!(retains_leaving_voters(&demotion));
        let promotion = joint_config(&[1, 2], &[1, 2, 3], true);
        assert!(retains_leaving_voters(&promotion));
    }
}
