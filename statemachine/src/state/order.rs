//! An index of the steps of a stack's plan, and of the work that each step still has to do.

use crate::command::{PlannedStep, StepActions};
use crate::id::{InstanceId, Text};
use crate::row::StackRow;
use crate::state::work::Work;
use std::collections::{BTreeMap, BTreeSet};

/// Steps are identified by their position in the plan.
#[derive(Clone, Debug, Default)]
pub(crate) struct OrderIndex {
    pub(crate) instances: BTreeMap<InstanceId, usize>,
    pub(crate) resources: BTreeMap<Text, usize>,
    steps: Vec<StepProgress>,
}

#[derive(Clone, Debug, Default)]
struct StepProgress {
    pending: BTreeSet<Work>,
    /// The awaited steps that have pending work.
    blocked_by: BTreeSet<usize>,
    /// The steps that await this step.
    followers: Vec<usize>,
}

impl StackRow {
    pub(crate) fn planned_steps(&self) -> &[PlannedStep] {
        self.consent.plan.as_ref().map_or(&[], |plan| &plan.order)
    }
}

impl OrderIndex {
    /// Returns an index without pending work. The rules add that work as they evaluate resources.
    pub(crate) fn new(steps: &[PlannedStep]) -> OrderIndex {
        let mut index = OrderIndex::default();
        index.steps.resize_with(steps.len(), Default::default);
        for (at, step) in steps.iter().enumerate() {
            match &step.actions {
                StepActions::DeleteFirst(ids) | StepActions::DeleteLast(ids) => {
                    index.instances.extend(ids.iter().map(|id| (*id, at)));
                }
                StepActions::Apply(names) => {
                    let names = names.iter().cloned();
                    index.resources.extend(names.map(|name| (name, at)));
                }
            }
            for earlier in &step.after {
                if let Some(earlier) = index.steps[..at].get_mut(*earlier as usize) {
                    earlier.followers.push(at);
                }
            }
        }
        index
    }

    /// Returns the first pending work that `step` waits for.
    pub(crate) fn blocker(&self, step: usize) -> Option<Work> {
        let awaited = self.steps[step].blocked_by.first()?;
        self.steps[*awaited].pending.first().copied()
    }

    /// Records whether `work` of `step` is pending. Returns the steps that became blocked or
    /// unblocked as a result.
    pub(crate) fn set_pending(&mut self, step: usize, work: Work, is_pending: bool) -> Vec<usize> {
        let pending = &mut self.steps[step].pending;
        let has_flipped = match is_pending {
            true => pending.insert(work) && pending.len() == 1,
            false => pending.remove(&work) && pending.is_empty(),
        };
        if !has_flipped {
            return Vec::new();
        }
        let mut followers = self.steps[step].followers.clone();
        followers.retain(|follower| {
            let blocked_by = &mut self.steps[*follower].blocked_by;
            match is_pending {
                true => blocked_by.insert(step) && blocked_by.len() == 1,
                false => blocked_by.remove(&step) && blocked_by.is_empty(),
            }
        });
        followers
    }
}
