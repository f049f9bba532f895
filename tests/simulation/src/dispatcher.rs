//! A trait that lets a test replace the simulated leader with the real dispatcher.

use anneal_statemachine::StateMachine;
use anneal_statemachine::command::AssignItem;
use anneal_statemachine::outcome::{Applied, AssignRejection, Assigned};

use crate::invariants::Violation;

/// A dispatcher that the simulation can drive. Batches are committed in the order in which `decide`
/// returned them.
pub trait SimDispatcher {
    /// Called after a leader change, when all of the previous leader's proposals are committed or
    /// lost.
    fn elected(&mut self, machine: &StateMachine);
    /// Returns the next batch of assignments, which is empty if no work can be assigned.
    fn decide(&mut self, machine: &StateMachine, now_ms: u64) -> Vec<AssignItem>;
    /// Called when a batch proposed by `decide` has been committed and applied. Batches are
    /// reported oldest first. `results` says whether each assignment was accepted.
    fn decided(
        &mut self,
        machine: &StateMachine,
        results: Vec<Result<Assigned, AssignRejection>>,
        now_ms: u64,
    );
    /// Called after each log entry is applied.
    fn applied(&mut self, machine: &StateMachine, applied: &Applied, now_ms: u64);
    /// Returns the time until the dispatcher's next timer fires, or `None` if no timer is set.
    fn wait_ms(&mut self, now_ms: u64) -> Option<u64>;
    /// Checks that the engines' assignments satisfy the dispatcher's invariants.
    fn check(&self, machine: &StateMachine) -> Result<(), Violation>;
}
