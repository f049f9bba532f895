//! Restricts the dispatcher to the stacks that a client has asked this member to work on, and to
//! those that need not wait for the lock of a Terraform backend.
//!
//! A member that runs inside a CLI command finds the unfinished work of earlier commands in its
//! state. That work may have been interrupted on purpose, and may need other credentials.

use std::collections::BTreeSet;

use anneal_proto::stored::v1::Publication;
use anneal_statemachine::{StateMachine, id::StackId};
use prost::Message as _;
use tokio::sync::watch;

/// Returns whether `stack` publishes its state, and the `leadership` has yet to lock and read
/// the backend for the current revision. An earlier leader's lock may have been broken since.
pub(super) fn awaits_backend_lock(machine: &StateMachine, stack: StackId, leadership: u64) -> bool {
    let Some(record) = machine.publication(stack) else {
        return false;
    };
    let progress = Publication::decode(&*record.value).unwrap_or_default();
    machine.stack(stack).is_some_and(|view| {
        let is_locked =
            (progress.locked_by, progress.locked_revision) == (leadership, view.row.revision.0);
        view.row.options.publishes_state && !view.row.abandoning && !is_locked
    })
}

/// The set of stacks whose actions may be assigned. The set starts empty, and is not persisted.
/// Clones share the same set.
#[derive(Clone, Debug)]
pub struct StackGate(watch::Sender<BTreeSet<StackId>>);

impl Default for StackGate {
    fn default() -> Self {
        Self(watch::Sender::new(BTreeSet::new()))
    }
}

impl StackGate {
    /// Lets the dispatcher assign the actions of `stack` until the member stops.
    pub fn open(&self, stack: StackId) {
        self.0.send_if_modified(|stacks| stacks.insert(stack));
    }

    /// Returns whether the actions of `stack` may start.
    pub fn is_open(&self, stack: StackId) -> bool {
        self.0.borrow().contains(&stack)
    }

    /// Returns a receiver that is notified whenever the gate opens for another stack.
    pub(super) fn subscribe(&self) -> watch::Receiver<BTreeSet<StackId>> {
        self.0.subscribe()
    }
}
