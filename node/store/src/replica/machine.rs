//! The state machine as the Raft library wants it: applies entries, makes and installs checkpoints.
//!
//! One group of entries is applied under one write lock, its rows and their position are written in one
//! batch, and only then does anybody see it. Knows nothing of who proposed what.

use std::{
    collections::BTreeMap,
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
};
use anneal_telemetry::pace::Longest;
use futures_util::{Stream, StreamExt};
use openraft::{
    EntryPayload, OptionalSend, RaftSnapshotBuilder, Snapshot,
    alias::SnapshotOf,
    storage::{EntryResponder, RaftStateMachine},
};
use tokio::sync::{broadcast, watch};

use super::{
    apply::{Item, Work, decode},
    rows,
};
use crate::{
    codec::key,
    digest::Remembered,
    network::{ClusterLevel, TooOld},
    storage::{
        checkpoint::{Checkpoint, CheckpointData, Checkpoints, Staging},
        directory::Mark,
        state::{Position, StateStore},
    },
    types::{CheckpointMeta, LogId, StoredMembership, TypeConfig},
};

/// Entries decoded before the lock is taken: what one batch of rows may hold.
const GROUP_ENTRIES: usize = 512;
/// Bytes of commands decoded before the lock is taken, unless one alone is larger: decoded they take several times as much.
const GROUP_BYTES: usize = 8 << 20;
/// How long the lock is held before readers get their turn.
const LOCK_HELD: Duration = Duration::from_millis(3);
/// Applied groups that a slow listener may be behind before it has to look at everything.
const GROUPS_BEHIND: usize = 1024;

static LONGEST_APPLY: Longest = Longest::new("longest apply");
static LONGEST_LOCK: Longest = Longest::new("longest time under the state's lock");

/// What one group of applied entries changed, for those who follow.
#[derive(Debug, Default)]
pub struct Changes {
    /// The last entry applied.
    pub index: u64,
    /// Everything may have changed: a checkpoint was installed.
    pub all: bool,
    /// Instances whose rows changed: assignments among them.
    pub instances: Vec<InstanceId>,
    /// Engines were registered, drained or expired.
    pub engines: bool,
    /// What happened, in order.
    pub events: Vec<Event>,
    /// Namespace and name of each stack whose row changed: of every new one, so that who follows knows the names also
    /// of those that are gone by the time it looks.
    pub names: BTreeMap<StackId, (Text, Text)>,
}

/// What the replica and the Raft library share.
pub(super) struct Shared {
    state: RwLock<State>,
    level: ClusterLevel,
    mark: Mark,
    /// Members whose state differs from the others', with the index at which it does.
    differing: Mutex<BTreeMap<u64, u64>>,
    applied: watch::Sender<u64>,
    changes: broadcast::Sender<Arc<Changes>>,
    checkpoints: Checkpoints,
    root: PathBuf,
}

/// Memory, rows and position; whenever nobody writes, they agree.
pub(super) struct State {
    pub(super) machine: StateMachine,
    pub(super) store: Arc<StateStore>,
    pub(super) position: Position,
    /// When state time last moved here: a command was applied, or the rows were read.
    pub(super) moved_at: Instant,
    pub(super) digests: Remembered,
}

type Group = std::vec::IntoIter<Item>;

impl Shared {
    /// Opens the rows under this directory, and makes memory of them.
    pub(super) fn open(
        root: PathBuf,
        checkpoints: Checkpoints,
        mark: Mark,
    ) -> io::Result<Arc<Self>> {
        let store = StateStore::open_sealed(&root, &key::FAMILIES, checkpoints.seals())?;
        let state = State::load(store)?;
        let index = state.position.index();
        let level = ClusterLevel::default();
        level.set(state.position.level);
        Ok(Arc::new(Self {
            state: RwLock::new(state),
            level,
            mark,
            differing: Mutex::default(),
            applied: watch::Sender::new(index),
            changes: broadcast::Sender::new(GROUPS_BEHIND),
            checkpoints,
            root,
        }))
    }

    pub(super) fn read<R>(&self, f: impl FnOnce(&State) -> R) -> R {
        f(&self
            .state
            .read()
            .expect("a replica whose state machine failed has stopped"))
    }

    pub(super) fn applied(&self) -> watch::Receiver<u64> {
        self.applied.subscribe()
    }

    pub(super) fn changes(&self) -> broadcast::Receiver<Arc<Changes>> {
        self.changes.subscribe()
    }

    pub(super) fn level(&self) -> &ClusterLevel {
        &self.level
    }

    pub(super) fn mark(&self) -> &Mark {
        &self.mark
    }

    pub(super) fn differing(&self) -> MutexGuard<'_, BTreeMap<u64, u64>> {
        self.differing.lock().expect("nothing panics under it")
    }

    pub(super) fn checkpoints(&self) -> &Checkpoints {
        &self.checkpoints
    }

    /// All rows as they are now, in a directory that goes with what is returned.
    pub(super) fn rows_apart(&self) -> io::Result<Staging> {
        let store = self.read(|state| state.store.clone());
        self.checkpoints.apart(&store)
    }

    fn tell(&self, changes: Changes) {
        self.applied.send_replace(changes.index);
        // An error says that nobody listens.
        let _ = self.changes.send(Arc::new(changes));
    }

    /// Applies from the front of a group until it is done or readers should have their turn.
    fn apply(&self, group: &mut Group) -> io::Result<()> {
        failpoint::pass(Failpoint::ApplyBegins);
        let mut answers = Vec::new();
        let changes = {
            let mut state = self.state.write().map_err(|_| failed_before())?;
            let store = state.store.clone();
            let mut work = Work {
                store: &store,
                mark: &self.mark,
                batch: store.batch(),
                changes: Changes::default(),
            };
            let began = Instant::now();
            for item in group.by_ref() {
                if !answers.is_empty() {
                    failpoint::pass(Failpoint::ApplyMidGroup);
                }
                let before = Instant::now();
                let cause = item.what.name();
                let answer = work.apply(&mut state, item.log_id, item.what)?;
                LONGEST_APPLY.took_for(cause, before.elapsed());
                answers.push((item.responder, answer));
                if began.elapsed() > LOCK_HELD {
                    break;
                }
            }
            work.batch.write(&state.position)?;
            LONGEST_LOCK.took(began.elapsed());
            work.changes.index = state.position.index();
            self.level.set(state.position.level);
            work.changes
        };
        failpoint::pass(Failpoint::GroupApplied);
        self.tell(changes);
        for (responder, answer) in answers {
            if let Some(responder) = responder {
                responder.send(answer);
            }
        }
        Ok(())
    }

    fn install(&self, meta: &CheckpointMeta, data: CheckpointData) -> io::Result<()> {
        let checkpoint = match data {
            CheckpointData::Kept(checkpoint) => self.checkpoints.adopt(checkpoint)?,
            CheckpointData::Received(staging) => self.checkpoints.finish(staging)?,
        };
        if checkpoint.position().last != meta.last_log_id {
            let (found, said) = (checkpoint.position().last, meta.last_log_id);
            let text = format!("a checkpoint of entry {found:?} was announced as of {said:?}");
            return Err(io::Error::new(io::ErrorKind::InvalidData, text));
        }
        // An older release must not find it.
        TooOld::check(checkpoint.position().level, NEWEST).map_err(io::Error::other)?;
        self.mark.raise(checkpoint.position().level)?;
        let before = self.read(|state| state.store.clone());
        let store = StateStore::install(&self.root, checkpoint.path(), &key::FAMILIES, &before)?;
        failpoint::pass(Failpoint::InstallNamed);
        let state = State::load(store)?;
        let index = state.position.index();
        self.level.set(state.position.level);
        *self.state.write().map_err(|_| failed_before())? = state;
        self.tell(Changes {
            index,
            all: true,
            ..Changes::default()
        });
        failpoint::pass(Failpoint::Installed);
        Ok(())
    }
}

fn failed_before() -> io::Error {
    io::Error::other("the state machine has failed before")
}

impl State {
    fn load(store: Arc<StateStore>) -> io::Result<Self> {
        let position = store.position()?;
        TooOld::check(position.level, NEWEST).map_err(io::Error::other)?;
        let mut failed = None;
        let rows = rows::all_of_memory(&store).map_while(|row| match row {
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
                moved_at: Instant::now(),
                digests: Remembered::default(),
            }),
        }
    }
}

/// The Raft library's side of the state machine.
pub struct Machine {
    pub(super) shared: Arc<Shared>,
}

impl RaftStateMachine<TypeConfig> for Machine {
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
            while items.len() < GROUP_ENTRIES
                && bytes < GROUP_BYTES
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
                // A bug in the rules must stop the replica, not only the task that met it.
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
        snapshot: CheckpointData::Kept(checkpoint),
    }
}

/// Makes one checkpoint, while entries go on being applied.
pub struct CheckpointBuilder {
    store: Arc<StateStore>,
    checkpoints: Checkpoints,
}

impl RaftSnapshotBuilder<TypeConfig> for CheckpointBuilder {
    type SnapshotData = CheckpointData;

    async fn build_snapshot(&mut self) -> io::Result<SnapshotOf<TypeConfig, CheckpointData>> {
        let (store, checkpoints) = (self.store.clone(), self.checkpoints.clone());
        tokio::task::spawn_blocking(move || checkpoints.make(&store))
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

    fn open(directory: &Path) -> Machine {
        let directory = DataDirectory::open(directory).unwrap();
        let checkpoints = Checkpoints::open(&directory.checkpoints()).unwrap();
        let mark = directory.mark().clone();
        let shared = Shared::open(directory.state(), checkpoints, mark).unwrap();
        Machine { shared }
    }

    /// An engine that registers: the entry's index is its incarnation.
    fn registering(index: u64) -> Entry {
        let engine = RegisterEngine {
            member: 1,
            host: "host".into(),
            address: "".into(),
            capacity: 1,
            offers: Vec::new(),
            labels: Vec::new(),
            follows: None,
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

    /// Raft goes on after the position: if it were not that of the rows, something would be applied twice, or never.
    #[tokio::test]
    async fn after_a_restart_the_position_is_that_of_the_rows() {
        let directory = tempfile::tempdir().unwrap();
        for group in [1..=3, 4..=4, 5..=7] {
            let last = *group.end();
            let mut machine = open(directory.path());
            let entries = group.map(|index| Ok((registering(index), None)));
            let entries = futures_util::stream::iter(entries);
            machine.apply(entries).await.unwrap();
            drop(machine);
            let mut machine = open(directory.path());
            let (position, _) = machine.applied_state().await.unwrap();
            let engine = machine.shared.read(|state| {
                let engine = state.machine.engine(1).expect("it has registered");
                engine.engine.incarnation
            });
            assert_eq!(engine, last);
            assert_eq!(position.map(|position| position.index), Some(last));
        }
    }
}
