//! A member's replica of the cluster state, updated through the Raft log.
//!
//! The rest of the member uses [`Replica`] to propose commands, read in-memory state and stored
//! rows, watch changes and leadership, and change the membership. This module does not depend on
//! the semantics of stacks, engines or clients.

mod apply;
mod backlog;
mod compaction;
mod compare;
mod errors;
mod fatal;
mod files;
mod host_seals;
mod leadership;
mod level;
mod machine;
mod member_view;
mod members;
mod membership_audit;
mod progress;
mod propose;
mod reads;
#[cfg(test)]
mod released;
mod roster;
mod routing;
mod rows;
mod server;
mod start;
#[cfg(test)]
mod suite;

use std::{
    collections::BTreeSet,
    io,
    sync::{
        Arc, OnceLock,
        atomic::{AtomicBool, AtomicU64},
    },
    time::{Duration, Instant},
};

use anneal_seal::Seals;
use anneal_statemachine::StateMachine;
use anneal_telemetry::{activity::Activity, alarms::Alarms};
use openraft::alias::InstantOf;
use tokio::{
    runtime::Handle,
    sync::{broadcast, watch},
};

pub use compaction::LogLimits;
pub use errors::{LeaderHint, MembershipError, ProposeError, ReadError};
pub use leadership::{Leadership, LeadershipView};
pub use level::{MemberRelease, RaiseError, Release, blocking_members};
pub use machine::{AppliedChanges, RaftMachine};
pub use member_view::{ClusterView, MemberView, Role};
pub use propose::{COMMAND_BYTES, Committed, PendingProposal};
pub use roster::{MemberObservation, Promise, RolledBack, Roster};
pub use rows::{RowReader, Rows};
pub use server::PeerService;
pub use start::{ReplicaConfig, ReplicaStorage, StartError};

use self::{fatal::FatalErrorSlot, machine::SharedState};
use crate::{
    files::{FileId, FileStore},
    network::{Addressee, Channels},
    storage::{
        checkpoint::{Checkpoints, Staging},
        log::LogStore,
    },
    types::TypeConfig,
};

/// The openraft handle, instantiated with this crate's types.
pub(crate) type RaftHandle = openraft::Raft<TypeConfig, RaftMachine>;

/// Handle to a member's replica. Clones refer to the same replica.
#[derive(Clone)]
pub struct Replica {
    inner: Arc<ReplicaInner>,
}

struct ReplicaInner {
    addressee: Addressee,
    raft: RaftHandle,
    runtime: Handle,
    shared: Arc<SharedState>,
    log: LogStore,
    files: FileStore,
    channels: Channels,
    roster: Roster,
    leadership: watch::Receiver<LeadershipView>,
    /// Serializes membership changes.
    membership: tokio::sync::Mutex<()>,
    /// A voter that has been silent for this long is considered unreachable.
    silence_timeout: Duration,
    /// Time of the last message from a leader, in milliseconds since `anchor`, or 0 if no message
    /// has arrived yet.
    last_leader_contact_ms: AtomicU64,
    /// Set when a shutdown has been requested.
    stopping: AtomicBool,
    /// Holds the first fatal error.
    fatal: FatalErrorSlot,
    /// Problems detected by this member that need an operator's attention.
    alarms: Alarms,
    activity: Activity,
    /// See [`Replica::host_seals`].
    host_seals: OnceLock<Seals>,
    /// Readings of openraft's clock and of the standard clock, taken at nearly the same time. Used
    /// to convert openraft timestamps to `Instant`. The standard clock is read first, so a
    /// converted time may be slightly earlier than the true time, but never later.
    anchor: (InstantOf<TypeConfig>, Instant),
}

impl Replica {
    /// Calls `f` with the in-memory state. The read lock blocks `apply`, so `f` must be quick.
    pub fn read<R>(&self, f: impl FnOnce(&StateMachine) -> R) -> R {
        self.inner.shared.read(|state| f(&state.machine))
    }

    /// Calls `f` with the in-memory state and the last applied index. Subscribers may not have been
    /// notified of that index yet.
    pub fn read_at<R>(&self, f: impl FnOnce(&StateMachine, u64) -> R) -> R {
        self.inner
            .shared
            .read(|state| f(&state.machine, state.position.index()))
    }

    /// Reads the in-memory state and then the stored rows. Both reads see the same applied index.
    pub fn read_then<A, R>(
        &self,
        memory: impl FnOnce(&StateMachine) -> A,
        rows: impl FnOnce(A, &Rows<'_>) -> R,
    ) -> R {
        self.read_then_at(|machine, _| memory(machine), rows)
    }

    /// Like [`Self::read_then`], but also passes the last applied index to `memory`.
    pub fn read_then_at<A, R>(
        &self,
        memory: impl FnOnce(&StateMachine, u64) -> A,
        rows: impl FnOnce(A, &Rows<'_>) -> R,
    ) -> R {
        let mut memory = Some(memory);
        loop {
            let reader = self.rows();
            let consistent = self.inner.shared.read(|state| {
                // If a checkpoint was installed after `reader` was created, `reader` still points
                // to the old store. Retry with a new reader in that case.
                let same = Arc::ptr_eq(&state.store, reader.store());
                same.then_some(()).and_then(|()| {
                    let memory = memory.take()?;
                    let found = memory(&state.machine, state.position.index());
                    Some((found, reader.pinned()))
                })
            });
            if let Some((found, pinned)) = consistent {
                return rows(found, &pinned);
            }
        }
    }

    /// Returns a reader for the stored rows.
    pub fn rows(&self) -> RowReader {
        let store = self.inner.shared.read(|state| state.store.clone());
        RowReader::new(store, self.inner.fatal.clone())
    }

    /// Returns the state machine's clock (state time) as of the last applied command, in
    /// milliseconds.
    pub fn state_ms(&self) -> u64 {
        self.inner.shared.read(|state| state.position.state_ms)
    }

    /// Estimates the current reading of the state machine's clock, in milliseconds: the timestamp
    /// of the last applied command, plus the local time elapsed since.
    pub fn state_ms_now(&self) -> u64 {
        self.inner.shared.read(|state| {
            let passed = state.last_applied_at.elapsed().as_millis();
            let passed_ms = u64::try_from(passed).unwrap_or(u64::MAX);
            state.position.state_ms.saturating_add(passed_ms)
        })
    }

    /// Returns a watch on the index of the last applied entry.
    pub fn applied(&self) -> watch::Receiver<u64> {
        self.inner.shared.applied()
    }

    /// Subscribes to the changes from each batch of applied entries. A subscriber that lags
    /// receives an error and must rescan the state.
    pub fn changes(&self) -> broadcast::Receiver<Arc<AppliedChanges>> {
        self.inner.shared.changes()
    }

    /// Returns a watch on this member's view of the leadership.
    pub fn leadership(&self) -> watch::Receiver<LeadershipView> {
        self.inner.leadership.clone()
    }

    /// Returns this member's cluster ID and member ID.
    pub fn addressee(&self) -> &Addressee {
        &self.inner.addressee
    }

    pub fn member_id(&self) -> u64 {
        self.inner.addressee.member_id
    }

    /// Returns the pool of connections to other members.
    pub fn channels(&self) -> &Channels {
        &self.inner.channels
    }

    /// Returns the alarms: problems detected by this member that need an operator's attention.
    pub fn alarms(&self) -> &Alarms {
        &self.inner.alarms
    }

    /// Returns the record of recently finished actions.
    pub fn activity(&self) -> &Activity {
        &self.inner.activity
    }

    /// Returns the roster of member addresses and acknowledged log positions.
    pub fn roster(&self) -> &Roster {
        &self.inner.roster
    }

    /// Returns the index of the last log entry and the index of the last applied entry.
    pub fn progress(&self) -> (u64, u64) {
        let last = self.inner.log.last().map_or(0, |last| last.index);
        (last, *self.applied().borrow())
    }

    /// Returns the runtime on which Raft runs. Tasks on it must not block, start a process or
    /// evaluate a template.
    pub fn control_runtime(&self) -> &Handle {
        &self.inner.runtime
    }

    pub fn raft(&self) -> &RaftHandle {
        &self.inner.raft
    }

    /// Copies the current rows to a temporary directory, which is removed when the returned value
    /// is dropped. Also returns a set of bundles that includes all that the copy refers to.
    pub(crate) fn export_rows(&self) -> io::Result<(Staging, BTreeSet<FileId>)> {
        self.inner.shared.export_rows()
    }

    pub(crate) fn checkpoints(&self) -> &Checkpoints {
        self.inner.shared.checkpoints()
    }

    pub fn log(&self) -> &LogStore {
        &self.inner.log
    }
}
