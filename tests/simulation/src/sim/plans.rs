//! Simulates plans that specify which actions to run and in which order. The order is random, so it
//! often contradicts the dependencies. The stack must converge nevertheless.

use anneal_statemachine::command::{
    Change, Consent, Difference, PlannedActions, PlannedStep, StepActions,
};
use anneal_statemachine::id::{InstanceId, StackId};
use anneal_statemachine::level::Feature;

use crate::invariants::Violation;
use crate::reference::ReferenceModel;
use crate::rng::SimRng;
use crate::sim::Sim;
use crate::sim::permits::complete_plan;
use crate::users::{ExpectedDeclaration, stack_named};

/// Number of steps in each phase of a plan.
const STEPS_PER_PHASE: u64 = 3;

/// Generates a random plan for the stack, by choosing instances to destroy, update, skip, restore
/// or replace.
pub(super) fn random_actions(
    model: &ReferenceModel,
    stack: StackId,
    rng: &mut SimRng,
) -> PlannedActions {
    let mut actions = PlannedActions::default();
    let instances = model.instances.iter();
    let instances = instances.filter(|(_, row)| model.resources[&row.resource].stack == stack);
    let mut all = Vec::new();
    for (id, row) in instances {
        let is_restorable = row.is_restorable_by_plan() && !model.in_flight(*id);
        let choices = [
            (&mut actions.destroy, 40),
            (&mut actions.update, 10),
            (&mut actions.skip, 20),
            (&mut actions.restore, 50 * u64::from(is_restorable)),
            (
                &mut actions.replace,
                25 * u64::from(!model.is_protected(row.resource)),
            ),
        ];
        for (list, percent) in choices {
            list.extend(rng.percent(percent).then_some(*id));
        }
        all.push(*id);
    }
    actions.order = random_steps(model, stack, &all, rng);
    actions
}

fn random_steps(
    model: &ReferenceModel,
    stack: StackId,
    instances: &[InstanceId],
    rng: &mut SimRng,
) -> Vec<PlannedStep> {
    let mut steps = Vec::new();
    for at in 0..3 * STEPS_PER_PHASE {
        let some = instances.iter().copied().filter(|_| rng.percent(20));
        let actions = match at / STEPS_PER_PHASE {
            0 => StepActions::DeleteFirst(some.collect()),
            1 => {
                let names = model.names.keys();
                let names = names.filter(|(of, _)| *of == stack && rng.percent(30));
                StepActions::Apply(names.map(|(_, name)| name.clone()).collect())
            }
            _ => StepActions::DeleteLast(some.collect()),
        };
        let after = Vec::from_iter((0..=at as u32).filter(|_| rng.percent(60)));
        // Drawing no number keeps the histories of recorded seeds.
        let group = u32::from(model.has_step_groups()) * (after.len() as u32 % 3);
        steps.push(PlannedStep {
            actions,
            after,
            group,
        });
    }
    steps
}

impl Sim {
    /// Records in the coverage statistics which plan features the current state exercises, such as
    /// a delete that waits for an earlier step.
    pub(super) fn record_plan_coverage(&mut self) {
        if !self.config.dictated_actions {
            return;
        }
        let model = self.reference();
        let mut labels = Vec::new();
        for (id, row) in &model.instances {
            let (is_obsolete, is_settled) = (model.is_obsolete(*id), model.settled[&row.resource]);
            let is_outdated = row.fingerprint != model.desired_fingerprint(row.resource);
            let events = [
                (
                    model.is_deleting(*id) && model.is_deleted_first(*id),
                    "a plan deletes an instance first",
                ),
                (
                    is_obsolete && model.delete_awaits_step(*id),
                    "a delete waits for a step",
                ),
                (
                    !is_obsolete && !is_settled && model.apply_awaits_step(row.resource),
                    "an update waits for a step",
                ),
                (
                    !is_obsolete && is_settled && is_outdated,
                    "a skipped instance is not updated",
                ),
                (
                    !is_obsolete && !is_settled && model.awaits_group(row.resource),
                    "an update waits for its group",
                ),
                (model.is_deletion_postponed(*id), "a deletion is postponed"),
            ];
            labels.extend(events.into_iter().filter(|it| it.0).map(|it| it.1));
        }
        for label in labels {
            self.coverage.record(label);
        }
    }

    /// Returns whether this run may submit plans that list the exact actions to run, as Terraform
    /// plans do. Requires `config.dictated_actions` and a feature level that supports such plans.
    pub(super) fn dictates_actions(&self) -> bool {
        self.config.dictated_actions && self.reference().level >= Feature::Configurations.since()
    }

    /// Finds a stack whose last plan skipped some instances, and applies an empty plan to that
    /// stack. This clears the skip list, so the instances can converge. Returns `false` if no stack
    /// has skipped instances.
    pub(super) fn plan_skipped_instances(&mut self) -> Result<bool, Violation> {
        let model = self.reference();
        let stack = model.stacks.values().find(|row| {
            let plan = row.consent.plan.as_ref();
            row.owns_name && !row.deleting && plan.is_some_and(|plan| !plan.skipped.is_empty())
        });
        let Some((stack, base)) = stack.map(|row| (row.name.to_string(), row.revision)) else {
            return Ok(false);
        };
        let blueprint = stack_named(&model, &stack).map(|id| self.users.blueprint_at(id, base));
        let difference = Difference {
            consent: if model.has_permits() {
                complete_plan(&model, &stack)
            } else {
                Consent::Actions(Box::default())
            },
            ..Difference::new(Consent::TEMPLATE)
        };
        let (change, wall_ms) = (Change::Update { base, difference }, self.wall_ms());
        let entry = self.users.change(&stack, change, wall_ms);
        self.submit(vec![entry], &ExpectedDeclaration { stack, blueprint })?;
        Ok(true)
    }
}
