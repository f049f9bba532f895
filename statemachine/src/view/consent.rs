//! Queries about stateful objects and about actions that are waiting for an operator's approval.

use crate::StateMachine;
use crate::id::{InstanceId, StackId};
use crate::outcome::HoldReason;
use crate::rules::consent::is_stateful;
use crate::rules::hold::hold_reason;

impl StateMachine {
    /// Returns whether the instance exists and needs consent to be deleted or replaced.
    pub fn is_stateful(&self, id: InstanceId) -> bool {
        self.state.instances.contains_key(&id) && is_stateful(&self.state, id)
    }

    /// Returns why an action on the instance needs approval, or `None` if no action is held.
    pub fn hold_reason(&self, id: InstanceId) -> Option<HoldReason> {
        self.state.instances.get(&id)?;
        hold_reason(&self.state, id)
    }

    /// Returns a stack's instances that are waiting for an operator's approval, in id order. Only
    /// ids greater than `after` are included.
    pub fn held_after(
        &self,
        stack: StackId,
        after: InstanceId,
    ) -> impl Iterator<Item = (InstanceId, HoldReason)> {
        use std::ops::Bound::{Excluded, Unbounded};
        let stack = self.state.stacks.get(&stack).into_iter();
        let ids = stack.flat_map(move |stack| stack.held.range((Excluded(after), Unbounded)));
        ids.filter_map(|id| Some((*id, hold_reason(&self.state, *id)?)))
    }
}
