//! Tracks a stack's progress through the ordered steps of an applied plan. Records the unfinished
//! actions of each step, and which steps are waiting for earlier steps.

use crate::work::Work;
use anneal_model::command::{PlannedStep, StepActions};
use anneal_model::id::{InstanceId, Text};
use std::collections::{BTreeMap, BTreeSet};

/// Maps each instance and resource to its step in the applied plan, and tracks the progress of each
/// step. A step is identified by its index in the plan.
#[derive(Clone, Debug, Default)]
pub struct OrderIndex {
    pub instances: BTreeMap<InstanceId, usize>,
    pub resources: BTreeMap<Text, usize>,
    steps: Vec<StepProgress>,
}

#[derive(Clone, Debug, Default)]
struct StepProgress {
    pending: BTreeSet<Work>,
    /// The earlier steps that this step must wait for and that have not finished.
    blocked_by: BTreeSet<usize>,
    /// The steps that await this step.
    followers: Vec<usize>,
}

impl OrderIndex {
    /// Builds the index for the `steps` of a plan. The index initially contains no unfinished
    /// actions. `set_pending` adds them as each resource is evaluated.
    pub fn new(steps: &[PlannedStep]) -> OrderIndex {
        let mut index = OrderIndex::default();
        index.steps.resize_with(steps.len(), Default::default);
        let (mut instances, mut resources) = (Vec::new(), Vec::new());
        for (at, step) in steps.iter().enumerate() {
            match &step.actions {
                StepActions::DeleteFirst(ids) | StepActions::DeleteLast(ids) => {
                    instances.extend(ids.iter().map(|id| (*id, at)));
                }
                StepActions::Apply(names) => {
                    resources.extend(names.iter().map(|name| (name.clone(), at)));
                }
            }
            for earlier in &step.after {
                if let Some(earlier) = index.steps[..at].get_mut(*earlier as usize) {
                    earlier.followers.push(at);
                }
            }
        }
        // Sorting the nearly ordered lists is several times faster than inserting each key.
        index.instances = instances.into_iter().collect();
        index.resources = resources.into_iter().collect();
        index
    }

    /// If `step` is waiting for an earlier step, returns an unfinished action of the earlier step.
    /// Returns `None` if `step` may start.
    pub fn blocker(&self, step: usize) -> Option<Work> {
        let awaited = self.steps[step].blocked_by.first()?;
        self.steps[*awaited].pending.first().copied()
    }

    /// Marks `work` as pending or finished within `step`.
    ///
    /// Returns the later steps that became blocked or unblocked as a result.
    pub fn set_pending(&mut self, step: usize, work: Work, is_pending: bool) -> Vec<usize> {
        let pending = &mut self.steps[step].pending;
        let has_flipped = if is_pending {
            pending.insert(work) && pending.len() == 1
        } else {
            pending.remove(&work) && pending.is_empty()
        };
        if !has_flipped {
            return Vec::new();
        }
        let mut followers = self.steps[step].followers.clone();
        followers.retain(|follower| {
            let blocked_by = &mut self.steps[*follower].blocked_by;
            if is_pending {
                blocked_by.insert(step) && blocked_by.len() == 1
            } else {
                blocked_by.remove(&step) && blocked_by.is_empty()
            }
        });
        followers
    }
}
