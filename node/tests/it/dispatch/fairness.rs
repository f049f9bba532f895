//! Tests that a large stack does not starve small stacks when there are few engines, and that all
//! stacks converge.
//!
//! Each seeded run includes lost engines, leader changes and slow actions.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use anneal_provider::Limits;
use anneal_statemachine::StateMachine;
use anneal_statemachine::command::{
    ActionResult, AssignItem, Blob, Change, ChangeStack, Command, CommandKind, Consent, Definition,
    Difference, ProbeResult, RegisterEngine, ReportItem, ReportedObject, SetResource, StackOptions,
    Stamp, TypeTraits,
};
use anneal_statemachine::digest::{blob_digest, definition_digest};
use anneal_statemachine::id::{EngineRef, InstanceId, RequestId, StackId, Token};
use anneal_statemachine::outcome::Outcome;
use anneal_statemachine::row::Action;
use anneal_statemachine::view::{AssignmentView, Status, Work};
use bytes::Bytes;

use super::leader::RealDispatcher;
use super::types::Kind;
use anneal_simulation::dispatcher::SimDispatcher;
use anneal_simulation::rng::SimRng;

/// Default number of seeds.
const SEEDS: u64 = 60;
/// Step limit for convergence. Each action takes several steps, and a large stack has hundreds of
/// actions.
const MAX_STEPS: u64 = 60_000;
/// How long the dispatcher waits before it retries a rejected assignment, or work that engines have
/// repeatedly declined.
const COOLDOWN_MS: u64 = 500;
/// The fairness limit. The dispatcher serves stacks round-robin, and must serve a stack with ready
/// work in either the current round or the next.
const MAX_WAIT_ROUNDS: u64 = 2;

const CALL: &str = "Call";
const INLINE: &str = "Inline";
const LIMITED: &str = "Limited";

/// The resource types whose waiting times are checked for fairness. These types have no limits of
/// their own, so their work waits only for engine capacity.
const FAIR_TYPES: [&str; 2] = [CALL, INLINE];

fn kinds() -> Vec<Kind> {
    let kind = |name: &str, derived, limits| Kind {
        name: name.into(),
        derived,
        limits,
    };
    let few = Limits {
        max_calls_per_second: Some(40),
        max_concurrent_calls: Some(3),
        ..Limits::default()
    };
    vec![
        kind(CALL, false, Limits::default()),
        kind(INLINE, true, Limits::default()),
        kind(LIMITED, false, few),
    ]
}

struct FairnessSimulation {
    machine: StateMachine,
    index: u64,
    now_ms: u64,
    dispatcher: RealDispatcher,
    pending: VecDeque<Vec<AssignItem>>,
    /// Completion time of each running action.
    ends: BTreeMap<(InstanceId, Token), u64>,
    engines: Vec<(u64, u32)>,
    /// For each stack and resource type, how many times in a row the dispatcher chose other stacks
    /// although this stack had work ready.
    waits: BTreeMap<(StackId, &'static str), u64>,
    /// For each stack, the time by which its cooldown must be over. See `COOLDOWN_MS`.
    cooldowns: BTreeMap<StackId, u64>,
    stacks: Vec<StackId>,
    longest_wait: u64,
}

impl FairnessSimulation {
    fn new(dice: &mut SimRng) -> Self {
        let engines = (1..=dice.between(1, 3)).map(|member| (member, dice.between(1, 6) as u32));
        let mut simulation = Self {
            machine: StateMachine::new(),
            index: 0,
            now_ms: 0,
            dispatcher: RealDispatcher::with_kinds(kinds()),
            pending: VecDeque::new(),
            ends: BTreeMap::new(),
            engines: engines.collect(),
            waits: BTreeMap::new(),
            cooldowns: BTreeMap::new(),
            stacks: Vec::new(),
            longest_wait: 0,
        };
        for at in 0..simulation.engines.len() {
            simulation.register(at);
        }
        simulation
    }

    fn apply(&mut self, kind: CommandKind) -> Outcome {
        self.index += 1;
        let stamp = Stamp {
            state_ms: self.now_ms,
            wall_ms: self.now_ms,
        };
        let applied = self.machine.apply(self.index, Command { stamp, kind });
        self.dispatcher
            .applied(&self.machine, &applied, self.now_ms);
        if let Err(violation) = self.dispatcher.check(&self.machine) {
            panic!("{}: {}", violation.invariant, violation.message);
        }
        applied.outcome
    }

    /// Starts or restarts an engine. After a restart, the outcome of its earlier assignments is
    /// unknown.
    fn register(&mut self, at: usize) {
        let (member, capacity) = self.engines[at];
        self.apply(CommandKind::RegisterEngine(RegisterEngine {
            member,
            host: format!("h{member}").into(),
            address: "".into(),
            capacity,
            offers: kinds()
                .iter()
                .map(|kind| kind.name.as_str().into())
                .collect(),
            labels: Vec::new(),
            previous_incarnation: None,
            retry_policies: Vec::new(),
        }));
    }

    /// Creates a stack of `count` resources, arranged in dependency chains of length `chain`.
    fn declare(&mut self, count: u64, type_of: impl Fn(u64) -> &'static str, chain: u64) {
        let resource = |position: u64| {
            let type_name = type_of(position);
            let body = Bytes::from(position.to_string());
            let text = Bytes::from_static(b"{}");
            let before =
                (!position.is_multiple_of(chain)).then(|| format!("r{}", position - 1).into());
            SetResource {
                name: format!("r{position}").into(),
                definition: Some(Definition {
                    digest: definition_digest(type_name, &body),
                    type_name: type_name.into(),
                    body,
                    references: Vec::new(),
                    depends_on: before.into_iter().collect(),
                    policy: Default::default(),
                    traits: TypeTraits {
                        can_probe: true,
                        derived_id: type_name == INLINE,
                        ..TypeTraits::default()
                    },
                }),
                fragment: Blob {
                    digest: blob_digest(&text),
                    bytes: text,
                },
                parameters_used: Vec::new(),
            }
        };
        let difference = Difference {
            set: (0..count).map(resource).collect(),
            options: Some(StackOptions::default()),
            ..Difference::new(Consent::TEMPLATE)
        };
        let mut request = [0; 16];
        request[8..].copy_from_slice(&self.index.to_be_bytes());
        let outcome = self.apply(CommandKind::ChangeStack(ChangeStack {
            request: RequestId(request),
            namespace: "default".into(),
            name: format!("s{}", self.stacks.len()).into(),
            author: None,
            change: Change::Create { difference },
            credentials: None,
        }));
        match outcome {
            Outcome::Stack(answer) => self.stacks.push(answer.stack),
            other => panic!("{other:?}"),
        }
    }

    /// Returns the stacks that have work of the resource type `type_name` ready to be assigned.
    /// Ignores work that the dispatcher has already proposed to assign (`self.pending`).
    fn stacks_with_ready_work(&self, type_name: &str) -> BTreeSet<StackId> {
        let proposed: BTreeSet<Work> = self.pending.iter().flatten().map(work_of).collect();
        let wants = |stack: &StackId| {
            let mut ready = self.machine.ready_in(*stack, self.now_ms);
            ready.any(|work| {
                let view = self.machine.work(work);
                !proposed.contains(&work) && view.is_some_and(|view| *view.type_name == *type_name)
            })
        };
        let ready = self.machine.ready_stacks(.., self.now_ms);
        ready.filter(wants).collect()
    }

    /// Returns the stacks that have an assignment in `items` for a resource of type `type_name`.
    /// Assignments that must wait for an earlier item do not count.
    fn stacks_assigned(&self, items: &[AssignItem], type_name: &str) -> BTreeSet<StackId> {
        let views = items
            .iter()
            .filter_map(|item| self.machine.work(work_of(item)));
        views
            .filter(|view| *view.type_name == *type_name)
            .map(|view| view.stack)
            .collect()
    }

    fn decide(&mut self) -> bool {
        let ready_stacks =
            FAIR_TYPES.map(|type_name| (type_name, self.stacks_with_ready_work(type_name)));
        let items = self.dispatcher.decide(&self.machine, self.now_ms);
        for (type_name, ready_stacks) in ready_stacks {
            let assigned = self.stacks_assigned(&items, type_name);
            for stack in &self.stacks {
                let in_cooldown = self
                    .cooldowns
                    .get(stack)
                    .is_some_and(|until| *until > self.now_ms);
                let skipped =
                    ready_stacks.contains(stack) && !assigned.contains(stack) && !in_cooldown;
                let wait = self.waits.entry((*stack, type_name)).or_default();
                *wait = if skipped {
                    *wait + u64::from(!assigned.is_empty())
                } else {
                    0
                };
                self.longest_wait = self.longest_wait.max(*wait);
                let limit = MAX_WAIT_ROUNDS * self.stacks.len() as u64;
                assert!(
                    *wait <= limit,
                    "{stack} was skipped for {type_name} work in {wait} decisions"
                );
            }
        }
        if items.is_empty() {
            return false;
        }
        self.pending.push_back(items);
        true
    }

    fn commit(&mut self) {
        let Some(items) = self.pending.pop_front() else {
            return;
        };
        let Outcome::Assigned(results) = self.apply(CommandKind::Assign {
            items: items.clone(),
        }) else {
            panic!("`Assign` should return one result per item");
        };
        for (item, answer) in items.iter().zip(&results) {
            let view = self.machine.work(work_of(item));
            if let (Err(_), Some(view)) = (answer, view) {
                self.cooldowns.insert(view.stack, self.now_ms + COOLDOWN_MS);
            }
        }
        self.dispatcher.decided(&self.machine, results, self.now_ms);
    }

    fn elect(&mut self, dice: &mut SimRng) {
        let pending = std::mem::take(&mut self.pending);
        let kept = dice.below(pending.len() as u64 + 1) as usize;
        for items in pending.into_iter().take(kept) {
            self.apply(CommandKind::Assign { items });
        }
        self.dispatcher.elected(&self.machine);
        // Reset the fairness counters, because a new leader does not know which stack was next in
        // the round-robin order.
        self.waits.clear();
    }

    /// Returns the assignments that `engine` is executing now. Assignments can be grouped into a
    /// chunk, which the engine runs in order. Only the first assignment of each chunk counts as
    /// running.
    fn running(&self, engine: EngineRef) -> Vec<AssignmentView> {
        let mut first: BTreeMap<(Token, u32), AssignmentView> = BTreeMap::new();
        let mut running = Vec::new();
        for assignment in self.machine.assignments_of(engine) {
            let Some((chunk, position)) = assignment.chunk else {
                running.push(assignment);
                continue;
            };
            let walk = first
                .entry((assignment.token, chunk))
                .or_insert_with(|| assignment.clone());
            if walk.chunk.is_some_and(|(_, earlier)| position < earlier) {
                *walk = assignment;
            }
        }
        running.extend(first.into_values());
        running
    }

    /// Advances the engines and reports the actions that have finished.
    fn work(&mut self, dice: &mut SimRng) {
        let engines = self.machine.engines();
        let running = engines.flat_map(|found| self.running(found.engine));
        let running: Vec<AssignmentView> = running.collect();
        let mut items = Vec::new();
        for assignment in running {
            let takes_ms = match &*assignment.type_name {
                INLINE => 0,
                _ => dice.between(1, 40),
            };
            let key = (assignment.instance, assignment.token);
            let end_ms = *self.ends.entry(key).or_insert(self.now_ms + takes_ms);
            if end_ms <= self.now_ms {
                let report = report(&assignment, dice);
                if matches!(report.result, ActionResult::Declined { .. }) {
                    let until_ms = self.now_ms + COOLDOWN_MS;
                    self.cooldowns.insert(assignment.stack, until_ms);
                }
                items.push(report);
            }
        }
        if !items.is_empty() {
            self.apply(CommandKind::Report { items });
        }
    }

    fn converged(&self) -> bool {
        let mut stacks = self.machine.stacks();
        self.pending.is_empty() && stacks.all(|stack| stack.status == Status::Converged)
    }

    fn step(&mut self, dice: &mut SimRng) {
        match dice.below(200) {
            0 => self.elect(dice),
            1 => self.register(dice.below(self.engines.len() as u64) as usize),
            2..=40 => self.commit(),
            41..=100 => {
                if self.pending.len() < 3 {
                    self.decide();
                }
            }
            101..=150 => self.work(dice),
            _ => self.now_ms += dice.between(1, 20),
        }
    }
}

fn work_of(item: &AssignItem) -> Work {
    use anneal_statemachine::command::AssignWork;
    match item.work {
        AssignWork::Apply { resource, .. } => Work::Apply(resource),
        AssignWork::Probe { instance } => Work::Probe(instance),
        AssignWork::Delete { instance } => Work::Delete(instance),
    }
}

/// Builds the result that a simulated engine reports for `assignment`. The action usually succeeds.
/// In 2% of cases the engine declines to run the action, unless it is a probe.
fn report(assignment: &AssignmentView, dice: &mut SimRng) -> ReportItem {
    let done = ReportedObject {
        physical_id: Some(format!("o{}", assignment.instance).into()),
        ..ReportedObject::default()
    };
    let result = match assignment.action {
        Action::Probe => ActionResult::Probed(ProbeResult::MatchesTarget(done)),
        _ if dice.percent(2) => ActionResult::Declined {
            reason: "not today".into(),
        },
        _ => ActionResult::Done(done),
    };
    ReportItem {
        id_scope: Default::default(),
        instance: assignment.instance,
        token: assignment.token,
        engine: assignment.engine,
        result,
    }
}

/// Runs the simulation with `seed`. Returns the highest number of times in a row that the
/// dispatcher passed over a stack with ready work.
fn run_seed(seed: u64) -> u64 {
    let mut dice = SimRng::new(seed);
    let dice = &mut dice;
    let mut simulation = FairnessSimulation::new(dice);
    let chain = dice.pick(&[1, 1, 5, 80]).copied().unwrap_or(1);
    let mixed = dice.below(4);
    let type_of = move |position: u64| match mixed {
        0 => CALL,
        1 => INLINE,
        2 => [CALL, INLINE][position as usize % 2],
        _ => [CALL, LIMITED, INLINE][position as usize % 3],
    };
    simulation.declare(dice.between(150, 500), type_of, chain);
    let mut small = dice.between(1, 5);
    for _ in 0..MAX_STEPS {
        if small > 0 && dice.percent(2) {
            small -= 1;
            let type_name = dice.pick(&[CALL, CALL, INLINE]).copied().unwrap_or(CALL);
            let count = dice.between(1, 6);
            simulation.declare(count, move |_| type_name, dice.between(1, 3));
        }
        simulation.step(dice);
        if small == 0 && simulation.converged() {
            return simulation.longest_wait;
        }
    }
    let open: Vec<_> = simulation
        .machine
        .stacks()
        .map(|stack| stack.counts)
        .collect();
    panic!("seed {seed}: not converged after {MAX_STEPS} steps: {open:?}");
}

#[test]
fn a_small_stack_beside_a_large_one_is_not_starved() {
    let seeds = std::env::var("ANNEAL_SIM_SEEDS").ok();
    let seeds = seeds.and_then(|seeds| seeds.parse().ok()).unwrap_or(SEEDS);
    let mut longest = 0;
    for seed in 0..seeds {
        let examined = std::panic::catch_unwind(|| run_seed(seed));
        let wait = examined.unwrap_or_else(|_| {
            panic!(
                "seed {seed} violates the invariant \"no stack starves and all stacks converge\""
            )
        });
        longest = longest.max(wait);
    }
    println!("{seeds} seeds; longest wait: {longest} decisions");
}
