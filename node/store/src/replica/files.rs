//! Connects the file store to the replica: its view of the cluster, the wait before the voters
//! change, and the task that fetches and collects files.

use std::{collections::BTreeSet, io, sync::Arc, time::Duration};

use openraft::async_runtime::WatchReceiver;
use tokio::{
    sync::broadcast,
    task::spawn_blocking,
    time::{Instant, sleep, sleep_until},
};

use super::{AppliedChanges, MembershipError, RaftHandle, Replica, Roster, machine::SharedState};
use crate::{
    files::{COLLECTION_INTERVAL, Cluster, Collector, FileId, FileStore, Peer, Voters, references},
    types::Membership,
};

/// Name of the alarm that stays raised while this member lacks a file that the state refers to.
const FILES_MISSING_ALARM: &str = "files_missing";
/// How long files may be missing before the alarm is raised. Longer than a member needs to restart.
const ALARM_DELAY: Duration = Duration::from_secs(10);
/// Minimum time between two scans of the state, each of which visits every stack.
const SCAN_INTERVAL: Duration = Duration::from_millis(500);
/// Maximum delay before a failed fetch is repeated.
const MAX_RETRY_DELAY: Duration = Duration::from_secs(30);
/// How long a collection pass waits for confirmation that the state is current.
const CONFIRM_TIMEOUT: Duration = Duration::from_secs(5);

/// Implements [`Cluster`] without a `Replica`, which owns the store.
pub(super) struct ReplicaCluster {
    pub(super) raft: RaftHandle,
    pub(super) shared: Arc<SharedState>,
    pub(super) roster: Roster,
}

impl ReplicaCluster {
    fn membership(&self) -> Membership {
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        metrics.membership_config.membership().clone()
    }
}

impl Cluster for ReplicaCluster {
    fn voters(&self) -> Voters {
        Voters(self.membership().get_joint_config().clone())
    }

    fn members(&self) -> Vec<Peer> {
        let membership = self.membership();
        let members = membership.nodes().map(|(id, node)| Peer {
            id: *id,
            address: self.roster.address_of(*id, node),
        });
        members.collect()
    }

    fn references(&self, namespace: Option<&str>) -> BTreeSet<FileId> {
        let shared = &self.shared;
        BTreeSet::from_iter(shared.read(|state| references::bundles(&state.machine, namespace)))
    }

    fn running(&self) -> BTreeSet<FileId> {
        (self.shared).read(|state| references::running_bundles(&state.machine))
    }
}

impl Replica {
    /// Returns the store for files that are replicated outside the log.
    pub fn files(&self) -> &FileStore {
        &self.inner.files
    }

    /// Waits up to `limit` until the stored files are on a quorum of the voters that the cluster
    /// has once `member_id` has become a voter, or has ceased to be one.
    pub(super) async fn prepare_files(
        &self,
        (member_id, is_voter): (u64, bool),
        limit: Duration,
    ) -> Result<(), MembershipError> {
        let membership = self.membership();
        let others = membership.voter_ids().filter(|id| *id != member_id);
        let voters = others.chain(is_voter.then_some(member_id)).collect();
        let prepared = self.files().prepare_voters(Voters(vec![voters]), limit);
        let prepared = prepared.await;
        prepared.map_err(|error| MembershipError::FilesNotReplicated(error.to_string()))
    }
}

/// Background task that runs until Raft stops. An idle member wakes once per collection interval.
pub(super) async fn run(replica: Replica) {
    let (mut changes, mut losses) = (replica.changes(), replica.files().local().losses());
    let (mut collector, mut next_collection) = (Collector::default(), Instant::now());
    let mut failing_since = None;
    loop {
        changes = changes.resubscribe();
        let problem = fetch_referenced(&replica).await;
        failing_since = problem.as_ref().and(failing_since.or(Some(Instant::now())));
        let failing_for = failing_since.map(|since| since.elapsed());
        // A lagging member may refer to bundles that the other members have collected.
        let is_lasting = failing_for > Some(ALARM_DELAY) && replica.has_caught_up();
        let alarm = problem.filter(|_| is_lasting);
        replica.alarms().set(FILES_MISSING_ALARM, alarm);
        if Instant::now() >= next_collection {
            collector = collect(&replica, collector).await;
            next_collection = Instant::now() + COLLECTION_INTERVAL;
        }
        sleep(SCAN_INTERVAL).await;
        let retry = failing_for.map(|time| Instant::now() + time.min(MAX_RETRY_DELAY));
        tokio::select! {
            () = references_changed(&mut changes) => {}
            _ = losses.changed() => {}
            () = sleep_until(retry.unwrap_or(next_collection)) => {}
        }
    }
}

async fn references_changed(changes: &mut broadcast::Receiver<Arc<AppliedChanges>>) {
    // A subscriber that has lagged gets an error, and must scan the state too.
    while let Ok(batch) = changes.recv().await
        && !batch.may_change_bundles()
    {}
}

/// Fetches the referenced files, and returns the text of an alarm if any file is still missing.
async fn fetch_referenced(replica: &Replica) -> Option<String> {
    let store = replica.files().clone();
    let fetched = spawn_blocking(move || store.fetch_referenced()).await;
    match fetched.map_err(io::Error::other).flatten() {
        Ok(incomplete) if incomplete.is_empty() => None,
        Ok(_) => Some(
            "no reachable member has some of the stored files of a stack or a review: start the \
             members that are down, or apply the stack again"
                .to_owned(),
        ),
        Err(error) => Some(format!("this member cannot fetch stored files: {error}")),
    }
}

async fn collect(replica: &Replica, mut collector: Collector) -> Collector {
    let store = replica.files().clone();
    if !collector.is_due(&store) || replica.linearize_within(CONFIRM_TIMEOUT).await.is_err() {
        return collector;
    }
    let collected = spawn_blocking(move || collector.collect(&store).map(|()| collector)).await;
    let collected = collected.map_err(io::Error::other).flatten();
    collected.unwrap_or_else(|error| {
        anneal_telemetry::warn!(%error, "failed to remove unused stored files");
        Collector::default()
    })
}
