//! Enforces a namespace's policy while work is selected: actions run only on engines of the
//! namespace's pool, and only up to its concurrency limit.

use std::collections::BTreeSet;

use anneal_policy::{POOL_LABEL, Policy};
use anneal_statemachine::StateMachine;
use anneal_statemachine::id::{StackId, Text};

use super::Selector;

/// The limits that a namespace's policy places on assigning a stack's work.
#[derive(Default)]
pub(super) struct TurnPolicy {
    /// The label, as `(key, value)`, that an engine must have to run the namespace's actions.
    pub(super) pool_label: Option<(Text, Text)>,
    /// The number of actions that the namespace may still start, if limited.
    pub(super) free_slots: Option<u64>,
}

impl Selector {
    /// Returns the limits that the namespace's policy places on assigning this stack's work.
    ///
    /// `full` remembers the namespaces that are at their concurrency limit, to avoid counting their
    /// running actions again for each stack.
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
            // Add `stack` explicitly, because `stacks_after` may omit it. That method lists stacks
            // by name, and a stack that exists only to clean up orphaned objects is unnamed.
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
