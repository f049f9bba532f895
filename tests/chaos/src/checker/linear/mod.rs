//! Linearizability checker. A history is linearizable if its operations can be ordered, each
//! between its call and its return, so that every response matches a sequential model.
//!
//! This module knows nothing about stacks. A [`Model`] defines the sequential behaviour.

mod counterexample;
mod search;

pub use counterexample::minimal_counterexample;
pub use search::{Budget, check};

use std::{fmt::Debug, hash::Hash};

/// The sequential specification of an object.
pub trait Model {
    /// The object's state between two operations.
    type State: Clone + Eq + Hash + Debug;
    /// A request together with its response.
    type Operation;

    /// Returns the initial state.
    fn initial_state(&self) -> Self::State;

    /// Returns every state that can result from applying `operation` to `state`.
    ///
    /// `operation` includes the response that the client received. The result is empty if that
    /// response is impossible in `state`. The result can have several states if the modelled object
    /// also changes without a request.
    fn step(&self, state: &Self::State, operation: &Self::Operation) -> Vec<Self::State>;
}

/// An operation in a history, with its call and return times.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry<O> {
    /// When the operation was called, in nanoseconds on a monotonic clock.
    pub called_ns: u64,
    /// When the operation returned. If `None`, the outcome is unknown: the operation may have taken
    /// effect at any time after the call, or never.
    pub returned_ns: Option<u64>,
    /// The request and its response.
    pub operation: O,
}

/// The result of a linearizability check.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Linearizability {
    /// The history is linearizable.
    Ok,
    /// The history is not linearizable.
    Illegal,
    /// The search exceeded its budget.
    Undecided,
}

#[cfg(test)]
pub(super) mod register {
    //! A register model for testing the search.

    use super::{Entry, Model};

    #[derive(Clone, Debug, PartialEq, Eq)]
    pub(crate) enum RegisterOp {
        Wrote(u64),
        Read(u64),
        /// Increments the register and returns the previous value.
        Added(u64),
    }

    /// A model of a single integer that can be read and written. To test spontaneous state changes,
    /// the value 13 may turn into 0 at any time.
    pub(crate) struct Register;

    impl Model for Register {
        type State = u64;
        type Operation = RegisterOp;

        fn initial_state(&self) -> u64 {
            0
        }

        fn step(&self, state: &u64, operation: &RegisterOp) -> Vec<u64> {
            let mut before = vec![*state];
            if *state == 13 {
                before.push(0);
            }
            before.retain(
                |state| !matches!(operation, RegisterOp::Read(seen) | RegisterOp::Added(seen) if seen != state),
            );
            let after = before.into_iter().map(|state| match operation {
                RegisterOp::Wrote(new) => *new,
                RegisterOp::Read(_) => state,
                RegisterOp::Added(_) => state + 1,
            });
            after.collect()
        }
    }

    pub(crate) fn known(
        called_ns: u64,
        returned_ns: u64,
        operation: RegisterOp,
    ) -> Entry<RegisterOp> {
        Entry {
            called_ns,
            returned_ns: Some(returned_ns),
            operation,
        }
    }

    pub(crate) fn unknown(called_ns: u64, operation: RegisterOp) -> Entry<RegisterOp> {
        Entry {
            called_ns,
            returned_ns: None,
            operation,
        }
    }
}
