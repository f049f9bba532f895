//! Simulates operators who abandon stacks, check stacks and mark objects unhealthy.
//!
//! This module must not depend on how the state machine handles these requests.

use anneal_statemachine::command::{Change, CommandKind};
use anneal_statemachine::id::{ResourceId, StackId, Text};
use anneal_statemachine::outcome::Outcome;
use anneal_statemachine::row::{ReportedDrift, StackActionResult};

use crate::invariants::{Violation, violated};
use crate::rng::SimRng;
use crate::sim::Sim;
use crate::users::ExpectedDeclaration;

impl Sim {
    pub fn run_stack_operation(&mut self, rng: &mut SimRng) -> Result<(), Violation> {
        let Some(stack) = self.random_stack(rng) else {
            return Ok(());
        };
        match rng.below(10) {
            0 => self.abandon(stack),
            1 => self.propose_change(stack, Change::BeginCheck),
            2 => self.end_check(stack, rng),
            _ => self.mark_health(stack, rng),
        }
    }

    fn abandon(&mut self, stack: StackId) -> Result<(), Violation> {
        let name = self.reference().stacks[&stack].name.to_string();
        let change = Change::Abandon { base: None };
        let entry = self.users.change(&name, change, self.wall_ms());
        let declaration = ExpectedDeclaration {
            stack: name,
            blueprint: Some(Default::default()),
        };
        self.is_abandoning = true;
        let accepted = self.submit(vec![entry], &declaration)?;
        self.is_abandoning = false;
        if accepted.is_some() {
            self.coverage.record("a stack is abandoned");
        }
        Ok(())
    }

    fn propose_change(&mut self, stack: StackId, change: Change) -> Result<(), Violation> {
        let name = self.reference().stacks[&stack].name.to_string();
        let entry = self.users.change(&name, change, self.wall_ms());
        match self.propose(entry)? {
            Outcome::Rejected(reason) => violated("a stack check is accepted", reason.to_string()),
            _ => Ok(()),
        }
    }

    fn end_check(&mut self, stack: StackId, rng: &mut SimRng) -> Result<(), Violation> {
        let last = self.reference().stacks[&stack].last_action;
        let found = rng.percent(50).then(|| Text::from("something"));
        let change = Change::EndCheck {
            start_index: last.map_or(0, |last| last.since),
            findings: found,
        };
        self.propose_change(stack, change)
    }

    fn mark_health(&mut self, stack: StackId, rng: &mut SimRng) -> Result<(), Violation> {
        let model = self.reference();
        let all = model.resources.iter().filter(|(_, row)| row.stack == stack);
        let all: Vec<ResourceId> = all.map(|(id, _)| *id).collect();
        let Some(id) = rng.pick(&all).copied() else {
            return Ok(());
        };
        let resource = model.resources[&id].name.clone();
        let request = self.next_request();
        let outcome = self.propose(CommandKind::MarkHealth {
            request,
            stack,
            resource,
            unhealthy: rng.percent(80),
            reason: "".into(),
            with_next_change: rng.percent(30),
        })?;
        if outcome == Outcome::Accepted {
            self.coverage.record("an object's health is marked");
        }
        Ok(())
    }

    /// Checks that no stack's most recent operation (`last_action`) is still in progress once the
    /// cluster is idle. Skips drift checks and paused stacks, because they wait for external input.
    pub fn check_actions(&self) -> Result<(), Violation> {
        let model = self.reference();
        for (id, row) in model.stacks.iter().filter(|(_, row)| row.owns_name) {
            let Some(last) = row.last_action else {
                continue;
            };
            let is_check = last.action == anneal_statemachine::command::StackAction::Check;
            if is_check || (row.paused && !row.cancelling) {
                continue;
            }
            let converged = model.is_converged(*id);
            let is_valid = match last.result {
                None => false,
                Some(StackActionResult::Complete) => true,
                Some(StackActionResult::Failed) => !converged,
            };
            if !is_valid {
                let text = format!("stack {id} (converged: {converged}) has last action {last:?}");
                return violated("every stack action finishes", text);
            }
        }
        for (id, row) in &model.instances {
            let is_current = model.current.get(&row.resource) == Some(id);
            if row.drift == Some(ReportedDrift::Replaced)
                && is_current
                && model.settled[&row.resource]
            {
                return violated(
                    "an instance marked unhealthy is replaced",
                    format!("i{id} is settled"),
                );
            }
        }
        Ok(())
    }
}
