//! The reference model's rules for plans that specify the order of their actions.

use anneal_statemachine::command::{ConsentScope, PlannedStep, StepActions};
use anneal_statemachine::row::{AppliedPlan, PendingStep, ReportedDrift};

use super::*;

impl<'a> ReferenceModel<'a> {
    fn plan(&self, resource: ResourceId) -> Option<&'a AppliedPlan> {
        self.stack_of(resource)?.consent.plan.as_deref()
    }

    fn steps(&self, resource: ResourceId) -> &'a [PlannedStep] {
        self.plan(resource).map_or(&[], |plan| &plan.order)
    }

    /// Returns whether the last applied plan told Anneal to skip this instance. A skipped instance
    /// is not updated when the values that it references change. The skip ends when the resource's
    /// own definition changes.
    pub fn is_skipped(&self, instance: InstanceId) -> bool {
        let row = self.instances[&instance];
        let plan = self.plan(row.resource);
        plan.is_some_and(|plan| plan.skipped.contains(&instance))
            && self.target_definition(row.resource).map(|it| it.0) == Some(row.definition)
    }

    /// Returns whether the last plan left the instance out. With permits, such an instance counts
    /// as up to date whatever work is pending for it.
    pub fn is_left_alone(&self, instance: InstanceId) -> bool {
        let plan = self.plan(self.instances[&instance].resource);
        self.has_permits() && plan.is_some_and(|plan| plan.skipped.contains(&instance))
    }

    /// Returns whether the instance would be deleted if the last plan had not left it out.
    pub fn is_deletion_postponed(&self, instance: InstanceId) -> bool {
        let row = self.instances[&instance];
        self.is_left_alone(instance)
            && self.is_idle_and_present(instance)
            && (row.delete_begun || row.role != Role::Current || !self.is_desired(row.resource))
    }

    /// Returns whether the instance must be replaced because its create failed.
    pub fn is_tainted(&self, instance: InstanceId) -> bool {
        self.instances[&instance].tainted && !self.is_left_alone(instance)
    }

    /// Returns whether a `DeleteFirst` step of the plan deletes the instance, ahead of the creates
    /// and updates in later steps.
    pub fn is_deleted_first(&self, instance: InstanceId) -> bool {
        let row = self.instances[&instance];
        let lists = |step: &PlannedStep| matches!(&step.actions, StepActions::DeleteFirst(ids) if ids.contains(&instance));
        if !self.steps(row.resource).iter().any(lists) || self.is_never_deleted(instance) {
            return false;
        }
        let is_replaced = row.drift == Some(ReportedDrift::Replaced)
            && row.fingerprint.is_none()
            && !self.is_left_alone(instance)
            && !self.is_protected(row.resource)
            && !self.policy(row.resource).restricted.replace;
        is_replaced
            || self.is_tainted(instance)
            || row.delete_begun
            || row.role != Role::Current
            || !self.is_desired(row.resource)
    }

    /// Returns whether the resource's create or update must wait for an earlier step of the stack's
    /// plan.
    pub fn apply_awaits_step(&self, resource: ResourceId) -> bool {
        let current = self.current.get(&resource);
        let is_unknown =
            current.is_some_and(|it| self.instances[it].observed == ObservedState::Unknown);
        let name = &self.resources[&resource].name;
        let lists = |it: &StepActions| matches!(it, StepActions::Apply(all) if all.contains(name));
        let is_deferred = self.steps(resource).iter().any(|step| lists(&step.actions))
            && (self.stack_of(resource))
                .is_some_and(|row| row.deferred_resources.contains(&resource));
        !is_unknown
            && (is_deferred || self.awaits_step(resource, lists) || self.awaits_group(resource))
    }

    /// Returns whether a deletion in the group of the resource's step can still run.
    pub fn awaits_group(&self, resource: ResourceId) -> bool {
        let (steps, row) = (self.steps(resource), self.resources[&resource]);
        let lists = |step: &&PlannedStep| matches!(&step.actions, StepActions::Apply(all) if all.contains(&row.name));
        let Some(own) = steps.iter().find(lists).filter(|step| step.group != 0) else {
            return false;
        };
        let mut members = steps.iter().filter(|step| step.group == own.group);
        self.is_staging(row.stack)
            || members.any(|step| {
                self.first_deletions(step).any(|id| !self.is_stuck(id))
                    && !self.is_stalled(steps, step)
            })
    }

    fn first_deletions(&self, step: &PlannedStep) -> impl Iterator<Item = InstanceId> {
        let ids = match &step.actions {
            StepActions::DeleteFirst(ids) => &ids[..],
            _ => &[],
        };
        let exists = |id: &InstanceId| self.instances.contains_key(id);
        (ids.iter().copied().filter(exists)).filter(|id| self.is_deleted_first(*id))
    }

    fn is_stuck(&self, instance: InstanceId) -> bool {
        self.instances[&instance].on_hold || self.has_failed(RetrySubject::Instance(instance))
    }

    /// Returns whether `step` waits for a deletion that is stuck, directly or indirectly.
    fn is_stalled(&self, steps: &[PlannedStep], step: &PlannedStep) -> bool {
        let mut earlier = step.after.iter().map(|at| &steps[*at as usize]);
        earlier.any(|earlier| {
            (self.first_deletions(earlier))
                .any(|id| self.is_stuck(id) || self.is_stalled(steps, earlier))
        })
    }

    fn is_staging(&self, stack: StackId) -> bool {
        let is_plan = |step: &PendingStep| matches!(step, PendingStep::ApplyStage { consent, .. } if *consent == ConsentScope::Plan);
        self.has_permits() && self.stacks[&stack].queue.iter().any(is_plan)
    }

    /// Returns whether the instance's deletion must wait for an earlier step of the stack's plan.
    pub fn delete_awaits_step(&self, instance: InstanceId) -> bool {
        let row = self.instances[&instance];
        let is_urgent = || {
            let is_in_the_way = match row.role {
                Role::Current => row.delete_begun || row.tainted,
                Role::Deposed {
                    before_successor, ..
                } => before_successor,
            };
            is_in_the_way || self.is_cascade_deleted(instance) || self.holds_needed_name(instance)
        };
        self.awaits_step(row.resource, |actions| match actions {
            StepActions::DeleteFirst(ids) => ids.contains(&instance),
            StepActions::DeleteLast(ids) => ids.contains(&instance) && !is_urgent(),
            StepActions::Apply(_) => false,
        })
    }

    /// Returns the resources whose actions must finish before the stack's plan may delete an
    /// instance of `resource`. Considers only deletions in the plan's `DeleteLast` steps.
    pub fn delays_last_deletion(&self, resource: ResourceId) -> Vec<ResourceId> {
        let (steps, stack) = (self.steps(resource), self.resources[&resource].stack);
        let unfinished = |step: &PlannedStep| -> Vec<ResourceId> {
            match &step.actions {
                StepActions::DeleteFirst(ids) | StepActions::DeleteLast(ids) => ids
                    .iter()
                    .filter(|id| self.instances.contains_key(*id) && self.is_obsolete(**id))
                    .map(|id| self.instances[id].resource)
                    .collect(),
                StepActions::Apply(names) => names
                    .iter()
                    .filter_map(|name| self.names.get(&(stack, name.clone())).copied())
                    .filter(|id| self.is_desired(*id) && !self.settled[id])
                    .collect(),
            }
        };
        steps
            .iter()
            .filter(|step| matches!(step.actions, StepActions::DeleteLast(_)))
            .filter(|step| unfinished(step).contains(&resource))
            .flat_map(|step| &step.after)
            .flat_map(|at| unfinished(&steps[*at as usize]))
            .collect()
    }

    fn awaits_step(&self, resource: ResourceId, selects: impl Fn(&StepActions) -> bool) -> bool {
        let (steps, stack) = (self.steps(resource), self.resources[&resource].stack);
        let own = steps.iter().filter(|step| selects(&step.actions));
        let mut awaited = own.flat_map(|step| &step.after);
        let is_staging = self.is_staging(stack);
        awaited.any(|at| is_staging || self.is_unfinished(stack, &steps[*at as usize].actions))
    }

    fn is_unfinished(&self, stack: StackId, actions: &StepActions) -> bool {
        let exists = |id: &&InstanceId| self.instances.contains_key(id);
        match actions {
            StepActions::DeleteFirst(ids) => {
                (ids.iter().filter(exists)).any(|id| self.is_deleted_first(*id))
            }
            StepActions::DeleteLast(ids) => {
                (ids.iter().filter(exists)).any(|id| self.is_obsolete(*id))
            }
            StepActions::Apply(names) => names
                .iter()
                .filter_map(|name| self.names.get(&(stack, name.clone())))
                .any(|id| self.is_desired(*id) && !self.settled[id]),
        }
    }
}
