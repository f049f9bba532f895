//! How much the state holds.

use anneal_statemachine::StateMachine;

/// Of all stacks together.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Totals {
    pub stacks: u64,
    pub resources: u64,
    /// Actions in flight.
    pub running: u64,
}

impl Totals {
    pub fn of(state: &StateMachine) -> Self {
        let mut totals = Self::default();
        for stack in state.stacks().filter(|stack| stack.row.named) {
            totals.stacks += 1;
            totals.resources += stack.counts.total();
            totals.running += stack.running;
        }
        totals
    }
}
