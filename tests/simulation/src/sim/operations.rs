//! People who abandon and check stacks, and mark objects as not well. It must not know what comes of it.

use anneal_statemachine::command::{Change, CommandKind};
use anneal_statemachine::id::{ResourceId, StackId, Text};
use anneal_statemachine::outcome::Outcome;
use anneal_statemachine::row::{End, ReportedDrift};

use crate::dice::Dice;
use crate::laws::{Broken, broken};
use crate::sim::Sim;
use crate::users::Meant;

impl Sim {
    pub fn operate(&mut self, dice: &mut Dice) -> Result<(), Broken> {
        let Some(stack) = self.some_stack(dice) else {
            return Ok(());
        };
        match dice.below(10) {
            0 => self.abandon(stack),
            1 => self.change_only(stack, Change::BeginCheck),
            2 => self.end_check(stack, dice),
            _ => self.mark(stack, dice),
        }
    }

    fn abandon(&mut self, stack: StackId) -> Result<(), Broken> {
        let name = self.reference().stacks[&stack].name.to_string();
        let change = Change::Abandon { base: None };
        let entry = self.users.change(&name, change, self.wall_ms());
        let meant = Meant {
            stack: name,
            blueprint: Some(Default::default()),
        };
        self.abandons = true;
        let taken = self.ask(vec![entry], &meant)?;
        self.abandons = false;
        if taken.is_some() {
            self.coverage.note("a stack is abandoned");
        }
        Ok(())
    }

    fn change_only(&mut self, stack: StackId, change: Change) -> Result<(), Broken> {
        let name = self.reference().stacks[&stack].name.to_string();
        let entry = self.users.change(&name, change, self.wall_ms());
        match self.propose(entry)? {
            Outcome::Rejected(reason) => broken("a check is taken", reason.to_string()),
            _ => Ok(()),
        }
    }

    fn end_check(&mut self, stack: StackId, dice: &mut Dice) -> Result<(), Broken> {
        let last = self.reference().stacks[&stack].last_action;
        let found = dice.percent(50).then(|| Text::from("something"));
        let change = Change::EndCheck {
            begun: last.map_or(0, |last| last.since),
            found,
        };
        self.change_only(stack, change)
    }

    fn mark(&mut self, stack: StackId, dice: &mut Dice) -> Result<(), Broken> {
        let now = self.reference();
        let all = now.resources.iter().filter(|(_, row)| row.stack == stack);
        let all: Vec<ResourceId> = all.map(|(id, _)| *id).collect();
        let Some(id) = dice.pick(&all).copied() else {
            return Ok(());
        };
        let resource = now.resources[&id].name.clone();
        let request = self.next_request();
        let outcome = self.propose(CommandKind::MarkHealth {
            request,
            stack,
            resource,
            unhealthy: dice.percent(80),
            reason: "".into(),
            with_next_change: dice.percent(30),
        })?;
        if outcome == Outcome::Taken {
            self.coverage.note("an object is marked");
        }
        Ok(())
    }

    /// What was last done to a stack has ended once everything rests, unless it waits for somebody.
    pub fn check_actions(&self) -> Result<(), Broken> {
        let now = self.reference();
        for (id, row) in now.stacks.iter().filter(|(_, row)| row.named) {
            let Some(last) = row.last_action else {
                continue;
            };
            let is_check = last.action == anneal_statemachine::command::StackAction::Check;
            if is_check || (row.paused && !row.cancelling) {
                continue;
            }
            let converged = now.is_converged(*id);
            let is_right = match last.end {
                None => false,
                Some(End::Complete) => true,
                Some(End::Failed) => !converged,
            };
            if !is_right {
                let text = format!("stack {id}, converged: {converged}, tells {last:?}");
                return broken("an action comes to its end", text);
            }
        }
        for (id, row) in &now.instances {
            let is_current = now.current.get(&row.resource) == Some(id);
            if row.drift == Some(ReportedDrift::Replaced)
                && is_current
                && now.settled[&row.resource]
            {
                return broken("what is marked is replaced", format!("i{id} is settled"));
            }
        }
        Ok(())
    }
}
