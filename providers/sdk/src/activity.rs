//! Tracks what a plan is reading or waiting for.
//!
//! Like the [`Sandbox`](crate::Sandbox), the [`Activity`] of a plan is a task-local value, which a
//! new task or thread does not inherit. Users see the descriptions of operations, so a description
//! may name an address but never a value.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// Maximum number of operations that a [`Snapshot`] describes. A status line has room for few.
const MAX_LISTED: usize = 3;

tokio::task_local! {
    static CURRENT: Activity;
}

/// The running operations of one plan. Clones share them. The default value records nothing.
#[derive(Clone, Default)]
pub struct Activity(Option<Arc<Mutex<Operations>>>);

#[derive(Default)]
struct Operations {
    next_id: u64,
    /// The descriptions by id, and therefore oldest first.
    running: BTreeMap<u64, String>,
    finished_reads: u64,
    /// The last report of the member that performs the operation with this id.
    relayed: Option<(u64, Snapshot)>,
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
    is_read: bool,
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
            is_read: false,
        }
    }

    /// Starts the read of the object or data source at `address`.
    pub fn begin_read(&self, address: impl fmt::Display) -> Operation {
        let mut operation = self.begin(format_args!("reading {address}"));
        operation.is_read = true;
        operation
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
        let operations = self.0.as_ref()?.lock();
        Some(operations.unwrap_or_else(PoisonError::into_inner))
    }
}

/// Starts an operation of the [current](Activity::current) activity.
pub fn begin(description: impl fmt::Display) -> Operation {
    Activity::current().begin(description)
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
            operations.finished_reads += u64::from(self.is_read);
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
    fn relayed_report_ends_with_its_operation() {
        let (activity, other) = (Activity::recording(), Activity::recording());
        let (waiting, _read) = (activity.begin("waiting"), other.begin_read("a"));
        waiting.relay(other.snapshot());
        assert_eq!(activity.snapshot().running, ["reading a"]);
        drop(waiting);
        assert_eq!(activity.snapshot(), Snapshot::default());
    }
}
