//! The interface through which a test replaces the simulated leader with the real dispatcher.

use anneal_statemachine::StateMachine;
use anneal_statemachine::command::AssignItem;
use anneal_statemachine::outcome::{Applied, Assigned, Refusal};

use crate::laws::Broken;

/// A leader's mind. What it remembers of batches under way is in the order in which it decided them.
pub trait Leads {
    /// Takes over: whatever another one has proposed is committed, or lost.
    fn elected(&mut self, machine: &StateMachine);
    /// The next batch; empty if there is nothing to give.
    fn decide(&mut self, machine: &StateMachine, now_ms: u64) -> Vec<AssignItem>;
    /// The oldest batch under way was answered.
    fn decided(
        &mut self,
        machine: &StateMachine,
        answers: Vec<Result<Assigned, Refusal>>,
        now_ms: u64,
    );
    /// An entry was applied.
    fn applied(&mut self, machine: &StateMachine, applied: &Applied, now_ms: u64);
    /// How long until it would decide otherwise although nothing happens.
    fn wait_ms(&mut self, now_ms: u64) -> Option<u64>;
    /// What must hold of what engines have.
    fn check(&self, machine: &StateMachine) -> Result<(), Broken>;
}
