//! Counts the stacks and resources of a namespace, and checks them against the policy's limits.

use anneal_statemachine::StateMachine;
use anneal_statemachine::command::Difference;
use anneal_statemachine::id::StackId;

use crate::policy::Policy;
use crate::violation::Violation;

/// The number of stacks and resources in a namespace, for comparison with the policy's limits.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Usage {
    /// The number of stacks, including stacks that are being deleted.
    pub stacks: u64,
    /// Total number of resources, counted in the latest revision of each stack.
    pub resources: u64,
    pub running_actions: u64,
}

impl Usage {
    pub fn of(state: &StateMachine, namespace: &str) -> Self {
        let mut usage = Self::default();
        for stack in state.stacks_after(namespace, "") {
            usage.stacks += 1;
            usage.resources += declared_resources(state, stack);
            usage.running_actions += state.running_in(stack);
        }
        usage
    }
}

fn declared_resources(state: &StateMachine, stack: StackId) -> u64 {
    // While a large change is being applied in steps, the stack's cached counts are out of date.
    // Count the declarations directly.
    if state.has_pending_changes(stack) {
        let declared = state.declared_after(stack, None);
        return declared.filter_map(|(_, row)| row?.definition).count() as u64;
    }
    let counts = state.stack(stack).map(|view| view.counts);
    counts.map_or(0, |counts| counts.total() - counts.unwanted)
}

impl Policy {
    /// Returns whether the policy limits the number of stacks or resources, or their size.
    pub fn limits_size(&self) -> bool {
        self.max_stacks.is_some()
            || self.max_resources.is_some()
            || self.max_storage_bytes.is_some()
    }

    /// Returns how many resources the namespace has outside `stack`, and how many `stack` may have.
    /// A stack may always keep its current size.
    pub fn room_for(&self, state: &StateMachine, stack: Option<StackId>) -> Option<(u64, u64)> {
        let limit = self.max_resources?;
        let own = stack.map_or(0, |stack| declared_resources(state, stack));
        let others = Usage::of(state, self.namespace()).resources - own;
        Some((others, limit.saturating_sub(others).max(own)))
    }

    /// Checks the limits for a change to `stack`, or for a new stack. A change that does not raise a
    /// total always passes, so that a namespace above a lowered limit can still be maintained.
    pub fn check_growth(
        &self,
        state: &StateMachine,
        stack: Option<StackId>,
        difference: &Difference,
    ) -> Result<(), Violation> {
        if !self.limits_size() {
            return Ok(());
        }
        let usage = Usage::of(state, self.namespace());
        if stack.is_none() {
            self.check_stacks(usage.stacks + 1)?;
        }
        let set = || difference.set.iter();
        let names = set().map(|it| &it.name).chain(&difference.remove);
        let before = names.filter_map(|name| state.declared(stack?, name)?.definition);
        let after = set().filter(|it| it.definition.is_some());
        match after.count().saturating_sub(before.count()) {
            0 => Ok(()),
            added => self.check_resources(usage.resources + added as u64),
        }
    }
}
