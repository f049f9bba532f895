//! Starts a replica from its files, after verifying that no acknowledged data is missing.

use std::{
    io,
    sync::{
        Arc, OnceLock,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
    time::{Duration, Instant},
};

use anneal_seal::Seals;
use anneal_statemachine::{StateMachine, command::Settings, level::NEWEST};
use anneal_telemetry::{activity::Activity, alarms::Alarms};
use futures_util::{Stream, StreamExt, future::BoxFuture};
use openraft::{
    RaftLogReader, SnapshotPolicy, async_runtime::WatchReceiver, storage::RaftStateMachine,
    type_config::TypeConfigExt,
};
use tokio::sync::watch;

use super::{
    LeadershipView, LogLimits, RaftHandle, RaftMachine, Replica, ReplicaInner, compaction, compare,
    fatal::FatalErrorSlot, files::ReplicaCluster, leadership, level, machine::SharedState, members,
    roster::Roster, routing::RoutedNetwork,
};
use crate::{
    files::{FileStore, LocalFiles},
    network::{Addressee, Channels, PeerNetwork},
    storage::{
        checkpoint::{Checkpoints, Staging},
        directory::DataDirectory,
        log::LogStore,
        state::AppliedPosition,
    },
    types::{Entry, LogId, MemberNode, Membership, TypeConfig},
};

/// Maximum number of entries per replication message. A separate limit applies to the size in
/// bytes.
const MAX_MESSAGE_ENTRIES: u64 = 1024;
/// Timeout for transferring a whole checkpoint, after which the transfer is restarted.
const CHECKPOINT_TIMEOUT: Duration = Duration::from_secs(600);

/// Time to wait for the databases to close at shutdown. After that, they stay open until the
/// process exits.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(5);

/// Raft timing and log settings of a replica.
#[derive(Clone, Debug)]
pub struct ReplicaConfig {
    /// Interval between the leader's heartbeats.
    pub heartbeat: Duration,
    /// Minimum time without leader contact before a follower starts an election.
    pub election_min: Duration,
    /// Maximum time without leader contact before a follower starts an election.
    pub election_max: Duration,
    /// Size of the in-memory cache of recent log entries, in bytes.
    pub log_cache_bytes: usize,
    /// Thresholds for creating checkpoints and purging the log.
    pub limits: LogLimits,
}

impl Default for ReplicaConfig {
    fn default() -> Self {
        Self {
            heartbeat: Duration::from_millis(300),
            election_min: Duration::from_millis(1500),
            election_max: Duration::from_millis(3000),
            log_cache_bytes: 4 << 20,
            limits: LogLimits::default(),
        }
    }
}

/// Error returned when a replica fails to start.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// The replica's files cannot be read or written.
    #[error(transparent)]
    Storage(#[from] io::Error),
    /// The log is missing entries that this member knows to be committed.
    #[error(
        "the log ends at entry {last}, but entry {committed} is known to be committed: this \
         member has lost acknowledged entries. If the other members are healthy, remove this \
         one from the cluster and rejoin with an empty data directory"
    )]
    LogLost {
        /// Index of the last entry in the log.
        last: u64,
        /// Index of the last entry known to be committed.
        committed: u64,
    },
    /// The stored state ends before the log starts, and no checkpoint covers the gap.
    #[error(
        "the stored state ends at entry {applied} and the log starts after entry {purged}, \
         but no checkpoint covers the gap. If the other members are healthy, remove this one \
         from the cluster and rejoin with an empty data directory"
    )]
    RowsLost {
        /// Index of the last entry in the stored state.
        applied: u64,
        /// Index of the last entry purged from the log.
        purged: u64,
    },
    /// The Raft configuration is invalid.
    #[error("invalid Raft configuration: {0}")]
    Config(String),
    /// Raft failed to start or to initialize the cluster.
    #[error("failed to start Raft: {0}")]
    Raft(String),
}

/// The opened and validated storage of a replica that has not started Raft yet.
pub struct ReplicaStorage {
    shared: Arc<SharedState>,
    log: LogStore,
    files: Arc<LocalFiles>,
}

impl ReplicaStorage {
    /// Opens the state, checkpoints and stored files in a data directory, and validates the state
    /// against `log`. Data is re-encrypted with the current key if necessary.
    pub fn open(
        directory: &DataDirectory,
        log: LogStore,
        seals: &Seals,
    ) -> Result<Self, StartError> {
        let checkpoints = Checkpoints::open_sealed(&directory.checkpoints(), seals)?;
        let mark = directory.format_marker().clone();
        let shared = SharedState::open(directory.state(), checkpoints, mark)?;
        let store = shared.read(|state| state.store.clone());
        shared.checkpoints().discard_if_unreliable(&store)?;
        shared.checkpoints().reencrypt(&store)?;
        check_no_data_lost(&log, &shared)?;
        if let Some(applied) = shared.read(|state| state.position.last) {
            log.mark_committed(applied);
        }
        let marker = directory.format_marker().clone();
        let files = Arc::new(LocalFiles::open(&directory.files(), seals, marker)?);
        Ok(Self { shared, log, files })
    }

    /// Returns the applied position of the stored state.
    pub fn position(&self) -> AppliedPosition {
        self.shared.read(|state| state.position.clone())
    }

    /// Applies `entries` directly to the state machine, without Raft. The entries must follow the
    /// last applied entry.
    pub async fn apply(&self, entries: Vec<Entry>) -> io::Result<()> {
        let entries = entries.into_iter().map(Ok);
        self.apply_all(futures_util::stream::iter(entries)).await
    }

    /// Applies all remaining entries in the log, including uncommitted entries.
    pub async fn apply_log(&mut self) -> io::Result<()> {
        let next = self.position().last.map_or(0, |last| last.index + 1);
        let mut log = self.log.clone();
        let entries = log.entries_stream(next..).await;
        self.apply_all(entries).await
    }

    async fn apply_all(
        &self,
        entries: impl Stream<Item = io::Result<Entry>> + Send,
    ) -> io::Result<()> {
        let mut machine = RaftMachine {
            shared: self.shared.clone(),
        };
        // `apply` takes each entry with an optional channel for replying to the entry's proposer.
        // No proposer is waiting for these entries, so pass `None`.
        let entries = entries.map(|entry| entry.map(|entry| (entry, None)));
        machine.apply(std::pin::pin!(entries)).await
    }

    /// Calls `f` with the in-memory state.
    pub fn read<R>(&self, f: impl FnOnce(&StateMachine) -> R) -> R {
        self.shared.read(|state| f(&state.machine))
    }

    /// Copies the current rows to a temporary directory, which is removed when the returned value
    /// is dropped.
    pub fn export_rows(&self) -> io::Result<Staging> {
        Ok(self.shared.export_rows()?.0)
    }

    /// Waits until both databases are flushed and closed.
    pub async fn close(self) {
        let store = self.shared.read(|state| state.store.clone());
        let (mut rows, mut log) = (store.closed(), self.log.closed());
        drop((store, self));
        while rows.changed().await.is_ok() || log.changed().await.is_ok() {}
    }

    /// Returns the latest membership, whether or not it is committed.
    pub fn membership(&self) -> io::Result<Membership> {
        let position = self.shared.read(|state| state.position.clone());
        let newer = self.log.membership_after(position.index())?;
        Ok(newer.unwrap_or_else(|| position.membership.membership().clone()))
    }
}

/// Starts openraft's tasks.
///
/// The body of an `async fn` is compiled in each crate that awaits the function. Returning a boxed
/// future compiles openraft's generic core only once, with this crate's optimization level.
fn start_raft(
    member_id: u64,
    config: Arc<openraft::Config>,
    network: RoutedNetwork,
    log: LogStore,
    machine: RaftMachine,
) -> BoxFuture<'static, Result<RaftHandle, StartError>> {
    Box::pin(async move {
        let raft = RaftHandle::new(member_id, config, network, log, machine).await;
        raft.map_err(|fatal| StartError::Raft(fatal.to_string()))
    })
}

impl Replica {
    /// Starts Raft and the replica's background tasks on the given storage.
    pub async fn start(
        config: &ReplicaConfig,
        addressee: Addressee,
        files: ReplicaStorage,
        channels: Channels,
        roster: Roster,
    ) -> Result<Self, StartError> {
        let ReplicaStorage { shared, log, files } = files;
        let level = shared.level().clone();
        let alarms = Alarms::default();
        let network = PeerNetwork::new(addressee.cluster_id.clone(), level, channels.clone());
        let recipients = network.checkpoint_recipients();
        let network = RoutedNetwork {
            network: network.with_alarms(alarms.clone()),
            roster: roster.clone(),
        };
        let raft_config = raft_config(config, &addressee)?;
        let machine = RaftMachine {
            shared: shared.clone(),
        };
        let id = addressee.member_id;
        let raft = start_raft(id, raft_config, network, log.clone(), machine).await?;
        // Wait for Raft's first response, since its metrics have no term or membership before then.
        raft.with_raft_state(|_| ())
            .await
            .map_err(|fatal| StartError::Raft(fatal.to_string()))?;
        let anchor = (Instant::now(), TypeConfig::now());
        let mut writing = log.writer_alive();
        let view = watch::Sender::new(LeadershipView::None);
        let runtime = tokio::runtime::Handle::current();
        let cluster = Arc::new(ReplicaCluster {
            raft: raft.clone(),
            shared: shared.clone(),
            roster: roster.clone(),
        });
        let network = (addressee.clone(), channels.clone());
        let files = FileStore::new(files, cluster, network, runtime.clone());
        let replica = Self {
            inner: Arc::new(ReplicaInner {
                addressee,
                raft: raft.clone(),
                runtime,
                shared: shared.clone(),
                log,
                files,
                channels,
                roster: roster.clone(),
                leadership: view.subscribe(),
                membership: tokio::sync::Mutex::new(()),
                silence_timeout: config.election_max,
                last_leader_contact_ms: AtomicU64::new(0),
                stopping: AtomicBool::new(false),
                fatal: FatalErrorSlot::new(),
                alarms,
                activity: Activity::new(anneal_telemetry::clock::now_ms()),
                host_seals: OnceLock::new(),
                anchor: (anchor.1, anchor.0),
            }),
        };
        // Supervise the log writer. If the writer exits, Raft would wait forever for pending
        // writes.
        let writes = async move { while writing.changed().await.is_ok() {} };
        replica.spawn_until_stopped("the log writer", writes);
        let follow = tokio::spawn(leadership::track(raft, shared, roster, view));
        replica.supervise("the leadership tracking task", follow);
        let compaction_task = compaction::run(replica.clone(), config.limits.clone(), recipients);
        replica.spawn_until_stopped("the log compaction task", compaction_task);
        let members = members::run(replica.clone());
        replica.spawn_until_stopped("the membership maintenance task", members);
        let compare = compare::run(replica.clone());
        replica.spawn_until_stopped("the task that compares the members' states", compare);
        let files = super::files::run(replica.clone());
        replica.spawn_until_stopped("the task that fetches and collects files", files);
        let raising = replica.clone();
        let raise = tokio::spawn(async move { level::raise_until_live(&raising).await });
        replica.supervise_finite("the task that raises an old cluster's feature level", raise);
        replica.elect_if_only_voter().await?;
        Ok(replica)
    }

    /// Starts an election immediately if this member is the only voter, skipping the election
    /// timeout.
    pub(super) async fn elect_if_only_voter(&self) -> Result<(), StartError> {
        let alone = self.membership().voter_ids().eq([self.member_id()]);
        let elected = if alone {
            self.raft().trigger().elect(false).await
        } else {
            Ok(())
        };
        elected.map_err(|fatal| StartError::Raft(fatal.to_string()))
    }

    fn spawn_until_stopped(
        &self,
        name: &'static str,
        task: impl Future<Output = ()> + Send + 'static,
    ) {
        let replica = self.clone();
        let task = tokio::spawn(async move {
            tokio::select! {
                () = task => {}
                _ = replica.stopped() => {}
            }
        });
        self.supervise(name, task);
    }

    /// Starts the task that raises the feature level once every member has supported a higher level
    /// for the duration `after`.
    ///
    /// With `None`, upgrades are left to the operator. Must be called exactly once.
    pub fn raise_level_after(&self, after: Option<Duration>) {
        let task = level::run(self.clone(), after);
        self.spawn_until_stopped("the task that raises the feature level", task);
    }

    /// Bootstraps a new cluster with the given settings and this member as its only voter. No-op if
    /// Raft is already initialized.
    pub async fn bootstrap(&self, node: MemberNode, settings: Settings) -> Result<(), StartError> {
        let failed = |error: String| StartError::Raft(error);
        let initialized = self.raft().is_initialized().await;
        if initialized.map_err(|fatal| failed(fatal.to_string()))? {
            return Ok(());
        }
        // Use the newest directory format immediately. This locks out older releases, but a new
        // cluster has no older release to roll back to.
        self.inner.shared.format_marker().raise(NEWEST)?;
        let members = std::collections::BTreeMap::from([(self.member_id(), node)]);
        let initialized = self.raft().initialize(members).await;
        initialized.map_err(|error| failed(error.to_string()))?;
        self.propose_initial_settings(settings).await
    }

    /// Waits until Raft stops and returns the reason, or `None` after a requested shutdown.
    pub async fn stopped(&self) -> Option<String> {
        let mut metrics = self.raft().metrics();
        let reason = loop {
            let running = metrics.borrow_watched().running_state.clone();
            if let Err(fatal) = running {
                break fatal.to_string();
            }
            if metrics.changed().await.is_err() {
                break "Raft stopped without reporting an error, which indicates a panic".into();
            }
        };
        let requested = self.inner.stopping.load(Ordering::Acquire);
        (!requested).then_some(reason)
    }

    /// Stops Raft and flushes the rows, so that the next start does not need to replay the log.
    pub async fn stop(self) -> io::Result<()> {
        self.inner.stopping.store(true, Ordering::Release);
        self.raft().shutdown().await.map_err(io::Error::other)?;
        let store = self.inner.shared.read(|state| state.store.clone());
        let (mut rows, mut log) = (store.closed(), self.inner.log.closed());
        // Drop these handles so that the store can close, which flushes the rows together with the
        // last applied log position. If the store never closes, the next start recovers the
        // unflushed rows by replaying the log.
        drop((store, self));
        // Wait for both databases to close. Other tasks may still hold database handles, and drop
        // them when they notice the shutdown.
        let closed = async { while rows.changed().await.is_ok() || log.changed().await.is_ok() {} };
        if tokio::time::timeout(CLOSE_TIMEOUT, closed).await.is_err() {
            anneal_telemetry::debug!(
                "the databases are still in use and will stay open until the process exits"
            );
        }
        Ok(())
    }
}

/// Verifies that no committed entry was lost. Each committed entry must either still be in the log,
/// or have been applied to the stored state or the checkpoint.
fn check_no_data_lost(log: &LogStore, shared: &SharedState) -> Result<(), StartError> {
    let index = |id: Option<LogId>| id.map_or(0, |id| id.index);
    let checkpoint = shared
        .checkpoints()
        .current()
        .and_then(|it| it.position().last);
    let applied = shared.read(|state| state.position.index());
    // The checks below compare log indexes instead of log IDs. Log IDs sort by term first, so an
    // uncommitted entry with a high term could sort after a committed entry with a higher index.
    let applied = applied.max(index(checkpoint));
    let (last, committed) = (index(log.last()), index(log.committed()?));
    if committed > last.max(applied) {
        return Err(StartError::LogLost { last, committed });
    }
    let purged = index(log.purged());
    if purged > applied {
        return Err(StartError::RowsLost { applied, purged });
    }
    Ok(())
}

fn raft_config(
    config: &ReplicaConfig,
    addressee: &Addressee,
) -> Result<Arc<openraft::Config>, StartError> {
    let ms = |duration: Duration| u64::try_from(duration.as_millis()).unwrap_or(u64::MAX);
    let timeouts = ElectionTimeouts::new(
        ms(config.heartbeat),
        ms(config.election_min),
        ms(config.election_max),
    );
    let config = openraft::Config {
        cluster_name: addressee.cluster_id.clone(),
        heartbeat_interval: ms(config.heartbeat),
        election_timeout_min: timeouts.min_ms,
        election_timeout_max: timeouts.lease_ms,
        install_snapshot_timeout: ms(CHECKPOINT_TIMEOUT),
        max_payload_entries: MAX_MESSAGE_ENTRIES,
        snapshot_policy: SnapshotPolicy::Never,
        // Disable Raft's own log purging. The `compaction` module purges instead, because it also
        // considers the size in bytes.
        max_in_snapshot_log_to_keep: u64::MAX,
        // This interval must be at least the leader lease plus an election timeout. An election
        // timeout is at most as long as the lease, so twice the lease is enough.
        quorum_loss_probe_interval: Some(2 * timeouts.lease_ms + ms(config.heartbeat)),
        enable_pre_vote: Some(true),
        // Require a new election after a restart, so that every leadership has a unique ID.
        enable_leader_restore: Some(false),
        ..openraft::Config::default()
    };
    let config = config
        .validate()
        .map_err(|error| StartError::Config(error.to_string()))?;
    Ok(Arc::new(config))
}

/// Election timeouts, as openraft expects them.
///
/// Before starting an election, a follower waits `lease_ms` for the leader's lease to expire, and
/// then a random time between `min_ms` and `lease_ms`. `lease_ms` appears twice because openraft
/// uses its maximum election timeout as the lease duration.
#[derive(Debug, PartialEq, Eq)]
struct ElectionTimeouts {
    min_ms: u64,
    lease_ms: u64,
}

impl ElectionTimeouts {
    /// Chooses the timeouts so that a follower starts an election between `min_ms` and `max_ms`
    /// after it last heard from the leader.
    ///
    /// A follower waits for up to twice `lease_ms`, so `lease_ms` is half of `max_ms`. The minimum
    /// timeout is kept above the heartbeat interval, as openraft requires.
    fn new(heartbeat_ms: u64, min_ms: u64, max_ms: u64) -> Self {
        let lease_ms = max_ms / 2;
        let allowed_ms = heartbeat_ms + 1;
        Self {
            min_ms: min_ms.saturating_sub(lease_ms).max(allowed_ms),
            lease_ms,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn election_starts_within_configured_range() {
        let timeouts = ElectionTimeouts::new(300, 1_500, 3_000);
        let silence = timeouts.lease_ms + timeouts.min_ms..=2 * timeouts.lease_ms;
        assert_eq!(silence, 1_801..=3_000);
        assert_eq!(ElectionTimeouts::new(100, 2_000, 3_000).min_ms, 500);
    }

    #[test]
    fn default_config_is_valid() {
        let addressee = Addressee {
            cluster_id: "c".into(),
            member_id: 1,
        };
        assert!(raft_config(&ReplicaConfig::default(), &addressee).is_ok());
    }
}
