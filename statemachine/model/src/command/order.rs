//! Extra ordering constraints between the actions of a reviewed plan. They apply in addition to the
//! dependencies between the resources of the new revision.

use crate::id::{InstanceId, Text};

/// Actions that start together, once certain earlier steps of the plan have finished.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PlannedStep {
    pub actions: StepActions,
    /// The indexes in `PlannedActions::order` of the earlier steps to wait for. A
    /// [`StepActions::DeleteLast`] can wait for any kind of step. Other steps can wait only for a
    /// [`StepActions::DeleteFirst`].
    pub after: Vec<u32>,
    /// A [`StepActions::Apply`] also waits until every [`StepActions::DeleteFirst`] of its group has
    /// ended or is blocked, successful or not. 0 is no group. Requires feature level 4.
    pub group: u32,
}

/// The actions of a [`PlannedStep`].
///
/// Steps only order actions that would happen anyway. For example, an instance in `DeleteFirst` is
/// deleted only if the change also removes or replaces that instance.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum StepActions {
    /// Deletes these instances without waiting for any create or update. An ordinary deletion would
    /// wait for the instance's dependents to be updated, or for its replacement's dependencies to
    /// be ready.
    DeleteFirst(Vec<InstanceId>),
    /// Creates or updates the named resources. The step finishes when all these resources are
    /// settled.
    Apply(Vec<Text>),
    /// Deletes these instances. Each deletion waits for the steps in `after`, and also until the
    /// instance has no dependents left.
    DeleteLast(Vec<InstanceId>),
}

impl PlannedStep {
    /// Creates a step without a group.
    pub fn new(actions: StepActions, after: Vec<u32>) -> Self {
        Self {
            actions,
            after,
            group: 0,
        }
    }

    pub fn awaits_group(&self) -> bool {
        self.group != 0 && matches!(self.actions, StepActions::Apply(_))
    }

    /// Returns whether the step may have to wait for another step.
    pub fn is_ordered(&self) -> bool {
        !self.after.is_empty() || self.awaits_group()
    }

    pub fn deletes_first(&self) -> bool {
        matches!(self.actions, StepActions::DeleteFirst(_))
    }
}
