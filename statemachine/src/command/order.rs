//! The order that a reviewed plan requires between its actions, beyond the order that follows from
//! the dependencies of the new revision.

use crate::id::{InstanceId, Text};

/// Actions that start together, once certain earlier steps of the plan have finished.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PlannedStep {
    pub actions: StepActions,
    /// The positions of the earlier steps to wait for. Any step can wait for a
    /// [`StepActions::DeleteFirst`], but only a [`StepActions::DeleteLast`] can wait for other steps.
    pub after: Vec<u32>,
}

/// The actions of a [`PlannedStep`]. A step only orders actions: an instance is deleted only if the
/// change removes or replaces the instance.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum StepActions {
    /// Deletions that wait neither for dependents to be updated, nor for the dependencies of a
    /// replacement to settle.
    DeleteFirst(Vec<InstanceId>),
    /// The creates and updates of the named resources. The step has finished when the resources are
    /// settled.
    Apply(Vec<Text>),
    /// Deletions that also wait until no other instance depends on the instance.
    DeleteLast(Vec<InstanceId>),
}

impl PlannedStep {
    pub(crate) fn deletes_first(&self) -> bool {
        matches!(self.actions, StepActions::DeleteFirst(_))
    }
}
