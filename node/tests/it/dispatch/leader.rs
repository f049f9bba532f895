//! Adapts the real `Scheduler` to the simulation's leader interface, and checks the capacity and
//! concurrency invariants.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::{Duration, Instant};

use anneal_node::dispatch::scheduler::Scheduler;
use anneal_node::dispatch::select::{Candidate, SelectedWork};
use anneal_provider_core::{Limits, Registry};
use anneal_statemachine::StateMachine;
use anneal_statemachine::command::AssignItem;
use anneal_statemachine::id::{EngineRef, InstanceId, Text, Token};
use anneal_statemachine::outcome::{Applied, AssignRejection, Assigned};
use anneal_statemachine::row::RowKey;

use super::types::{Kind, registry};
use anneal_simulation::config::Config;
use anneal_simulation::dispatcher::SimDispatcher;
use anneal_simulation::invariants::{Violation, violated};
use anneal_simulation::rng::SimRng;

/// Delay before the dispatcher runs again, if its previous run stopped before examining all the
/// work that was ready.
const RESCAN_DELAY_MS: u64 = 50;

/// The real dispatcher logic, driven by the simulated clock.
pub struct RealDispatcher {
    kinds: Vec<Kind>,
    registry: Registry,
    chooser: Scheduler,
    pending: VecDeque<Vec<SelectedWork>>,
    /// The `Instant` at which the simulated clock reads 0 ms.
    epoch: Instant,
}

impl RealDispatcher {
    /// Creates a dispatcher for the resource types in `config`, with random rate and concurrency
    /// limits.
    pub fn new(config: &Config) -> Self {
        let mut dice = SimRng::new(config.steps ^ 0x11a1);
        let kinds = config.kinds.iter().map(|powers| Kind {
            name: powers.name.clone(),
            derived: powers.derived,
            limits: Limits {
                max_calls_per_second: dice.percent(25).then(|| dice.between(1, 6) as u32),
                max_concurrent_calls: dice.percent(25).then(|| dice.between(1, 3) as u32),
                ..Limits::default()
            },
        });
        Self::with_kinds(kinds.collect())
    }

    /// Creates a dispatcher for the given resource types.
    pub fn with_kinds(kinds: Vec<Kind>) -> Self {
        let registry = registry(&kinds);
        Self {
            chooser: Scheduler::new(&registry),
            kinds,
            registry,
            pending: VecDeque::new(),
            epoch: Instant::now(),
        }
    }

    fn instant_at(&self, now_ms: u64) -> Instant {
        self.epoch + Duration::from_millis(now_ms)
    }

    fn kind(&self, type_name: &str) -> &Kind {
        let mut kinds = self.kinds.iter();
        kinds
            .find(|kind| kind.name == type_name)
            .expect("every type is declared")
    }
}

/// Returns the resource type of each provider call that is running on `engine`. Calls can be
/// grouped into a chunk, which the engine runs in order. Only the first call of each chunk counts
/// as running.
fn running_calls(
    machine: &StateMachine,
    engine: EngineRef,
    is_call: impl Fn(&Text) -> bool,
) -> Vec<Text> {
    let mut chunk_heads: BTreeMap<(Token, u32), (u32, Text)> = BTreeMap::new();
    let mut calls = Vec::new();
    for assignment in machine.assignments_of(engine) {
        if !is_call(&assignment.type_name) {
            continue;
        }
        let Some((chunk, position)) = assignment.chunk else {
            calls.push(assignment.type_name);
            continue;
        };
        let head = chunk_heads
            .entry((assignment.token, chunk))
            .or_insert_with(|| (position, assignment.type_name.clone()));
        if position < head.0 {
            *head = (position, assignment.type_name);
        }
    }
    calls.extend(chunk_heads.into_values().map(|(_, type_name)| type_name));
    calls
}

impl SimDispatcher for RealDispatcher {
    fn elected(&mut self, machine: &StateMachine) {
        self.pending.clear();
        self.chooser = Scheduler::new(&self.registry);
        self.chooser
            .recount(machine, &Candidate::all(machine).collect::<Vec<_>>());
    }

    fn decide(&mut self, machine: &StateMachine, now_ms: u64) -> Vec<AssignItem> {
        self.chooser.expire_cooldowns(self.instant_at(now_ms));
        let picked = self.chooser.select_batch(
            machine,
            now_ms,
            self.instant_at(now_ms),
            &Candidate::all(machine).collect::<Vec<_>>(),
        );
        let items = picked.iter().map(|picked| picked.item.clone()).collect();
        if !picked.is_empty() {
            self.pending.push_back(picked);
        }
        items
    }

    fn decided(
        &mut self,
        machine: &StateMachine,
        results: Vec<Result<Assigned, AssignRejection>>,
        now_ms: u64,
    ) {
        let picked = self.pending.pop_front().expect("a batch should be pending");
        let now = self.instant_at(now_ms);
        self.chooser.on_batch_outcome(machine, picked, results, now);
    }

    fn applied(&mut self, machine: &StateMachine, applied: &Applied, now_ms: u64) {
        let instances: BTreeSet<InstanceId> = applied
            .rows
            .iter()
            .filter_map(|change| match change.key {
                RowKey::Instance(instance) => Some(instance),
                _ => None,
            })
            .collect();
        let instances: Vec<InstanceId> = instances.into_iter().collect();
        let now = self.instant_at(now_ms);
        self.chooser
            .on_applied(machine, &instances, &applied.events, now);
    }

    fn wait_ms(&mut self, now_ms: u64) -> Option<u64> {
        let now = self.instant_at(now_ms);
        let until = |moment: Instant| moment.saturating_duration_since(now).as_millis();
        let cooldown = self.chooser.next_cooldown_expiry().map(until);
        let rate = self.chooser.rate_wait().map(|wait| wait.as_millis());
        let rescan = self
            .chooser
            .was_truncated()
            .then_some(RESCAN_DELAY_MS.into());
        let soonest = cooldown.into_iter().chain(rate).chain(rescan).min()?;
        u64::try_from(soonest).ok()
    }

    fn check(&self, machine: &StateMachine) -> Result<(), Violation> {
        let mut of_type: BTreeMap<Text, u32> = BTreeMap::new();
        for found in machine.engines() {
            let calls = running_calls(machine, found.engine, |name| !self.kind(name).derived);
            if calls.len() > found.row.capacity as usize {
                let text = format!("{} has {calls:?}", found.engine);
                return violated("no engine exceeds its call capacity", text);
            }
            for call in calls {
                *of_type.entry(call).or_default() += 1;
            }
        }
        for (name, count) in of_type {
            let limit = self.kind(&name).limits.max_concurrent_calls;
            if limit.is_some_and(|limit| count > limit) {
                let text = format!("{count} of {name}");
                return violated("no type exceeds its concurrent call limit", text);
            }
        }
        Ok(())
    }
}
