//! Queries for the desired state of a stack's latest revision, as if all queued changes had been
//! applied. The results do not depend on how much of the queue has been processed.

use crate::StateMachine;
use crate::id::{RequestId, StackId, Text};
use crate::row::{DesiredRow, StagedRow};

impl StateMachine {
    /// Returns a resource's desired state in the latest revision.
    pub fn declared(&self, stack: StackId, name: &str) -> Option<&DesiredRow> {
        self.state.declared(self.state.stacks.get(&stack)?, name)
    }

    /// Iterates over resource names and their desired state in name order, starting after `after`
    /// if given.
    pub fn declared_after(
        &self,
        stack: StackId,
        after: Option<&Text>,
    ) -> impl Iterator<Item = (&Text, Option<&DesiredRow>)> {
        let stack = self.state.stacks.get(&stack);
        let declared = stack.map(|stack| self.state.declared_after(stack, after));
        declared.into_iter().flatten()
    }

    /// Returns whether `desired` depends on the resource named `other`, by reference or through
    /// `depends_on`.
    pub fn depends_on_name(&self, desired: &DesiredRow, other: &str) -> bool {
        let definition = desired
            .definition
            .map(|digest| self.state.catalogue.definition(digest));
        let mut referred = definition.iter().flat_map(|entry| &entry.references);
        desired.depends_on.iter().any(|name| &**name == other)
            || referred.any(|reference| &*reference.resource == other)
    }

    /// Returns the ids of the staged changes in a stack's queue, oldest first.
    pub fn stages_of(&self, stack: StackId) -> Vec<RequestId> {
        let stack = self.state.stacks.get(&stack);
        let stages = stack
            .into_iter()
            .flat_map(|found| self.state.stages_of(found));
        stages.map(|(id, _)| id).collect()
    }

    /// Iterates over the remaining items of a staged change after position `after`, in the order in
    /// which they are applied.
    pub fn staged_after(
        &self,
        stage: RequestId,
        after: Option<u32>,
    ) -> impl Iterator<Item = (u32, &StagedRow)> {
        let stage = self.state.stages.get(&stage).into_iter();
        stage.flat_map(move |stage| stage.after(after))
    }
}
