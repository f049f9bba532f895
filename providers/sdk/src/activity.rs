//! Tracks what a plan is reading or waiting for, and ends its waits when it is cancelled.
//!
//! Like the [`Sandbox`](crate::Sandbox), the [`Activity`] of a plan is a task-local value, which a
//! new task or thread does not inherit. Users see the descriptions of operations, so a description
//! may name an address but never a value.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Instant;

use tokio_util::sync::CancellationToken;

use crate::process_id::ProcessId;

/// Maximum number of operations that a [`Snapshot`] describes. A status line has room for few.
const MAX_LISTED: usize = 3;

tokio::task_local! {
    static CURRENT: Activity;
}

/// The running operations of one plan. Clones share them. The default value records nothing, and
/// is never cancelled.
#[derive(Clone, Default)]
pub struct Activity(Option<Arc<Shared>>);

#[derive(Default)]
struct Shared {
    operations: Mutex<Operations>,
    cancellation: CancellationToken,
}

/// The error of a wait that has ended because its plan was cancelled.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the plan was cancelled")]
pub struct Cancelled;

impl From<Cancelled> for String {
    fn from(cancelled: Cancelled) -> Self {
        cancelled.to_string()
    }
}

#[derive(Default)]
struct Operations {
    next_id: u64,
    /// The descriptions by id, and therefore oldest first.
    running: BTreeMap<u64, String>,
    finished_reads: u64,
    /// The last report of the member that performs the operation with this id.
    relayed: Option<(u64, Snapshot)>,
    /// The number of running operations that start a plugin.
    starts: usize,
    plugins: Vec<ProcessId>,
    last_plugin_added: Option<Instant>,
}

/// What a plan takes from its host at one moment.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Load {
    /// Whether the plan only waits, and so needs no CPU.
    pub is_waiting: bool,
    /// Since when the plan has had all its plugins. `None` before the first, and during a start.
    pub has_plugins_since: Option<Instant>,
}

/// The state of an [`Activity`] at one moment.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Snapshot {
    /// The descriptions of the oldest running operations, oldest first.
    pub running: Vec<String>,
    /// The number of all running operations.
    pub running_count: u64,
    /// The number of reads that have ended.
    pub finished_reads: u64,
}

/// An operation, which counts as running until it is dropped.
#[must_use]
pub struct Operation {
    activity: Activity,
    id: u64,
    kind: Kind,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Kind {
    Wait,
    Read,
    Start,
}

impl Activity {
    /// Creates an activity that records its operations.
    pub fn recording() -> Self {
        Self(Some(Arc::default()))
    }

    /// Returns the activity of the running plan.
    pub fn current() -> Self {
        CURRENT.try_with(Self::clone).unwrap_or_default()
    }

    /// Returns whether anybody follows the operations.
    pub fn is_recording(&self) -> bool {
        self.0.is_some()
    }

    /// Makes this activity [current](Self::current) while `future` runs.
    pub fn scope<F: Future>(&self, future: F) -> impl Future<Output = F::Output> + use<F> {
        CURRENT.scope(self.clone(), future)
    }

    /// Makes this activity [current](Self::current) while `work` runs on this thread.
    pub fn sync_scope<T>(&self, work: impl FnOnce() -> T) -> T {
        CURRENT.sync_scope(self.clone(), work)
    }

    /// Starts an operation, such as `starting provider x`. Formats `description` only if recording.
    pub fn begin(&self, description: impl fmt::Display) -> Operation {
        let id = self.operations().map_or(0, |mut operations| {
            operations.next_id += 1;
            let id = operations.next_id;
            operations.running.insert(id, description.to_string());
            id
        });
        Operation {
            activity: self.clone(),
            id,
            kind: Kind::Wait,
        }
    }

    /// Starts the read of the object or data source at `address`.
    pub fn begin_read(&self, address: impl fmt::Display) -> Operation {
        let mut operation = self.begin(format_args!("reading {address}"));
        operation.kind = Kind::Read;
        operation
    }

    /// Begins the start of a plugin, which takes CPU time and memory, unlike a wait for a response.
    pub fn begin_start(&self, description: impl fmt::Display) -> Operation {
        if let Some(mut operations) = self.operations() {
            operations.starts += 1;
        }
        let mut operation = self.begin(description);
        operation.kind = Kind::Start;
        operation
    }

    /// Counts a plugin process, with its programs, as part of the plan.
    pub fn add_plugin(&self, process: ProcessId) {
        if let Some(mut operations) = self.operations() {
            operations.plugins.push(process);
            operations.last_plugin_added = Some(Instant::now());
        }
    }

    /// Returns the plan's plugin processes, some of which may have exited.
    pub fn plugins(&self) -> Vec<ProcessId> {
        (self.operations()).map_or_else(Vec::new, |operations| operations.plugins.clone())
    }

    /// Returns what the plan takes from its host now.
    pub fn load(&self) -> Load {
        match self.operations() {
            Some(operations) if operations.starts == 0 => Load {
                is_waiting: !operations.running.is_empty(),
                has_plugins_since: operations.last_plugin_added,
            },
            _ => Load::default(),
        }
    }

    /// Ends the plan's current and future waits.
    pub fn cancel(&self) {
        if let Some(shared) = &self.0 {
            shared.cancellation.cancel();
        }
    }

    /// Returns whether the plan was cancelled.
    pub fn is_cancelled(&self) -> bool {
        (self.0.as_ref()).is_some_and(|shared| shared.cancellation.is_cancelled())
    }

    /// Awaits `future`, but drops it as soon as the plan is cancelled.
    ///
    /// # Errors
    ///
    /// Fails if the plan is cancelled first. If it already was, `future` is never polled.
    pub async fn unless_cancelled<F: Future>(&self, future: F) -> Result<F::Output, Cancelled> {
        match &self.0 {
            Some(shared) => {
                (shared.cancellation.run_until_cancelled(future).await).ok_or(Cancelled)
            }
            None => Ok(future.await),
        }
    }

    /// Returns what is running now. The cost does not depend on the size of the plan.
    pub fn snapshot(&self) -> Snapshot {
        let Some(operations) = self.operations() else {
            return Snapshot::default();
        };
        if let Some((_, relayed)) = &operations.relayed {
            return relayed.clone();
        }
        Snapshot {
            running: Vec::from_iter(operations.running.values().take(MAX_LISTED).cloned()),
            running_count: operations.running.len() as u64,
            finished_reads: operations.finished_reads,
        }
    }

    fn operations(&self) -> Option<MutexGuard<'_, Operations>> {
        let operations = self.0.as_ref()?.operations.lock();
        Some(operations.unwrap_or_else(PoisonError::into_inner))
    }
}

/// Starts an operation of the [current](Activity::current) activity.
pub fn begin(description: impl fmt::Display) -> Operation {
    Activity::current().begin(description)
}

/// Awaits `future`, unless the [current](Activity::current) activity is cancelled.
///
/// # Errors
///
/// See [`Activity::unless_cancelled`].
pub async fn unless_cancelled<F: Future>(future: F) -> Result<F::Output, Cancelled> {
    Activity::current().unless_cancelled(future).await
}

impl Operation {
    /// Shows the report of another member instead of the own operations, until this operation ends.
    pub fn relay(&self, report: Snapshot) {
        if let Some(mut operations) = self.activity.operations() {
            operations.relayed = Some((self.id, report));
        }
    }
}

impl Drop for Operation {
    fn drop(&mut self) {
        if let Some(mut operations) = self.activity.operations() {
            operations.running.remove(&self.id);
            operations.relayed.take_if(|(id, _)| *id == self.id);
            operations.finished_reads += u64::from(self.kind == Kind::Read);
            operations.starts -= usize::from(self.kind == Kind::Start);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn snapshot_lists_oldest_operations_and_counts_finished_reads() {
        let activity = Activity::recording();
        let start = activity.sync_scope(|| begin("starting"));
        let mut reads = Vec::from_iter((0..5).map(|index| activity.begin_read(index)));
        drop((start, reads.remove(1)));
        let expected = Snapshot {
            running: ["reading 0", "reading 2", "reading 3"]
                .map(Into::into)
                .into(),
            running_count: 4,
            finished_reads: 1,
        };
        assert_eq!(activity.snapshot(), expected);
    }

    #[test]
    fn plan_waits_during_an_operation_unless_it_starts_a_plugin() {
        let activity = Activity::recording();
        assert!(!activity.load().is_waiting);
        let _read = activity.begin_read("a");
        let start = activity.begin_start("starting");
        activity.add_plugin(ProcessId::of(std::process::id().cast_signed()).unwrap());
        assert_eq!(activity.load(), Load::default());
        drop(start);
        let load = activity.load();
        assert!(load.is_waiting && load.has_plugins_since.is_some());
    }

    #[tokio::test]
    async fn cancellation_ends_running_and_later_waits() {
        let activity = Activity::recording();
        let wait = activity.scope(unless_cancelled(std::future::pending::<()>()));
        let (waited, ()) = tokio::join!(wait, async { activity.cancel() });
        assert_eq!(waited, Err(Cancelled));
        assert_eq!(activity.unless_cancelled(async {}).await, Err(Cancelled));
    }

    #[test]
    fn relayed_report_ends_with_its_operation() {
        let (activity, other) = (Activity::recording(), Activity::recording());
        let (waiting, _read) = (activity.begin("waiting"), other.begin_read("a"));
        waiting.relay(other.snapshot());
        assert_eq!(activity.snapshot().running, ["reading a"]);
        drop(waiting);
        assert_eq!(activity.snapshot(), Snapshot::default());
    }
}
