//! Implements openraft's state machine trait: applies entries, and builds and installs checkpoints.
//!
//! A batch of entries is applied under a single write lock, and its rows are written atomically
//! with the applied position before the changes become visible. This module does not depend on
//! where proposals originate.

use std::{
    collections::{BTreeMap, BTreeSet},
    io,
    panic::{AssertUnwindSafe, catch_unwind},
    path::PathBuf,
    sync::{Arc, Mutex, MutexGuard, RwLock},
    time::{Duration, Instant},
};

use anneal_failpoint::{self as failpoint, Failpoint};
use anneal_statemachine::{
    StateMachine,
    event::Event,
    id::{InstanceId, StackId, Text},
    level::NEWEST,
    record::RecordKind,
};
use anneal_telemetry::pace::MaxDuration;
use futures_util::{Stream, StreamExt};
use openraft::{
    EntryPayload, OptionalSend, RaftSnapshotBuilder, Snapshot,
    alias::SnapshotOf,
    storage::{EntryResponder, RaftStateMachine},
};
use tokio::sync::{broadcast, watch};

use super::{
    apply::{ApplyBatch, DecodedEntry, decode},
    rows,
};
use crate::{
    codec::key,
    digest::DigestHistory,
    files::{FileId, references::Recorder},
    network::{ClusterLevel, UnsupportedLevel},
    storage::{
        checkpoint::{Checkpoint, CheckpointData, Checkpoints, Staging},
        directory::FormatMarker,
        state::{AppliedPosition, StateStore},
    },
    types::{CheckpointMeta, LogId, StoredMembership, TypeConfig},
};

/// Maximum number of entries to decode before taking the write lock. This also limits the size of a
/// row batch.
const MAX_BATCH_ENTRIES: usize = 512;
/// Maximum number of command bytes to decode before taking the write lock. The last entry may
/// exceed the limit. Decoded commands use several times as much memory.
const MAX_BATCH_BYTES: usize = 8 << 20;
/// Time after which `apply` releases the write lock so that readers can run.
const MAX_LOCK_TIME: Duration = Duration::from_millis(3);
/// Number of batches that a subscriber may lag behind before it must rescan the state.
const MAX_SUBSCRIBER_LAG: usize = 1024;

static LONGEST_APPLY: MaxDuration = MaxDuration::new("longest apply");
static LONGEST_LOCK: MaxDuration = MaxDuration::new("longest time under the state's lock");

/// Summary of the changes from a batch of applied entries, broadcast to subscribers.
#[derive(Debug, Default)]
pub struct AppliedChanges {
    /// Index of the last entry in the batch.
    pub index: u64,
    /// Whether a checkpoint was installed, in which case any part of the state may have changed.
    pub all: bool,
    /// Instances whose rows changed, including changes to their assignments.
    pub instances: Vec<InstanceId>,
    /// Whether any engine was registered, drained or expired.
    pub engines: bool,
    /// Events emitted by the batch, in order.
    pub events: Vec<Event>,
    /// Namespace and name of each stack whose row changed. Subscribers need these for a stack that
    /// is created and deleted again before they read the state.
    pub names: BTreeMap<StackId, (Text, Text)>,
    /// Namespace records that were written or deleted.
    pub records: Vec<anneal_statemachine::record::RecordKey>,
}

impl AppliedChanges {
    /// Returns whether the state may refer to a bundle of stored files that it did not before.
    pub(super) fn may_change_bundles(&self) -> bool {
        let has_review = self.records.iter().any(|key| key.kind == RecordKind::Plan);
        self.all || !self.names.is_empty() || has_review
    }
}

/// State shared between `Replica` and the Raft state machine.
pub(super) struct SharedState {
    state: RwLock<AppliedState>,
    level: ClusterLevel,
    format_marker: FormatMarker,
    /// Members whose state has diverged, each with the log index at which the difference was
    /// detected.
    diverged_members: Mutex<BTreeMap<u64, u64>>,
    applied: watch::Sender<u64>,
    changes: broadcast::Sender<Arc<AppliedChanges>>,
    checkpoints: Checkpoints,
    /// Records the referenced bundles while rows are exported.
    bundles: Recorder,
    root: PathBuf,
}

/// The in-memory state, stored rows and applied position. All three are consistent whenever the
/// write lock is free.
pub(super) struct AppliedState {
    pub(super) machine: StateMachine,
    pub(super) store: Arc<StateStore>,
    pub(super) position: AppliedPosition,
    /// Local time at which a command was last applied or the state was loaded.
    pub(super) last_applied_at: Instant,
    pub(super) digests: DigestHistory,
}

type Group = std::vec::IntoIter<DecodedEntry>;

impl SharedState {
    /// Opens the state store under `root` and loads the in-memory state from its rows.
    pub(super) fn open(
        root: PathBuf,
        checkpoints: Checkpoints,
        mark: FormatMarker,
    ) -> io::Result<Arc<Self>> {
        let store = StateStore::open_sealed(&root, &key::FAMILIES, checkpoints.seals())?;
        let state = AppliedState::load(store)?;
        let index = state.position.index();
        let level = ClusterLevel::default();
        level.set(state.position.level);
        Ok(Arc::new(Self {
            state: RwLock::new(state),
            level,
            format_marker: mark,
            diverged_members: Mutex::default(),
            applied: watch::Sender::new(index),
            changes: broadcast::Sender::new(MAX_SUBSCRIBER_LAG),
            checkpoints,
            bundles: Recorder::default(),
            root,
        }))
    }

    pub(super) fn read<R>(&self, f: impl FnOnce(&AppliedState) -> R) -> R {
        f(&self
            .state
            .read()
            .expect("state lock is not poisoned: a state machine panic stops the replica"))
    }

    pub(super) fn applied(&self) -> watch::Receiver<u64> {
        self.applied.subscribe()
    }

    pub(super) fn changes(&self) -> broadcast::Receiver<Arc<AppliedChanges>> {
        self.changes.subscribe()
    }

    pub(super) fn level(&self) -> &ClusterLevel {
        &self.level
    }

    pub(super) fn format_marker(&self) -> &FormatMarker {
        &self.format_marker
    }

    pub(super) fn diverged_members(&self) -> MutexGuard<'_, BTreeMap<u64, u64>> {
        self.diverged_members
            .lock()
            .expect("divergence lock is not poisoned")
    }

    pub(super) fn checkpoints(&self) -> &Checkpoints {
        &self.checkpoints
    }

    /// Copies the current rows to a temporary directory, which is removed when the returned value
    /// is dropped. Also returns a set of bundles that includes all that the copy refers to.
    pub(super) fn export_rows(&self) -> io::Result<(Staging, BTreeSet<FileId>)> {
        let (store, recording) =
            self.read(|state| (state.store.clone(), self.bundles.start(&state.machine)));
        let rows = self.checkpoints.export(&store)?;
        // The lock waits for a batch whose rows are written, but whose bundles are not recorded yet.
        Ok((rows, self.read(|_| Recorder::finish(recording))))
    }

    fn publish(&self, changes: AppliedChanges) {
        let index = changes.index;
        // Whoever sees the new index can also receive the changes. Sending only fails if there are no
        // subscribers.
        let _ = self.changes.send(Arc::new(changes));
        self.applied.send_replace(index);
    }

    /// Applies entries from the front of `group` until the group is empty or the lock has been held
    /// for `MAX_LOCK_TIME`.
    fn apply(&self, group: &mut Group) -> io::Result<()> {
        failpoint::pass(Failpoint::ApplyBegins);
        let mut responses = Vec::new();
        let changes = {
            let mut state = self.state.write().map_err(|_| poisoned_error())?;
            let store = state.store.clone();
            let mut pending = ApplyBatch {
                store: &store,
                format_marker: &self.format_marker,
                batch: store.batch(),
                changes: AppliedChanges::default(),
            };
            let started = Instant::now();
            for item in group.by_ref() {
                if !responses.is_empty() {
                    failpoint::pass(Failpoint::ApplyMidGroup);
                }
                let before = Instant::now();
                let cause = item.payload.name();
                let response = pending.apply(&mut state, item.log_id, item.payload)?;
                LONGEST_APPLY.record_with_cause(cause, before.elapsed());
                responses.push((item.responder, response));
                if started.elapsed() > MAX_LOCK_TIME {
                    break;
                }
            }
            pending.batch.write(&state.position)?;
            LONGEST_LOCK.record(started.elapsed());
            pending.changes.index = state.position.index();
            self.level.set(state.position.level);
            if pending.changes.may_change_bundles() {
                self.bundles.record(&state.machine);
            }
            pending.changes
        };
        failpoint::pass(Failpoint::GroupApplied);
        self.publish(changes);
        for (responder, response) in responses {
            if let Some(responder) = responder {
                responder.send(response);
            }
        }
        Ok(())
    }

    fn install(&self, meta: &CheckpointMeta, data: CheckpointData) -> io::Result<()> {
        let checkpoint = match data {
            CheckpointData::Local(checkpoint) => self.checkpoints.adopt(checkpoint)?,
            CheckpointData::Received(staging) => self.checkpoints.finish(staging)?,
        };
        if checkpoint.position().last != meta.last_log_id {
            let (found, announced) = (checkpoint.position().last, meta.last_log_id);
            let text = format!(
                "the checkpoint ends at entry {found:?}, but its metadata specifies {announced:?}"
            );
            return Err(io::Error::new(io::ErrorKind::InvalidData, text));
        }
        // The checkpoint may use a higher feature level. Check that this release supports the
        // level. Then raise the data directory's format version before installing, so that an older
        // release never opens the new state.
        UnsupportedLevel::check(checkpoint.position().level, NEWEST).map_err(io::Error::other)?;
        self.format_marker.raise(checkpoint.position().level)?;
        let before = self.read(|state| state.store.clone());
        let store = StateStore::install(&self.root, checkpoint.path(), &key::FAMILIES, &before)?;
        failpoint::pass(Failpoint::InstallNamed);
        let state = AppliedState::load(store)?;
        let index = state.position.index();
        self.level.set(state.position.level);
        *self.state.write().map_err(|_| poisoned_error())? = state;
        self.publish(AppliedChanges {
            index,
            all: true,
            ..AppliedChanges::default()
        });
        failpoint::pass(Failpoint::Installed);
        Ok(())
    }
}

fn poisoned_error() -> io::Error {
    io::Error::other("the state machine is unusable after an earlier panic")
}

impl AppliedState {
    fn load(store: Arc<StateStore>) -> io::Result<Self> {
        let position = store.position()?;
        UnsupportedLevel::check(position.level, NEWEST).map_err(io::Error::other)?;
        let mut failed = None;
        let rows = rows::startup_rows(&store).map_while(|row| match row {
            Ok(row) => Some(row),
            Err(error) => {
                failed = Some(error);
                None
            }
        });
        let machine = StateMachine::load(rows);
        match failed {
            Some(error) => Err(error),
            None => Ok(Self {
                machine: machine
                    .map_err(|error| io::Error::new(io::ErrorKind::InvalidData, error))?,
                store,
                position,
                last_applied_at: Instant::now(),
                digests: DigestHistory::default(),
            }),
        }
    }
}

/// Adapter that implements `RaftStateMachine` on top of the replica's state.
pub struct RaftMachine {
    pub(super) shared: Arc<SharedState>,
}

impl RaftStateMachine<TypeConfig> for RaftMachine {
    type SnapshotData = CheckpointData;
    type SnapshotBuilder = CheckpointBuilder;

    async fn applied_state(&mut self) -> io::Result<(Option<LogId>, StoredMembership)> {
        Ok(self
            .shared
            .read(|state| (state.position.last, state.position.membership.clone())))
    }

    async fn apply<S>(&mut self, mut entries: S) -> io::Result<()>
    where
        S: Stream<Item = io::Result<EntryResponder<TypeConfig>>> + Unpin + OptionalSend,
    {
        loop {
            let mut items = Vec::new();
            let mut bytes = 0;
            while items.len() < MAX_BATCH_ENTRIES
                && bytes < MAX_BATCH_BYTES
                && let Some(entry) = entries.next().await
            {
                let (entry, responder) = entry?;
                if let EntryPayload::Normal(proposal) = &entry.payload {
                    bytes += proposal.command.len();
                }
                items.push(decode(entry, responder)?);
            }
            if items.is_empty() {
                return Ok(());
            }
            let mut group = items.into_iter();
            while !group.as_slice().is_empty() {
                // A panic in the state machine must stop the whole replica, not only this task.
                catch_unwind(AssertUnwindSafe(|| self.shared.apply(&mut group)))
                    .unwrap_or_else(|_| Err(io::Error::other("the state machine has panicked")))?;
                tokio::task::yield_now().await;
            }
        }
    }

    async fn get_snapshot_builder(&mut self) -> CheckpointBuilder {
        let store = self.shared.read(|state| state.store.clone());
        CheckpointBuilder {
            store,
            checkpoints: self.shared.checkpoints.clone(),
        }
    }

    async fn install_snapshot(
        &mut self,
        meta: &CheckpointMeta,
        data: CheckpointData,
    ) -> io::Result<()> {
        let (shared, meta) = (self.shared.clone(), meta.clone());
        tokio::task::spawn_blocking(move || shared.install(&meta, data))
            .await
            .unwrap_or_else(|panic| Err(io::Error::other(panic)))
    }

    async fn get_current_snapshot(
        &mut self,
    ) -> io::Result<Option<SnapshotOf<TypeConfig, CheckpointData>>> {
        Ok(self.shared.checkpoints.current().map(snapshot))
    }
}

fn snapshot(checkpoint: Arc<Checkpoint>) -> SnapshotOf<TypeConfig, CheckpointData> {
    let position = checkpoint.position().clone();
    let meta = CheckpointMeta {
        last_log_id: position.last,
        last_membership: position.membership,
    };
    Snapshot {
        meta,
        snapshot: CheckpointData::Local(checkpoint),
    }
}

/// Builds a checkpoint while entries continue to be applied.
pub struct CheckpointBuilder {
    store: Arc<StateStore>,
    checkpoints: Checkpoints,
}

impl RaftSnapshotBuilder<TypeConfig> for CheckpointBuilder {
    type SnapshotData = CheckpointData;

    async fn build_snapshot(&mut self) -> io::Result<SnapshotOf<TypeConfig, CheckpointData>> {
        let (store, checkpoints) = (self.store.clone(), self.checkpoints.clone());
        tokio::task::spawn_blocking(move || checkpoints.create(&store))
            .await
            .unwrap_or_else(|panic| Err(io::Error::other(panic)))
            .map(snapshot)
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use anneal_statemachine::command::{Command, CommandKind, RegisterEngine, Stamp};

    use super::*;
    use crate::{
        codec,
        storage::directory::DataDirectory,
        types::{Entry, LeadershipId, Proposal},
    };

    fn open(directory: &Path) -> RaftMachine {
        let directory = DataDirectory::open(directory).unwrap();
        let checkpoints = Checkpoints::open(&directory.checkpoints()).unwrap();
        let mark = directory.format_marker().clone();
        let shared = SharedState::open(directory.state(), checkpoints, mark).unwrap();
        RaftMachine { shared }
    }

    /// Returns a log entry that registers an engine. Applying the entry stores `index` as the
    /// engine's incarnation, the number that identifies this registration.
    fn register_engine_entry(index: u64) -> Entry {
        let engine = RegisterEngine {
            member: 1,
            host: "host".into(),
            address: "".into(),
            capacity: 1,
            offers: Vec::new(),
            labels: Vec::new(),
            previous_incarnation: None,
            retry_policies: Vec::new(),
        };
        let command = codec::encode_command(&Command {
            stamp: Stamp {
                state_ms: index,
                wall_ms: index,
            },
            kind: CommandKind::RegisterEngine(engine),
        });
        let leader = LeadershipId {
            term: 1,
            node_id: 1,
        };
        Entry {
            log_id: LogId::new(leader, index),
            payload: EntryPayload::Normal(Proposal { command }),
        }
    }

    /// Raft resumes after the stored position. If the position did not match the rows, entries
    /// would be applied twice or skipped.
    #[tokio::test]
    async fn applied_position_matches_rows_after_restart() {
        let directory = tempfile::tempdir().unwrap();
        for group in [1..=3, 4..=4, 5..=7] {
            let last = *group.end();
            let mut machine = open(directory.path());
            let entries = group.map(|index| Ok((register_engine_entry(index), None)));
            let entries = futures_util::stream::iter(entries);
            machine.apply(entries).await.unwrap();
            drop(machine);
            let mut machine = open(directory.path());
            let (position, _) = machine.applied_state().await.unwrap();
            let engine = machine.shared.read(|state| {
                let engine = state.machine.engine(1).expect("the engine is registered");
                engine.engine.incarnation
            });
            assert_eq!(engine, last);
            assert_eq!(position.map(|position| position.index), Some(last));
        }
    }
}
