//! Lets a real dispatcher, such as the production one, assign work to engines during a simulation.
//! By default, the simulation assigns work at random.
//!
//! The dispatcher's proposals are committed in order, but after a delay and interleaved with other
//! log entries. A leader change may lose uncommitted proposals.

use std::collections::VecDeque;

use anneal_statemachine::command::{AssignItem, CommandKind};
use anneal_statemachine::outcome::{AssignRejection, Assigned, Outcome};

use crate::dispatcher::SimDispatcher;
use crate::invariants::{Violation, violated};
use crate::rng::SimRng;
use crate::sim::Sim;

/// The dispatcher under test, and the assignments that it has proposed but that are not committed
/// yet.
pub struct DispatcherState {
    pub dispatcher: Box<dyn SimDispatcher>,
    /// Proposed but uncommitted batches, oldest first.
    pub pending: VecDeque<Vec<AssignItem>>,
}

/// Maximum number of uncommitted batches.
const MAX_PENDING_BATCHES: usize = 3;
/// Minimum clock advance when the simulation waits for the dispatcher's next timer. The cluster
/// must converge within a limited number of rounds, and very short waits would use up those rounds.
const MIN_WAIT_MS: u64 = 200;
/// Maximum number of assignment batches that the dispatcher may propose in a row while nothing else
/// happens. Correct runs stay far below this limit.
const MAX_BATCHES: usize = 1_000;

impl Sim {
    /// Performs a random step of the leader: proposes a batch of assignments, commits the oldest
    /// proposed batch, or does both. Occasionally elects a new leader instead.
    pub(super) fn leader_step(&mut self, rng: &mut SimRng) -> Result<(), Violation> {
        if rng.percent(3) {
            return self.elect(rng);
        }
        let pending = self.leader_mut().pending.len();
        if pending < MAX_PENDING_BATCHES && rng.percent(60) {
            self.decide()?;
        }
        if self.leader_mut().pending.is_empty() || rng.percent(30) {
            return Ok(());
        }
        self.commit_oldest()
    }

    /// Assigns all available work. Returns `true` if any work was assigned or the clock was
    /// advanced to the dispatcher's next timer.
    pub(super) fn dispatch_until_idle(&mut self) -> Result<bool, Violation> {
        let mut progressed = false;
        for _ in 0..MAX_BATCHES {
            let decided = self.decide()?;
            if !decided && self.leader_mut().pending.is_empty() {
                let now_ms = self.now_ms;
                let wait_ms = self.leader_mut().dispatcher.wait_ms(now_ms);
                if let Some(wait_ms) = wait_ms.filter(|_| !progressed) {
                    self.coverage.record("the leader waits for its time");
                    self.wait(wait_ms.max(MIN_WAIT_MS));
                    progressed = true;
                }
                return Ok(progressed);
            }
            progressed = true;
            self.commit_oldest()?;
        }
        violated(
            "the dispatcher eventually runs out of work",
            "the batch limit was reached",
        )
    }

    fn leader_mut(&mut self) -> &mut DispatcherState {
        self.leader
            .as_mut()
            .expect("the history should have an external dispatcher")
    }

    /// Asks the dispatcher for its next batch of assignments. Returns `false` if the batch is
    /// empty.
    ///
    /// Also checks with a dry run that the state machine would accept each assignment now.
    /// Assignments that form a chunk (an ordered sequence for a single engine) are checked
    /// together.
    fn decide(&mut self) -> Result<bool, Violation> {
        let now_ms = self.now_ms;
        let leader = self
            .leader
            .as_mut()
            .expect("the history should have an external dispatcher");
        let items = leader.dispatcher.decide(self.machine.state(), now_ms);
        if items.is_empty() {
            return Ok(false);
        }
        self.coverage.record("the leader decides on a batch");
        if items.iter().any(|item| item.chunk.is_some()) {
            self.coverage.record("the leader decides on a chunk");
        }
        for unit in units(&items) {
            let text = format!("{unit:?}");
            let results = self.dry_run(unit);
            if results.iter().any(Result::is_err) {
                let text = format!("{text}: {results:?}");
                return violated("the dispatcher proposes only admissible work", text);
            }
        }
        if self.dry_run(items.clone()).iter().any(Result::is_err) {
            self.coverage.record("items of a batch conflict");
        }
        self.leader_mut().pending.push_back(items);
        Ok(true)
    }

    /// Returns whether the state machine would accept or reject each assignment in `items`. Works
    /// on a copy, so the real state is unchanged.
    fn dry_run(&self, items: Vec<AssignItem>) -> Vec<Result<Assigned, AssignRejection>> {
        let command = self.command(CommandKind::Assign { items });
        let mut machine = self.machine.state().clone();
        match machine.apply(self.index + 1, command).outcome {
            Outcome::Assigned(results) => results,
            other => unreachable!("unexpected outcome for `Assign`: {other:?}"),
        }
    }

    fn commit_oldest(&mut self) -> Result<(), Violation> {
        let Some(items) = self.leader_mut().pending.pop_front() else {
            return Ok(());
        };
        let outcome = self.propose(CommandKind::Assign { items })?;
        let Outcome::Assigned(results) = outcome else {
            return violated("`Assign` returns per-item results", format!("{outcome:?}"));
        };
        if results.iter().any(Result::is_err) {
            self.coverage.record("a decision is overtaken");
        }
        let now_ms = self.now_ms;
        let leader = self
            .leader
            .as_mut()
            .expect("the history should have an external dispatcher");
        leader
            .dispatcher
            .decided(self.machine.state(), results, now_ms);
        Ok(())
    }

    /// Simulates a leader change. A random prefix of the old leader's uncommitted assignment
    /// batches is committed, and the rest are lost. Neither the old nor the new dispatcher receives
    /// the results.
    fn elect(&mut self, rng: &mut SimRng) -> Result<(), Violation> {
        self.coverage.record("another leader takes over");
        self.trace(|| "a new leader is elected".into());
        let pending = std::mem::take(&mut self.leader_mut().pending);
        let committed = rng.below(pending.len() as u64 + 1) as usize;
        for items in pending.into_iter().take(committed) {
            self.propose(CommandKind::Assign { items })?;
        }
        let leader = self
            .leader
            .as_mut()
            .expect("the history should have an external dispatcher");
        leader.dispatcher.elected(self.machine.state());
        Ok(())
    }
}

/// Groups assignments by chunk, which is a batch that a single engine runs in dependency order. An
/// assignment outside any chunk forms its own group.
fn units(items: &[AssignItem]) -> Vec<Vec<AssignItem>> {
    let mut units: Vec<Vec<AssignItem>> = Vec::new();
    for item in items {
        let same = |unit: &&mut Vec<AssignItem>| {
            item.chunk.is_some() && unit.iter().all(|other| other.chunk == item.chunk)
        };
        match units.iter_mut().find(same) {
            Some(unit) => unit.push(item.clone()),
            None => units.push(vec![item.clone()]),
        }
    }
    units
}
