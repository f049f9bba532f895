//! Proposes chunks of updates. A chunk is a batch of assignments that a single engine runs in
//! dependency order.

use anneal_statemachine::command::{ActionResult, AssignItem, AssignWork, CommandKind};
use anneal_statemachine::id::{EngineRef, ResourceId};

use crate::invariants::Violation;
use crate::rng::SimRng;
use crate::sim::Sim;

impl Sim {
    /// Assigns `first` and a chain of dependent updates to an engine as a single batch. `first`
    /// must be a valid assignment. Returns `false` if nothing was proposed.
    ///
    /// Half of the time, the state machine suggests the dependents, and must then accept the whole
    /// batch. Otherwise they are chosen at random. The state machine may then accept only the first
    /// few updates, and the invariant checks verify that those are valid.
    pub(super) fn assign_chain(
        &mut self,
        first: &AssignItem,
        rng: &mut SimRng,
    ) -> Result<bool, Violation> {
        let AssignWork::Apply { resource, .. } = first.work else {
            return Ok(false);
        };
        let model = self.reference();
        let goal = model.target_definition(resource);
        if !model.current.contains_key(&resource) || !goal.is_some_and(|it| it.1.is_chunkable()) {
            return Ok(false);
        }
        let engine = model.engines[&first.engine.member];
        let is_suggested = rng.percent(50);
        let mut path = vec![resource];
        if is_suggested {
            let suggested = self.machine.state().updates_after(resource);
            let placeable = suggested.take_while(|it| {
                engine.offers.contains(&it.type_name)
                    && it.host.as_ref().is_none_or(|host| *host == engine.host)
            });
            path.extend(placeable.map(|it| it.resource));
        } else {
            let dependents = |of: &ResourceId| -> Vec<ResourceId> {
                let found = (model.resources.iter()).filter(|(_, row)| row.requires.contains(of));
                found.map(|(id, _)| *id).collect()
            };
            while let Some(next) = rng.pick(&dependents(&path[path.len() - 1])) {
                path.push(*next);
            }
        }
        let item = |resource| {
            let (definition, _) = model.target_definition(resource)?;
            Some(AssignItem {
                work: AssignWork::Apply {
                    resource,
                    definition,
                },
                chunk: Some(0),
                ..first.clone()
            })
        };
        let items: Vec<AssignItem> = path.into_iter().filter_map(item).collect();
        if items.len() == 1 {
            return Ok(false);
        }
        if is_suggested {
            self.coverage.record("a chain of updates is assigned");
            self.assign_chunk(items)?;
        } else {
            self.propose(CommandKind::Assign { items })?;
        }
        if rng.percent(self.faults.indeterminate * 4) {
            self.interrupt_chain(first.engine, rng)?;
        }
        Ok(true)
    }

    /// Interrupts a batch of dependent updates. Runs a random number of engine steps, then either
    /// crashes and restarts `engine`, or submits another stack change.
    fn interrupt_chain(&mut self, engine: EngineRef, rng: &mut SimRng) -> Result<(), Violation> {
        for _ in 0..rng.below(20) {
            self.engine_step(rng)?;
        }
        let at = (self.engines.iter()).position(|it| it.registration == Some(engine));
        let Some(at) = at.filter(|_| rng.percent(70)) else {
            return self.declare(rng);
        };
        let machine = self.machine.state();
        if (machine.assignments_of(engine)).any(|it| it.is_update_follower()) {
            self.coverage.record("a follower is lost");
        }
        self.crash(at, rng)?;
        self.register(at)
    }

    /// Updates the coverage statistics if the command ends a follower's assignment, for example by
    /// expiring its engine.
    ///
    /// A follower is an update that is queued behind another update in the same batch. The term is
    /// unrelated to Raft.
    pub(super) fn record_follower_coverage(&mut self, kind: &CommandKind) {
        let machine = self.machine.state();
        let is_follower =
            |id| (machine.instance(id)).is_some_and(|it| crate::chains::is_follower(it.row));
        match kind {
            CommandKind::ExpireEngine(engine)
                if machine
                    .assignments_of(*engine)
                    .any(|it| is_follower(it.instance)) =>
            {
                self.coverage.record("a follower is lost");
            }
            CommandKind::Report { items } => {
                for item in items.iter().filter(|item| is_follower(item.instance)) {
                    self.coverage.record(match item.result {
                        ActionResult::Done(_) => "a follower succeeds",
                        ActionResult::NeedsReplace { .. } => "a follower needs a replacement",
                        ActionResult::Declined { .. } => "a follower is declined",
                        _ => "a follower fails",
                    });
                }
            }
            _ => {}
        }
    }
}
