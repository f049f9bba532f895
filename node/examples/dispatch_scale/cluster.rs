//! A simulated cluster for benchmarking the `Scheduler`, with a single log, fake engines, and large
//! and small stacks.
//!
//! The cluster runs on simulated time, where each round represents a log commit. Individual calls
//! are measured in real time.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, BinaryHeap, VecDeque};
use std::time::{Duration, Instant};

use anneal_node::dispatch::scheduler::Scheduler;
use anneal_node::dispatch::select::{Candidate, SelectedWork};
use anneal_provider_core::{Limits, Registry};
use anneal_statemachine::StateMachine;
use anneal_statemachine::command::{
    ActionResult, Blob, Change, ChangeStack, Command, CommandKind, Consent, Definition, Difference,
    ProbeResult, RegisterEngine, ReportItem, ReportedObject, SetResource, StackOptions, Stamp,
    TypeTraits,
};
use anneal_statemachine::digest::{blob_digest, definition_digest};
use anneal_statemachine::id::{EngineRef, InstanceId, RequestId, StackId, Token};
use anneal_statemachine::outcome::Outcome;
use anneal_statemachine::row::{Action, RowKey};
use anneal_statemachine::view::Status;

use crate::Flags;
use crate::memory;
use crate::report::Measurements;
use crate::stats::{Samples, SplitMix64};
use crate::types::{Kind, registry};

const INLINE: &str = "Scale::Inline";
/// Number of simulated provider-backed resource types. Greater than 1 for realism, because a real
/// engine supports several types.
const CALLS: u64 = 16;
/// Simulated latency of a log commit, including the fsync.
const ROUND_MS: u64 = 5;
/// Minimum and maximum duration of a provider call.
const CALL_MS: (u64, u64) = (50, 500);
/// Maximum number of assignment batches that may be proposed but not yet committed. Matches the
/// real dispatcher.
const MAX_PENDING: usize = 3;
/// Maximum number of action results reported in a single log entry.
const MAX_RESULTS: usize = 256;
/// Number of scheduling decisions between the creation of one small stack and the next.
const SMALL_EVERY: u64 = 20;
const SMALL: u64 = 10;
/// An engine expires every `EXPIRY_EVERY` rounds and registers again `BACK_AFTER` rounds later.
const EXPIRY_EVERY: u64 = 40;
const BACK_AFTER: u64 = 30;
/// The simulation ends after this many rounds in which the scheduler decides nothing. Must exceed
/// the longest cooldown.
const QUIET_ROUNDS: u64 = 600;

/// Tracks how long a small stack waits to be scheduled. `declared_at` is the number of scheduling
/// decisions made before the stack was created.
struct SmallStack {
    declared_at: u64,
    assigned: u64,
}

type Running = Reverse<(u64, InstanceId, Token, EngineRef)>;

#[derive(Default)]
struct Times {
    decision: Samples,
    item: Samples,
    idle: Samples,
    candidates: Samples,
    applied: Samples,
    decided: Samples,
    apply: Samples,
    count_all: Samples,
}

pub(crate) struct Cluster {
    flags: Flags,
    machine: StateMachine,
    index: u64,
    now_ms: u64,
    dice: SplitMix64,
    registry: Registry,
    chooser: Scheduler,
    pending: VecDeque<Vec<SelectedWork>>,
    running: BinaryHeap<Running>,
    /// Time at which the last action of each chunk finishes.
    chunk_ends: BTreeMap<(Token, u32), u64>,
    small: BTreeMap<StackId, SmallStack>,
    expired_engines: VecDeque<(u64, u64)>,
    times: Times,
    figures: Measurements,
    /// The instant that corresponds to simulated time 0.
    epoch: Instant,
}

impl Cluster {
    pub(crate) fn new(flags: &Flags, engines: u64) -> Self {
        let kind = |name: String, derived| Kind {
            name,
            derived,
            limits: Limits::default(),
        };
        let calls = (0..CALLS).map(|number| kind(call_type(number), false));
        let kinds: Vec<Kind> = calls.chain([kind(INLINE.to_owned(), true)]).collect();
        let registry = registry(&kinds);
        Self {
            flags: flags.clone(),
            machine: StateMachine::new(),
            index: 0,
            now_ms: 0,
            dice: SplitMix64::new(flags.seed),
            chooser: Scheduler::new(&registry),
            registry,
            pending: VecDeque::new(),
            running: BinaryHeap::new(),
            chunk_ends: BTreeMap::new(),
            small: BTreeMap::new(),
            expired_engines: VecDeque::new(),
            times: Times::default(),
            figures: Measurements {
                engines,
                resources: flags.resources,
                stacks: flags.stacks,
                ..Measurements::default()
            },
            epoch: Instant::now(),
        }
    }

    /// Runs until all stacks have converged, or until `--decisions` or `--time-limit` is reached.
    pub(crate) fn measure(mut self) -> Measurements {
        let before = memory::resident();
        (1..=self.figures.engines).for_each(|member| self.register(member));
        self.decide();
        let grown = memory::resident().saturating_sub(before);
        self.figures.bytes_per_engine = grown / self.figures.engines.max(1);
        self.times = Times::default();
        let half = self.flags.resources / 2;
        self.declare(half);
        let others = self.flags.stacks.saturating_sub(1).max(1);
        (0..others).for_each(|_| {
            self.declare(half / others);
        });
        self.run_rounds();
        self.figures.converged = self
            .machine
            .stacks()
            .all(|stack| stack.status == Status::Converged);
        self.figures.peak_bytes = memory::peak();
        let times = &self.times;
        Measurements {
            decision: times.decision.percentiles(),
            item: times.item.percentiles(),
            idle: times.idle.percentiles(),
            candidates: times.candidates.percentiles(),
            applied: times.applied.percentiles(),
            decided: times.decided.percentiles(),
            apply: times.apply.percentiles(),
            count_all: times.count_all.percentiles(),
            ..self.figures
        }
    }

    fn run_rounds(&mut self) {
        let until = Instant::now() + Duration::from_secs(self.flags.time_limit);
        let (mut decisions, mut quiet, mut round) = (0, 0, 0_u64);
        while decisions < self.flags.decisions && quiet < QUIET_ROUNDS && Instant::now() < until {
            round += 1;
            quiet += 1;
            while self.pending.len() < MAX_PENDING && self.decide() {
                decisions += 1;
                quiet = 0;
                if decisions % SMALL_EVERY == 0 {
                    let stack = self.declare(SMALL);
                    let small = SmallStack {
                        declared_at: decisions,
                        assigned: 0,
                    };
                    self.small.insert(stack, small);
                    self.figures.small_stacks += 1;
                }
            }
            while let Some(picked) = self.pending.pop_front() {
                self.commit(picked, decisions);
            }
            self.measure_recount();
            self.now_ms += ROUND_MS;
            self.report();
            self.churn_engines(round);
            self.chooser.expire_cooldowns(self.now());
        }
    }

    fn now(&self) -> Instant {
        self.epoch + Duration::from_millis(self.now_ms)
    }

    fn apply(&mut self, kind: CommandKind) -> (Outcome, Duration) {
        self.index += 1;
        let stamp = Stamp {
            state_ms: self.now_ms,
            wall_ms: self.now_ms,
        };
        let began = Instant::now();
        let applied = self.machine.apply(self.index, Command { stamp, kind });
        let elapsed = began.elapsed();
        let instances: BTreeSet<InstanceId> = applied
            .rows
            .iter()
            .filter_map(|change| match change.key {
                RowKey::Instance(instance) => Some(instance),
                _ => None,
            })
            .collect();
        let instances: Vec<InstanceId> = instances.into_iter().collect();
        let now = self.now();
        let began = Instant::now();
        self.chooser
            .on_applied(&self.machine, &instances, &applied.events, now);
        self.times.applied.add(began.elapsed());
        (applied.outcome, elapsed)
    }

    fn register(&mut self, member: u64) {
        let calls = (0..CALLS).map(|number| call_type(number).as_str().into());
        self.apply(CommandKind::RegisterEngine(RegisterEngine {
            member,
            host: format!("host-{member}").into(),
            address: "".into(),
            capacity: self.flags.capacity,
            offers: calls.chain([INLINE.into()]).collect(),
            labels: Vec::new(),
            previous_incarnation: None,
            retry_policies: Vec::new(),
        }));
    }

    /// Creates a stack of `count` resources. A third of them have an inline type, which needs no
    /// provider call. Of the remaining resources, a tenth can run only on a specific host.
    fn declare(&mut self, count: u64) -> StackId {
        let resource = |position: u64| {
            let type_name = match position % 3 {
                0 => INLINE.to_owned(),
                _ => call_type(position % CALLS),
            };
            let body = bytes::Bytes::from(position.to_string());
            let text = bytes::Bytes::from_static(b"{}");
            SetResource {
                name: format!("r{position}").into(),
                definition: Some(Definition {
                    digest: definition_digest(&type_name, &body),
                    type_name: type_name.as_str().into(),
                    body,
                    references: Vec::new(),
                    depends_on: Vec::new(),
                    policy: Default::default(),
                    traits: TypeTraits {
                        can_probe: true,
                        derived_id: type_name == INLINE,
                        host_bound: type_name != INLINE && position.is_multiple_of(10),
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
        let (outcome, _) = self.apply(CommandKind::ChangeStack(ChangeStack {
            request: RequestId(request),
            namespace: "default".into(),
            name: format!("s{}", self.index).into(),
            author: None,
            change: Change::Create { difference },
            credentials: None,
        }));
        while self.machine.wants_advance() {
            self.apply(CommandKind::Advance);
        }
        match outcome {
            Outcome::Stack(answer) => answer.stack,
            other => panic!("{other:?}"),
        }
    }

    fn candidates(&mut self) -> Vec<Candidate> {
        let began = Instant::now();
        let candidates = Candidate::all(&self.machine).collect();
        self.times.candidates.add(began.elapsed());
        candidates
    }

    fn decide(&mut self) -> bool {
        let candidates = self.candidates();
        let now = self.now();
        let began = Instant::now();
        let picked = self
            .chooser
            .select_batch(&self.machine, self.now_ms, now, &candidates);
        let elapsed = began.elapsed();
        if picked.is_empty() {
            self.times.idle.add(elapsed);
            return false;
        }
        self.times.decision.add(elapsed);
        self.times.item.add_per_item(elapsed, picked.len());
        self.pending.push_back(picked);
        true
    }

    fn commit(&mut self, picked: Vec<SelectedWork>, decisions: u64) {
        let items = picked.iter().map(|picked| picked.item.clone()).collect();
        let (outcome, elapsed) = self.apply(CommandKind::Assign { items });
        self.times.apply.add(elapsed);
        let Outcome::Assigned(results) = outcome else {
            panic!("`Assign` should return one result per item");
        };
        for (picked, answer) in picked.iter().zip(&results) {
            let Ok(assigned) = answer else {
                self.figures.refused += 1;
                continue;
            };
            self.figures.assigned += 1;
            let takes_ms = if picked.type_name.as_ref() == INLINE {
                0
            } else {
                self.dice.within(CALL_MS.0, CALL_MS.1)
            };
            let mut end_ms = self.now_ms + takes_ms;
            if let Some(chunk) = picked.item.chunk {
                let chunk_end = self
                    .chunk_ends
                    .entry((assigned.token, chunk))
                    .or_insert(end_ms);
                end_ms = end_ms.max(*chunk_end + takes_ms);
                *chunk_end = end_ms;
            }
            let running = (
                end_ms,
                assigned.instance,
                assigned.token,
                picked.item.engine,
            );
            self.running.push(Reverse(running));
            self.record_assignment(picked.stack, decisions);
        }
        let now = self.now();
        let began = Instant::now();
        self.chooser
            .on_batch_outcome(&self.machine, picked, results, now);
        self.times.decided.add(began.elapsed());
    }

    /// Records an assignment for `stack`. For a small stack, also records the delay, measured as
    /// the number of scheduler runs since the stack was created.
    fn record_assignment(&mut self, stack: StackId, decisions: u64) {
        let Some(small) = self.small.get_mut(&stack) else {
            return;
        };
        let waited = decisions - small.declared_at;
        small.assigned += 1;
        let figures = &mut self.figures;
        if small.assigned == 1 {
            figures.longest_wait_first = figures.longest_wait_first.max(waited);
        }
        if small.assigned == SMALL {
            figures.longest_wait_last = figures.longest_wait_last.max(waited);
            self.small.remove(&stack);
        }
    }

    /// Measures how long a new leader takes to recount the load of all engines. Runs once, when the
    /// engines are heavily loaded.
    fn measure_recount(&mut self) {
        let room = self.figures.engines * u64::from(self.flags.capacity);
        let threshold = room.min(self.flags.resources / 8) * 3 / 4;
        let in_flight = self.running.len() as u64;
        if self.figures.most_in_flight > 0 || in_flight < threshold {
            return;
        }
        self.figures.most_in_flight = in_flight;
        let candidates = self.candidates();
        let before = memory::resident();
        let mut new_chooser = Scheduler::new(&self.registry);
        let began = Instant::now();
        new_chooser.recount(&self.machine, &candidates);
        self.times.count_all.add(began.elapsed());
        let grown = memory::resident().saturating_sub(before);
        self.figures.bytes_per_assignment = grown / in_flight.max(1);
    }

    fn report(&mut self) {
        let mut items = Vec::new();
        while let Some(Reverse((end_ms, instance, token, engine))) = self.running.peek().copied() {
            if end_ms > self.now_ms {
                break;
            }
            self.running.pop();
            let assignment = self.machine.assignment(instance);
            let Some(assignment) = assignment.filter(|found| found.token == token) else {
                continue;
            };
            let done = ReportedObject {
                physical_id: Some(format!("o{instance}").into()),
                ..ReportedObject::default()
            };
            let result = match assignment.action {
                Action::Probe => ActionResult::Probed(ProbeResult::MatchesTarget(done)),
                _ => ActionResult::Done(done),
            };
            items.push(ReportItem {
                id_scope: Default::default(),
                instance,
                token,
                engine,
                result,
            });
            if items.len() == MAX_RESULTS {
                let items = std::mem::take(&mut items);
                self.apply(CommandKind::Report { items });
            }
        }
        if !items.is_empty() {
            self.apply(CommandKind::Report { items });
        }
    }

    /// Periodically expires a random engine, and registers expired engines again when they are due.
    fn churn_engines(&mut self, round: u64) {
        while let Some((_, member)) = self
            .expired_engines
            .pop_front_if(|(back, _)| *back <= round)
        {
            self.register(member);
        }
        if !round.is_multiple_of(EXPIRY_EVERY) || self.figures.engines < 2 {
            return;
        }
        let member = self.dice.within(1, self.figures.engines);
        let found = self.machine.engine(member).map(|found| found.engine);
        if let Some(engine) = found {
            let (outcome, _) = self.apply(CommandKind::ExpireEngine(engine));
            if matches!(outcome, Outcome::Accepted) {
                self.figures.expired += 1;
                self.expired_engines.push_back((round + BACK_AFTER, member));
            }
        }
    }
}

fn call_type(number: u64) -> String {
    format!("Scale::Call{number}")
}
