//! Applies the engine pool and the concurrency limit of a namespace's policy to a selection.

use std::collections::BTreeSet;

use anneal_policy::{POOL_LABEL, Policy};
use anneal_statemachine::StateMachine;
use anneal_statemachine::id::{StackId, Text};

use super::Selector;

/// The constraints that a policy puts on one turn of a stack.
#[derive(Default)]
pub(super) struct TurnPolicy {
    /// The label that engines need.
    pub(super) pool_label: Option<(Text, Text)>,
    /// The number of actions that the namespace may still start, if limited.
    pub(super) free_slots: Option<u64>,
}

impl Selector {
    /// `full` avoids counting the actions of a namespace again for each of its waiting stacks.
    pub(super) fn turn_policy(
        &self,
        machine: &StateMachine,
        stack: StackId,
        full: &mut BTreeSet<Text>,
    ) -> TurnPolicy {
        let policy = Policy::of_stack(machine, stack);
        let free_slots = policy.max_concurrent_actions.map(|limit| {
            if full.contains(policy.namespace()) {
                return 0;
            }
            let pending = |id| self.pending_per_stack.get(&id).copied().unwrap_or(0);
            // A stack that only cleans up orphans has no name, and is not listed.
            let named = machine.stacks_after(policy.namespace(), "");
            let stacks = named.filter(|id| *id != stack).chain([stack]);
            limit.saturating_sub(stacks.map(|id| machine.running_in(id) + pending(id)).sum())
        });
        if free_slots == Some(0) {
            full.insert(policy.namespace().into());
        }
        TurnPolicy {
            pool_label: policy.pool.map(|pool| (POOL_LABEL.into(), pool.into())),
            free_slots,
        }
    }
}
