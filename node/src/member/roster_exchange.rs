//! Exchanges rosters between members. A roster lists each member's address and the Raft state that
//! it has acknowledged.
//!
//! A restarting member exchanges rosters before it listens or takes part in Raft. This reveals
//! whether another process has its identity, or whether its data directory was rolled back.
//! Afterwards, members send each other updates.
//!
//! Unreachable members are skipped, so that a cluster can start when all members restart at once.
//! Skipped members exchange rosters as soon as they are running, before an election can complete.

use std::{
    collections::{BTreeMap, BTreeSet},
    panic::resume_unwind,
    time::{Duration, Instant},
};

use anneal_proto::{log::v1::Identity, peer::v1::Roster as RosterMessage};
use anneal_store::{
    cluster_id::descends_from,
    network::{
        Channels,
        identify::{connect_admission, find_member_with_leader, identify},
    },
    replica::Roster,
    storage::log::LogStore,
    types::Membership,
};
use openraft::async_runtime::WatchReceiver;
use tokio::task::{AbortHandle, JoinSet};
use tonic::{Code, Status};

use super::{Config, Context, MemberError, log_recovery::recover_own_entries};

/// Timeout for the `Meet` RPC, which exchanges member lists. Longer than `IDENTIFY_TIMEOUT`,
/// because the peer may first call `Identify` to check whether another process has this member's
/// id.
const EXCHANGE_TIMEOUT: Duration = Duration::from_secs(4);
/// How long a member must be unreachable before the first warning is logged.
const UNREACHABLE_WARNING_DELAY: Duration = Duration::from_secs(10);
/// Time allowed for an election to complete once started, even on a heavily loaded machine.
const ELECTION_ALLOWANCE: Duration = Duration::from_secs(2);
/// Minimum interval between roster updates sent to a member.
const MIN_UPDATE_INTERVAL: Duration = Duration::from_millis(50);
/// Initial and maximum delay of the exponential backoff for an unreachable member.
const RETRY_BACKOFF: [Duration; 2] = [Duration::from_millis(100), Duration::from_secs(1)];

/// Sends this member's roster to `address` and returns the peer's response.
///
/// # Errors
///
/// Returns `AlreadyExists` if another process is running with this member's identity.
async fn exchange_rosters(
    channels: &Channels,
    address: &str,
    sent_roster: RosterMessage,
) -> Result<RosterMessage, Status> {
    let response = tokio::time::timeout(
        EXCHANGE_TIMEOUT,
        connect_admission(channels, address)?.meet(sent_roster),
    )
    .await;
    let response = response.map_err(|_| Status::deadline_exceeded("request timed out"))?;
    Ok(response?.into_inner())
}

/// Whether a member of a different cluster responds at `address`.
pub(crate) async fn belongs_to_other_cluster(
    channels: &Channels,
    address: &str,
    cluster_id: &str,
) -> bool {
    let peer = identify(channels, address).await;
    peer.is_ok_and(|peer| peer.cluster_id != cluster_id)
}

/// Whether a different process with the same cluster id and member id responds at `address`.
pub(super) async fn has_duplicate_at(
    channels: &Channels,
    identity: (&str, u64),
    process: u64,
    address: &str,
) -> bool {
    let peer = identify(channels, address).await;
    peer.is_ok_and(|peer| {
        (peer.cluster_id.as_str(), peer.member_id) == identity && peer.process != process
    })
}

/// Whether the re-bootstrapped cluster at `address` is reachable and has been resumed.
async fn is_resumed(channels: &Channels, address: &str) -> bool {
    let peer = identify(channels, address).await;
    peer.is_ok_and(|peer| !peer.is_paused)
}

/// Contacts all known peers before a restarting member starts Raft.
///
/// Verifies that no other process has the member's identity and that the data directory was not
/// rolled back, and learns the peers' current addresses.
pub(super) async fn check_with_peers(
    config: &Config,
    identity: &Identity,
    membership: &Membership,
    roster: &Roster,
    log: &LogStore,
    channels: &Channels,
) -> Result<(), MemberError> {
    let mut contacted = BTreeSet::new();
    let mut rolled_back = None;
    let mut left_behind_by: Option<String> = None;
    loop {
        let listed = membership.nodes().map(|(_, node)| node.address.clone());
        let known = configured_addresses(config)
            .chain(config.initial_members.iter().cloned())
            .chain(listed)
            .chain(roster.addresses());
        let next: Vec<String> = known
            .chain(identity.join.iter().cloned())
            .filter(|address| !address.is_empty() && contacted.insert(address.clone()))
            .collect();
        if next.is_empty() {
            if let Some(new_member_address) = left_behind_by {
                let known = contacted.iter().cloned();
                let live_address =
                    find_member_with_leader(channels, &identity.cluster_id, known).await;
                if live_address.is_none() {
                    return Err(MemberError::LeftBehind(left_behind_message(
                        &new_member_address,
                    )));
                }
                // The operator has mistakenly restored or recovered this cluster elsewhere while it
                // is still running.
                tracing::error!("{}", duplicate_cluster_message(&new_member_address));
            }
            // All peers have been contacted. If any of them showed that the data directory was
            // rolled back, fail now. This error is reported last because `RunsAlready`, which a
            // later peer could cause, is more useful to the operator.
            return rolled_back.map_or(Ok(()), |error| Err(MemberError::RolledBack(error)));
        }
        let responses = next.into_iter().map(async |address| {
            let response = exchange_rosters(channels, &address, roster.message()).await;
            (address, response)
        });
        for (address, response) in futures_util::future::join_all(responses).await {
            let peer = match response {
                Ok(peer) => peer,
                Err(status) if status.code() == Code::AlreadyExists => {
                    return Err(MemberError::RunsAlready(status.message().into()));
                }
                Err(status) => {
                    tracing::debug!(address, error = status.message(), "roster exchange failed");
                    continue;
                }
            };
            if descends_from(&peer.cluster_id, &identity.cluster_id) {
                left_behind_by = Some(address);
                continue;
            }
            if peer.cluster_id != identity.cluster_id {
                // The peer belongs to another cluster. Fail only if the operator configured this
                // address. An address learned from earlier peers may simply have been reused.
                if configured_addresses(config).any(|named| named == address) {
                    return Err(MemberError::OtherCluster {
                        own: identity.cluster_id.clone(),
                        asked: address,
                        found: peer.cluster_id,
                    });
                }
                continue;
            }
            if peer.member_id == identity.member_id {
                return Err(MemberError::RunsAlready(already_running_message(
                    peer.member_id,
                    &address,
                )));
            }
            rolled_back = rolled_back.or(roster.check(&peer).err());
            if rolled_back.is_none() {
                recover_own_entries(log, identity.member_id, channels, &address, &peer).await?;
            }
            roster.merge(peer)?;
        }
    }
}

/// Returns the addresses that the operator has named as members of this member's cluster. An initial
/// member is not among them, because one stray data directory would then stop the real majority.
fn configured_addresses(config: &Config) -> impl Iterator<Item = String> {
    let peers = config.peers.iter().map(|(_, address)| address);
    peers.chain(&config.join).cloned()
}

/// Returns the error message for a member whose cluster was re-bootstrapped without it.
fn left_behind_message(address: &str) -> String {
    format!(
        "this data directory is obsolete, because the cluster was re-bootstrapped from a backup \
         or from another member's files. Start this member with an empty data directory and \
         --join {address}"
    )
}

/// Returns the error message for a second process with the same member id.
pub(super) fn already_running_message(member_id: u64, address: &str) -> String {
    format!("member {member_id} is already running at {address}")
}

/// Exchanges rosters with all other members until this member stops. A roster lists each member's
/// last known address and acknowledged Raft state.
pub(super) async fn run(context: Context) {
    tokio::select! {
        () = context.stop.cancelled() => {}
        () = exchange_with_all(&context) => {}
    }
}

async fn exchange_with_all(context: &Context) {
    let replica = &context.replica;
    let mut servers = replica.raft().server_metrics();
    let mut data = replica.raft().data_metrics();
    let mut exchanges = ExchangeTasks::default();
    loop {
        let _ = data.borrow_and_update();
        if let Err(error) = replica.record_promises() {
            return replica.fail(error);
        }
        let membership = servers.borrow_and_update().membership_config.clone();
        exchanges.sync_with_membership(context, membership.membership());
        if replica.has_caught_up()
            && let Err(error) = replica.roster().retain(membership.membership())
        {
            return replica.fail(error);
        }
        tokio::time::sleep(MIN_UPDATE_INTERVAL).await;
        tokio::select! {
            biased;
            // Propagate a panic from any exchange task.
            () = exchanges.panicked() => {}
            changed = servers.changed() => if changed.is_err() {
                // The channel closes when Raft stops. Exit silently, because the task that
                // supervises Raft reports the cause.
                return;
            },
            _ = data.changed() => {}
        }
    }
}

/// A task per peer that sends this member's roster (its list of members) to that peer. Keyed by
/// the peer's id and address, so that a task is restarted when the address changes.
#[derive(Default)]
struct ExchangeTasks {
    tasks: JoinSet<()>,
    others: BTreeMap<(u64, String), AbortHandle>,
}

impl ExchangeTasks {
    fn sync_with_membership(&mut self, context: &Context, membership: &Membership) {
        let me = context.replica.member_id();
        let others = membership.nodes().filter(|(id, _)| **id != me);
        let others = others.map(|(id, node)| (*id, node.address.clone()));
        let others: BTreeSet<_> = others.filter(|(_, address)| !address.is_empty()).collect();
        self.others.retain(|other, task| {
            let stays = others.contains(other);
            if !stays {
                task.abort();
            }
            stays
        });
        for (id, address) in others {
            let other = (id, address.clone());
            let tasks = &mut self.tasks;
            let begin = || tasks.spawn(exchange_with_member(context.clone(), id, address));
            self.others.entry(other).or_insert_with(begin);
        }
    }

    /// Propagates the first panic of an exchange task. Never returns normally.
    async fn panicked(&mut self) {
        loop {
            match self.tasks.join_next().await {
                Some(Err(error)) if error.is_panic() => resume_unwind(error.into_panic()),
                Some(_) => {}
                None => std::future::pending().await,
            }
        }
    }
}

async fn until_leaderless(context: &Context) {
    loop {
        tokio::time::sleep(RETRY_BACKOFF[1]).await;
        if !context.replica.has_active_leader() {
            return;
        }
    }
}

/// Sends the roster to a single member whenever the roster changes, and repeatedly while there is no
/// leader. Members that have lost their data learn from these calls that their cluster still exists.
async fn exchange_with_member(context: Context, member_id: u64, listed: String) {
    let mut updates = context.replica.roster().urgent_changes();
    let mut pause = RETRY_BACKOFF[0];
    let (mut last_success, mut warn_after) = (Instant::now(), UNREACHABLE_WARNING_DELAY);
    loop {
        updates.mark_unchanged();
        match try_exchange(&context, member_id, &listed).await {
            Ok(Ok(())) => {
                pause = RETRY_BACKOFF[0];
                (last_success, warn_after) = (Instant::now(), UNREACHABLE_WARNING_DELAY);
                tokio::time::sleep(MIN_UPDATE_INTERVAL).await;
                tokio::select! {
                    changed = updates.changed() => if changed.is_err() {
                        return;
                    },
                    () = until_leaderless(&context) => {}
                }
            }
            Ok(Err(why)) => {
                // Warn at increasing intervals, because the member may be permanently gone.
                if last_success.elapsed() >= warn_after {
                    tracing::warn!(member_id, address = listed, why, "member is unreachable");
                    warn_after *= 4;
                }
                tokio::time::sleep(pause).await;
                pause = (2 * pause).min(RETRY_BACKOFF[1]);
            }
            Err(why) => return context.replica.fail(why),
        }
    }
}

/// Tries each known address of a member until a roster exchange succeeds. Returns `Ok(Err(reason))`
/// if the member could not be reached.
///
/// # Errors
///
/// Returns an error if the exchange reveals a problem that requires this member to stop.
async fn try_exchange(
    context: &Context,
    member_id: u64,
    listed: &str,
) -> Result<Result<(), String>, String> {
    let mut last_error = "the member's address is unknown".to_owned();
    let replica = &context.replica;
    let (roster, own) = (replica.roster(), replica.addressee());
    let peers = context.config.peers.iter();
    let peers = peers.filter(|(id, _)| *id == member_id);
    let mut addresses = vec![roster.sighting(member_id).address, listed.to_owned()];
    addresses.extend(peers.map(|(_, address)| address.clone()));
    addresses.extend(context.config.join.iter().cloned());
    let mut contacted = BTreeSet::from([String::new(), context.address.clone()]);
    for address in addresses {
        if !contacted.insert(address.clone()) {
            continue;
        }
        let peer = match exchange_rosters(replica.channels(), &address, roster.message()).await {
            Ok(peer) if peer.cluster_id == own.cluster_id => peer,
            Err(status) if status.code() == Code::AlreadyExists => {
                return Err(status.message().into());
            }
            Ok(peer) if descends_from(&peer.cluster_id, &own.cluster_id) => {
                // The peer belongs to a copy of this cluster, created by a restore or recovery. The
                // original and the copy must never manage the same resources. Stop this member if
                // the copy has been resumed, or if the original has no leader.
                if is_resumed(replica.channels(), &address).await || !wait_for_leader(context).await
                {
                    let why = left_behind_message(&address);
                    replica.fail_excluded(&why);
                    return Err(why);
                }
                last_error = duplicate_cluster_message(&address);
                continue;
            }
            Ok(_) => {
                last_error = format!("{address} belongs to a different cluster");
                continue;
            }
            Err(status) => {
                last_error = format!("{address}: {}", root_cause(&status));
                continue;
            }
        };
        let is_expected_member = peer.member_id == member_id;
        roster.check(&peer).map_err(|error| error.to_string())?;
        roster.merge(peer).map_err(|error| error.to_string())?;
        if is_expected_member {
            return Ok(Ok(()));
        }
    }
    Ok(Err(last_error))
}

/// Whether the cluster has a leader, after waiting long enough for an election in progress to
/// finish.
async fn wait_for_leader(context: &Context) -> bool {
    let until = Instant::now() + 2 * context.config.replica.election_max + ELECTION_ALLOWANCE;
    while !context.replica.has_active_leader() {
        if Instant::now() > until {
            return false;
        }
        tokio::time::sleep(RETRY_BACKOFF[0]).await;
    }
    true
}

/// Returns the message of the root cause of a status.
pub(super) fn root_cause(status: &Status) -> String {
    let mut text = status.message().to_owned();
    let mut source = std::error::Error::source(status);
    while let Some(error) = source {
        text = error.to_string();
        source = error.source();
    }
    text
}

/// Returns the warning that a restored or recovered copy of this cluster is running alongside the
/// original.
fn duplicate_cluster_message(new_member_address: &str) -> String {
    format!(
        "{new_member_address} belongs to a restored copy of this cluster, and only one of the \
         two clusters may run. If this cluster is healthy, stop the copy, then restart \
         {new_member_address} with the data directory that it had before the restore"
    )
}
