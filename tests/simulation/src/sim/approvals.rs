//! Simulates the events that determine whether Anneal has permission (consent) to destroy an
//! object: plans, automatic revisions, operator approvals and false drift reports.
//!
//! This module must not depend on how the state machine decides about consent.

use anneal_statemachine::command::{
    Approval, Change, CommandKind, Consent, DriftObservation, ObserveItem, Sender,
};
use anneal_statemachine::id::{InstanceId, StackId};
use anneal_statemachine::outcome::{HoldReason, Outcome};

use crate::invariants::{Violation, violated};
use crate::old_levels;
use crate::rng::SimRng;
use crate::sim::Sim;
use crate::sim::plans::random_actions;
use crate::users::stack_named;

impl Sim {
    /// Randomly marks a change as a whole template, a patch, an applied plan, a scaling signal or an
    /// automatic revision. Each kind has different permissions to destroy objects.
    ///
    /// A plan approves random instances, so it may approve more or fewer replacements than the
    /// change needs.
    pub fn choose_consent(&self, kind: &mut CommandKind, rng: &mut SimRng) {
        let change = match kind {
            CommandKind::ChangeStack(change) => change,
            CommandKind::CommitStaged(commit) => &mut commit.change,
            _ => return,
        };
        let (name, change) = (&change.name, &mut change.change);
        let (Change::Create { difference } | Change::Update { difference, .. }) = change else {
            return;
        };
        if let Some(options) = &mut difference.options {
            options.allow_destructive_repair = rng.percent(25);
        }
        let model = self.reference();
        let mut some = |percent| -> Vec<InstanceId> {
            let all = model.instances.keys().copied();
            all.filter(|_| rng.percent(percent)).collect()
        };
        let plan = Consent::Plan {
            approval: Approval {
                destroy: some(40),
                repair: some(20),
            },
            replace: some(5),
        };
        difference.consent = match rng.below(10) {
            0..=2 => plan,
            3 => Consent::Removals,
            4 | 5 => Consent::Withheld,
            6 => Consent::Submission,
            7 => Consent::Template(Sender::Heat),
            _ => Consent::TEMPLATE,
        };
        if self.dictates_actions()
            && let Some(stack) = stack_named(&model, name)
            && rng.percent(75)
        {
            difference.consent = Consent::Actions(Box::new(random_actions(&model, stack, rng)));
        }
        difference.automatic = matches!(difference.consent, Consent::Removals | Consent::Withheld);
    }

    /// Approves each action that is waiting for approval, with a probability of `percent` percent.
    /// Returns whether any action was approved.
    pub fn approve_held(&mut self, rng: &mut SimRng, percent: u64) -> Result<bool, Violation> {
        let stacks: Vec<StackId> = self.reference().stacks.keys().copied().collect();
        let mut has_approved = false;
        for stack in stacks {
            let mut approval = Approval::default();
            for (id, reason) in self.machine.state().held_after(stack, InstanceId(0)) {
                if reason != HoldReason::Protected && rng.percent(percent) {
                    self.coverage.record(coverage_label(&reason));
                    if reason.is_destructive() {
                        approval.destroy.push(id)
                    } else {
                        approval.repair.push(id)
                    }
                }
            }
            if approval == Approval::default() {
                continue;
            }
            has_approved = true;
            let listed = approval.destroy.clone();
            let request = self.next_request();
            let outcome = self.propose(CommandKind::Approve {
                request,
                stack,
                approval,
            })?;
            let model = self.reference();
            let is_held = |id: &InstanceId| model.instances.contains_key(id) && model.is_held(*id);
            if outcome != Outcome::Accepted || listed.iter().any(is_held) {
                let text = format!("{listed:?}: {outcome:?}");
                return violated("an approval releases the held action", text);
            }
        }
        Ok(has_approved)
    }

    /// Reports drift that does not exist: a changed object, a missing object, or an outage in which
    /// all objects seem to be missing.
    pub fn report_false_drift(&mut self, rng: &mut SimRng) -> Result<(), Violation> {
        let model = self.reference();
        let settled = model.current.iter().filter(|(id, _)| model.settled[id]);
        let mut items: Vec<ObserveItem> = settled
            .filter_map(|(_, instance)| self.check_drift(&model, *instance))
            .collect();
        let is_outage = rng.percent(15);
        if !is_outage {
            items = Vec::from_iter(rng.pick(&items).cloned());
        }
        let level = self.machine.state().feature_level();
        let has_edited_files = level >= old_levels::EDITED_FILES;
        let is_missing = is_outage || rng.percent(40);
        for item in &mut items {
            item.observation = DriftObservation::Changed {
                difference: "imagined".into(),
            };
            if has_edited_files && item.last_change % 4 == 0 {
                item.edited_file = Some("chart".into());
            }
            if is_missing {
                item.observation = DriftObservation::Vanished;
                self.world.deny(item.instance.0);
                self.coverage
                    .record("a drift check falsely finds no object");
            }
        }
        self.propose(CommandKind::Observe { items }).map(drop)
    }
}

fn coverage_label(reason: &HoldReason) -> &'static str {
    match reason {
        HoldReason::Replacement { .. } => "a held replacement is approved",
        HoldReason::Deletion => "a held deletion is approved",
        HoldReason::Cascade(_) => "a held cascade is approved",
        HoldReason::MassVanish => "a held recreation is approved",
        HoldReason::RecurringDrift | HoldReason::EditedFile { .. } => "a held repair is approved",
        HoldReason::Creation => "a held create is approved",
        HoldReason::Update { .. } => "a held update is approved",
        HoldReason::Missing | HoldReason::Vanished => {
            "the recreation of a missing object is approved"
        }
        HoldReason::Protected => unreachable!("no approval overrides protection"),
    }
}
