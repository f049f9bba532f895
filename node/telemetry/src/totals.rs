//! Cluster-wide counts of stacks, resources and running actions.

use anneal_statemachine::StateMachine;

/// Totals across all stacks.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Totals {
    pub stacks: u64,
    pub resources: u64,
    /// Number of actions in flight.
    pub running: u64,
}

impl Totals {
    pub fn of(state: &StateMachine) -> Self {
        let mut totals = Self::default();
        for stack in state.stacks().filter(|stack| stack.row.owns_name) {
            totals.stacks += 1;
            totals.resources += stack.counts.total();
            totals.running += stack.running;
        }
        totals
    }
}
