//! Measures how long log entries take to apply, by command kind.
//!
//! Runs the real state machine on a single thread, without Raft, network or disk. A stack is
//! created, fully updated and deleted, using the same batch sizes as a leader.
//!
//! The last line of output shows the cost of the state digest, which members use to compare their
//! states. The cost is given as a share of the total time spent applying entries, encoding rows and
//! hashing.
//!
//! `cargo run --release -p anneal-node --example apply_pace -- --resources 1000000 --edges 3`

use std::{
    collections::BTreeMap,
    time::{Duration, Instant},
};

use anneal_node::{
    codec::{self, key},
    replica::StateDigest,
};
use anneal_statemachine::{
    StateMachine,
    command::{
        ActionResult, AssignItem, AssignWork, Blob, Change, ChangeStack, Command, CommandKind,
        CommitStaged, Consent, Definition, Difference, Policy, RegisterEngine, ReportItem,
        ReportedObject, SetResource, StagePart, Stamp, TypeTraits,
    },
    digest::{blob_digest, definition_digest},
    id::{EngineRef, RequestId, Revision, StackId},
    outcome::Outcome,
    row::RowChange,
    view::Work,
};
use clap::Parser;

/// A large change is written to the log in parts. This is the number of resources per part, the
/// same as a real leader uses.
const PART_SIZE: usize = 500;
/// Number of actions assigned or reported in a single entry.
const BATCH_SIZE: usize = 256;
const ENGINE: EngineRef = EngineRef {
    member: 1,
    incarnation: 1,
};

#[derive(Parser)]
struct Cli {
    /// Number of resources in the stack
    #[arg(long, default_value_t = 100_000)]
    resources: usize,
    /// Number of dependencies per resource
    #[arg(long, default_value_t = 0)]
    edges: usize,
    /// Protect every resource until just before the stack is deleted
    #[arg(long)]
    protect: bool,
}

/// Apply times for the entries of a single command kind.
#[derive(Default)]
struct Timings {
    entries: u64,
    total: Duration,
    longest: Duration,
}

struct Benchmark {
    machine: StateMachine,
    index: u64,
    took: BTreeMap<&'static str, Timings>,
    applied: Duration,
    encoded: Duration,
    digested: Duration,
    digest: StateDigest,
}

impl Benchmark {
    fn apply(&mut self, kind: CommandKind) -> Outcome {
        self.index += 1;
        let name = kind.name();
        let command = Command {
            stamp: Stamp::default(),
            kind,
        };
        let started = Instant::now();
        let applied = self.machine.apply(self.index, command);
        let elapsed = started.elapsed();
        let took = self.took.entry(name).or_default();
        took.entries += 1;
        took.total += elapsed;
        took.longest = took.longest.max(elapsed);
        self.applied += elapsed;
        self.digest(&applied.rows);
        applied.outcome
    }

    /// Encodes the changed rows and updates the state digest, as a member does before writing the
    /// rows.
    fn digest(&mut self, rows: &[RowChange]) {
        let started = Instant::now();
        let encoded = rows.iter().map(|change| {
            let value = change.value.as_ref().map(codec::encode_row);
            (key::encode(&change.key), value)
        });
        let encoded: Vec<_> = encoded.collect();
        self.encoded += started.elapsed();
        let started = Instant::now();
        for (key, value) in &encoded {
            self.digest = self.digest.with_change(key, value.as_deref());
        }
        self.digested += started.elapsed();
    }

    /// Stages a complete declaration in parts, then commits it.
    fn submit(&mut self, items: Vec<SetResource>, stack: Option<StackId>, change: Change) {
        let stage = RequestId(
            self.index
                .to_be_bytes()
                .repeat(2)
                .try_into()
                .expect("16 bytes"),
        );
        let mut parts = 0;
        let mut items = items.into_iter().peekable();
        while items.peek().is_some() {
            self.apply(CommandKind::StagePart(StagePart {
                stage,
                part: parts,
                stack,
                set: items.by_ref().take(PART_SIZE).collect(),
                remove: Vec::new(),
                plan: Vec::new(),
            }));
            parts += 1;
        }
        let change = change_command(stage, change);
        self.apply(CommandKind::CommitStaged(CommitStaged {
            stage,
            parts,
            change,
        }));
        self.advance();
    }

    fn advance(&mut self) {
        while self.machine.wants_advance() {
            self.apply(CommandKind::Advance);
        }
    }

    /// Assigns ready work and reports success until no ready work remains.
    fn converge(&mut self, stack: StackId) {
        loop {
            let items: Vec<AssignItem> = self
                .machine
                .ready_in(stack, 0)
                .take(BATCH_SIZE)
                .filter_map(|work| self.item(work))
                .collect();
            if items.is_empty() {
                return;
            }
            let Outcome::Assigned(results) = self.apply(CommandKind::Assign { items }) else {
                panic!("`Assign` should return one result per item");
            };
            let items = results.into_iter().flatten().map(|assigned| ReportItem {
                id_scope: Default::default(),
                instance: assigned.instance,
                token: assigned.token,
                engine: ENGINE,
                result: ActionResult::Done(ReportedObject {
                    physical_id: Some(assigned.instance.to_string().into()),
                    ..ReportedObject::default()
                }),
            });
            let items = items.collect();
            self.apply(CommandKind::Report { items });
            self.advance();
        }
    }

    fn item(&self, work: Work) -> Option<AssignItem> {
        let definition = self.machine.work(work)?.definition;
        Some(AssignItem {
            work: match work {
                Work::Apply(resource) => AssignWork::Apply {
                    resource,
                    definition,
                },
                Work::Probe(instance) => AssignWork::Probe { instance },
                Work::Delete(instance) => AssignWork::Delete { instance },
            },
            engine: ENGINE,
            not_after_ms: 1,
            chunk: None,
        })
    }

    fn print(&mut self, operation: &str) {
        for (kind, took) in std::mem::take(&mut self.took) {
            println!(
                "| {operation} | {kind} | {} | {:.2} | {:.2} | {:.2} |",
                took.entries,
                took.total.as_secs_f64(),
                took.total.as_secs_f64() * 1e3 / took.entries as f64,
                took.longest.as_secs_f64() * 1e3,
            );
        }
    }
}

fn change_command(request: RequestId, change: Change) -> ChangeStack {
    ChangeStack {
        request,
        namespace: "default".into(),
        name: "large".into(),
        author: None,
        change,
        credentials: None,
    }
}

/// Generates all resources in dependency order. Dependencies are drawn from a fixed seed, so every
/// run uses the same graph.
fn declaration(cli: &Cli, value: u32, protect: bool) -> Vec<SetResource> {
    let mut rng_state = 0x9e37_79b9_7f4a_7c15_u64;
    let mut below = |limit: usize| {
        rng_state ^= rng_state << 13;
        rng_state ^= rng_state >> 7;
        rng_state ^= rng_state << 17;
        (rng_state % limit as u64) as usize
    };
    let body = format!("value {value}");
    (0..cli.resources)
        .map(|n| {
            let edges = (0..cli.edges.min(n)).map(|_| format!("r{}", below(n)).into());
            let fragment = format!("r{n} has {body}");
            SetResource {
                name: format!("r{n}").into(),
                definition: Some(Definition {
                    digest: definition_digest("thing", body.as_bytes()),
                    type_name: "thing".into(),
                    body: body.clone().into(),
                    references: Vec::new(),
                    depends_on: edges.collect(),
                    policy: Policy {
                        protect,
                        ..Policy::default()
                    },
                    traits: TypeTraits::default(),
                }),
                fragment: Blob {
                    digest: blob_digest(fragment.as_bytes()),
                    bytes: fragment.into(),
                },
                parameters_used: Vec::new(),
            }
        })
        .collect()
}

fn main() {
    let cli = Cli::parse();
    let mut run = Benchmark {
        machine: StateMachine::new(),
        index: 0,
        took: BTreeMap::new(),
        applied: Duration::ZERO,
        encoded: Duration::ZERO,
        digested: Duration::ZERO,
        digest: StateDigest::default(),
    };
    run.apply(CommandKind::RegisterEngine(RegisterEngine {
        member: ENGINE.member,
        host: "a".into(),
        address: "127.0.0.1:7400".into(),
        capacity: 64,
        offers: vec!["thing".into()],
        labels: Vec::new(),
        previous_incarnation: None,
        retry_policies: Vec::new(),
    }));
    run.took.clear();
    println!(
        "| operation | entry | entries | all s | each ms | longest ms |\n|---|---|---|---|---|---|"
    );
    let difference = Difference::new(Consent::TEMPLATE);
    let created = declaration(&cli, 0, cli.protect);
    run.submit(created, None, Change::Create { difference });
    let stack = run
        .machine
        .stack_named("default", "large")
        .expect("the stack should exist");
    run.converge(stack);
    run.print("create");
    let update = |base| Change::Update {
        base: Revision(base),
        difference: Difference::new(Consent::TEMPLATE),
    };
    run.submit(declaration(&cli, 1, cli.protect), Some(stack), update(1));
    run.converge(stack);
    run.print("update of 100 %");
    if cli.protect {
        run.submit(declaration(&cli, 1, false), Some(stack), update(2));
        run.converge(stack);
        run.print("update that ends the protection");
    }
    let request = RequestId(*b"delete the stack");
    let delete = change_command(
        request,
        Change::Delete {
            base: None,
            is_planned: false,
        },
    );
    run.apply(CommandKind::ChangeStack(delete));
    run.advance();
    run.converge(stack);
    run.print("delete");
    assert!(
        run.machine.stack_named("default", "large").is_none(),
        "the stack should be deleted"
    );
    let all = run.applied + run.encoded + run.digested;
    println!(
        "\ndigest {:016x}: {:.2} s of {:.2} s, {:.2} %",
        run.digest.0,
        run.digested.as_secs_f64(),
        all.as_secs_f64(),
        100.0 * run.digested.as_secs_f64() / all.as_secs_f64(),
    );
}
