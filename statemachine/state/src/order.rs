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
    groups: BTreeMap<u32, Group>,
}

/// How far an action of a step has come.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Progress {
    Pending,
    /// The action is pending, but has failed or is on hold.
    Stuck,
    Finished,
}

/// The steps that share a [`PlannedStep::group`].
#[derive(Clone, Debug, Default)]
struct Group {
    /// The deletion steps that are [`Status::is_active`].
    active: BTreeSet<usize>,
    /// The steps that await those deletions.
    followers: Vec<usize>,
}

/// What other steps need to know about a step.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Status {
    is_pending: bool,
    /// The step cannot finish, because one of its actions, or of an awaited step, is stuck.
    is_stalled: bool,
    /// An action of the step can still run, now or after the awaited steps.
    is_active: bool,
}

#[derive(Clone, Debug, Default)]
struct StepProgress {
    pending: BTreeSet<Work>,
    /// The subset of `pending` that is [`Progress::Stuck`].
    stuck: BTreeSet<Work>,
    /// The earlier steps that this step must wait for and that have not finished.
    blocked_by: BTreeSet<usize>,
    /// The subset of `blocked_by` that is [`Status::is_stalled`].
    stalled_by: BTreeSet<usize>,
    /// The steps that await this step.
    followers: Vec<usize>,
    /// The group that awaits this step's deletions, or 0.
    member_of: u32,
    /// The group that this step awaits, or 0.
    awaited_group: u32,
    /// The status that `followers` and `member_of` reflect.
    announced: Status,
}

impl StepProgress {
    fn status(&self) -> Status {
        let (is_pending, may_start) = (!self.pending.is_empty(), self.stalled_by.is_empty());
        Status {
            is_pending,
            is_stalled: is_pending && !(may_start && self.stuck.is_empty()),
            is_active: may_start && self.pending.len() > self.stuck.len(),
        }
    }
}

fn set_member<T: Ord>(set: &mut BTreeSet<T>, value: T, is_member: bool) {
    if is_member {
        set.insert(value);
    } else {
        set.remove(&value);
    }
}

impl OrderIndex {
    /// Builds the index for the `steps` of a plan. The index initially contains no unfinished
    /// actions. `set_progress` adds them as each resource is evaluated.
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
            if step.awaits_group() {
                index.steps[at].awaited_group = step.group;
                index
                    .groups
                    .entry(step.group)
                    .or_default()
                    .followers
                    .push(at);
            } else if step.deletes_first() {
                index.steps[at].member_of = step.group;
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
        let own = &self.steps[step];
        if let Some(awaited) = own.blocked_by.first() {
            return self.steps[*awaited].pending.first().copied();
        }
        let awaited = &self.steps[*self.groups.get(&own.awaited_group)?.active.first()?];
        awaited.pending.difference(&awaited.stuck).next().copied()
    }

    fn may_start(&self, step: usize) -> bool {
        let own = &self.steps[step];
        let group = self.groups.get(&own.awaited_group);
        own.blocked_by.is_empty() && group.is_none_or(|group| group.active.is_empty())
    }

    /// Records the `progress` of `work` within `step`.
    ///
    /// Returns the other steps that became blocked or unblocked as a result.
    pub fn set_progress(&mut self, step: usize, work: Work, progress: Progress) -> Vec<usize> {
        let own = &mut self.steps[step];
        set_member(&mut own.pending, work, progress != Progress::Finished);
        set_member(&mut own.stuck, work, progress == Progress::Stuck);
        let (mut flipped, mut changed) = (Vec::new(), Vec::new());
        self.announce(step, &mut flipped, &mut changed);
        while let Some(step) = changed.pop() {
            self.announce(step, &mut flipped, &mut changed);
        }
        flipped
    }

    /// Passes a new status of `step` on. Adds the steps that start or stop waiting to `flipped`, and
    /// those whose own status may be new to `changed`.
    fn announce(&mut self, step: usize, flipped: &mut Vec<usize>, changed: &mut Vec<usize>) {
        let status = self.steps[step].status();
        if std::mem::replace(&mut self.steps[step].announced, status) == status {
            return;
        }
        for follower in self.steps[step].followers.clone() {
            let could_start = self.may_start(follower);
            let later = &mut self.steps[follower];
            set_member(&mut later.blocked_by, step, status.is_pending);
            set_member(&mut later.stalled_by, step, status.is_stalled);
            flipped.extend((could_start != self.may_start(follower)).then_some(follower));
            changed.push(follower);
        }
        if let Some(group) = self.groups.get_mut(&self.steps[step].member_of) {
            let was_idle = group.active.is_empty();
            set_member(&mut group.active, step, status.is_active);
            if was_idle != group.active.is_empty() {
                let is_free = |follower: &&usize| self.steps[**follower].blocked_by.is_empty();
                flipped.extend(group.followers.iter().filter(is_free));
            }
        }
    }
}
