//! Runs many simulations (histories), and shrinks a failing history to as few steps as possible.
//!
//! This module must not depend on the meaning of the simulated steps.

use std::cell::Cell;
use std::panic::{AssertUnwindSafe, catch_unwind, set_hook, take_hook};
use std::sync::Once;

use anneal_statemachine::command::CommandKind;
use anneal_test_support::repetitions;

use super::config::{Config, Upgrade};
use super::coverage::Coverage;
use super::invariants::Violation;
use super::sim::Sim;
use crate::dispatcher::SimDispatcher;
use crate::sim::steps::{Step, plan};

/// The result of a simulation run.
pub struct RunResult {
    pub coverage: Coverage,
    /// The invariant violation that ended the run, if any.
    pub violation: Option<Violation>,
    /// The trace. Empty unless tracing was enabled.
    pub trace: Vec<String>,
    /// Number of log entries applied.
    pub entries: u64,
}

/// A function that creates the dispatcher, which assigns work to engines during a simulation run.
/// If the function returns `None`, the simulation assigns work at random.
pub type DispatcherFactory = fn(&Config) -> Option<Box<dyn SimDispatcher>>;

/// Catches a panic without printing it, because shrinking repeats the same panic hundreds of times.
/// Panics on other threads belong to other tests and are printed as usual.
fn catch_quietly<T>(work: impl FnOnce() -> T) -> std::thread::Result<T> {
    thread_local!(static QUIET: Cell<bool> = const { Cell::new(false) });
    static HOOK: Once = Once::new();
    HOOK.call_once(|| {
        let print = take_hook();
        set_hook(Box::new(move |panic| {
            if !QUIET.get() {
                print(panic);
            }
        }));
    });
    QUIET.set(true);
    let result = catch_unwind(AssertUnwindSafe(work));
    QUIET.set(false);
    result
}

/// Runs a simulation: executes `steps`, then turns off faults and checks that the cluster
/// converges. A panic is reported as a violation.
fn run(
    seed: u64,
    config: &Config,
    dispatcher: DispatcherFactory,
    steps: &[Step],
    record_trace: bool,
) -> RunResult {
    let mut sim = Sim::new(config.clone(), dispatcher(config), record_trace);
    let result = catch_quietly(|| {
        sim.bootstrap()?;
        for (at, step) in steps.iter().enumerate() {
            if let Some(Upgrade { step, level }) = config.upgrade
                && step == at
            {
                sim.propose(CommandKind::FeatureLevel { level })?;
            }
            sim.step(*step)?;
        }
        sim.finish(seed)
    });
    let violation = match result {
        Ok(Ok(())) => None,
        Ok(Err(violation)) => Some(violation),
        Err(panic) => {
            let text = panic
                .downcast_ref::<String>()
                .cloned()
                .or_else(|| panic.downcast_ref::<&str>().map(|s| (*s).to_owned()));
            Some(Violation {
                invariant: "no assertion fails",
                message: text.unwrap_or_default(),
            })
        }
    };
    RunResult {
        entries: sim.index,
        coverage: std::mem::take(&mut sim.coverage),
        violation,
        trace: sim.trace_lines.take().unwrap_or_default(),
    }
}

/// Removes as many steps as possible while the history still violates the same invariant.
fn shrink(
    seed: u64,
    config: &Config,
    dispatcher: DispatcherFactory,
    steps: Vec<Step>,
    invariant: &str,
) -> Vec<Step> {
    let fails = |steps: &[Step]| {
        run(seed, config, dispatcher, steps, false)
            .violation
            .is_some_and(|b| b.invariant == invariant)
    };
    let mut steps = steps;
    let mut size = steps.len().div_ceil(2);
    while size > 0 {
        let mut at = 0;
        while at < steps.len() {
            let mut fewer = steps.clone();
            fewer.drain(at..(at + size).min(steps.len()));
            if fails(&fewer) {
                steps = fewer;
            } else {
                at += size;
            }
        }
        size = if size == 1 { 0 } else { size / 2 };
    }
    steps
}

/// Runs the simulation for `seed` and returns its coverage and number of log entries. If an
/// invariant is violated, minimizes the failing sequence of steps and returns its trace as the
/// error.
pub fn check_seed(
    seed: u64,
    config: &Config,
    dispatcher: DispatcherFactory,
) -> Result<(Coverage, u64), String> {
    let steps = plan(config, seed);
    let outcome = run(seed, config, dispatcher, &steps, false);
    let Some(violation) = outcome.violation else {
        return Ok((outcome.coverage, outcome.entries));
    };
    let short = match env_number("ANNEAL_SIM_SHRINK") {
        Some(0) => steps,
        _ => shrink(seed, config, dispatcher, steps, violation.invariant),
    };
    let traced = run(seed, config, dispatcher, &short, true);
    let mut text = format!("seed {seed} breaks the law \"{}\"\n", violation.invariant);
    text.push_str(&format!(
        "kinds {:#?}\nmembers {:?}\n",
        config.kinds, config.members
    ));
    for line in &traced.trace {
        text.push_str(line);
        text.push('\n');
    }
    let last = traced
        .violation
        .map_or_else(|| violation.message.clone(), |b| b.message);
    text.push_str(&format!(
        "VIOLATION: {} -- {last}\n({} of {} steps)\n",
        violation.invariant,
        short.len(),
        config.steps
    ));
    Err(text)
}

/// Reads a number from an environment variable.
fn env_number(name: &str) -> Option<u64> {
    std::env::var(name).ok()?.parse().ok()
}

/// An ordinary test run takes this fraction of the seeds of `make test-long`, at least.
const SHORT_RUN_DIVISOR: u64 = 4;

/// Runs histories in sequence, and asserts that each `required` event occurs in one of them. The
/// events keep a test from passing merely because a fault was never injected.
///
/// `make test-long` runs `full_count` seeds. Other runs stop sooner, once every required event has
/// occurred. The `ANNEAL_SIM_*` variables select other seeds; fewer than `full_count` of those may
/// miss events.
///
/// Panics at the first violation. If `ANNEAL_SIM_STORIES` is set, writes the trace of each failure
/// to that directory and panics at the end instead.
pub fn check_seeds(
    full_count: u64,
    make_config: fn(u64) -> Config,
    dispatcher: DispatcherFactory,
    required: &[&str],
) {
    let single_seed = env_number("ANNEAL_SIM_SEED");
    let first = single_seed
        .or_else(|| env_number("ANNEAL_SIM_FIRST"))
        .unwrap_or(0);
    let selected = single_seed.map_or_else(|| env_number("ANNEAL_SIM_SEEDS"), |_| Some(1));
    let least = selected.unwrap_or_else(|| repetitions(full_count / SHORT_RUN_DIVISOR, full_count));
    let most = selected.unwrap_or(full_count);
    let trace_dir = std::env::var("ANNEAL_SIM_STORIES").ok();
    let mut coverage = Coverage::default();
    let (mut entries, mut failures) = (0, 0);
    let started = std::time::Instant::now();
    let mut count = 0;
    while count < least || (count < most && !coverage.missing(required).is_empty()) {
        let seed = first + count;
        count += 1;
        match check_seed(seed, &make_config(seed), dispatcher) {
            Ok((run_coverage, length)) => {
                coverage.add(&run_coverage);
                entries += length;
            }
            Err(trace) => {
                failures += 1;
                match &trace_dir {
                    Some(dir) => {
                        std::fs::write(format!("{dir}/{seed}.txt"), &trace)
                            .expect("the `ANNEAL_SIM_STORIES` directory should be writable");
                        println!(
                            "seed {seed}: {}",
                            trace.lines().rev().nth(1).unwrap_or_default()
                        );
                    }
                    None => panic!("{trace}"),
                }
            }
        }
    }
    let seconds = started.elapsed().as_secs_f64();
    println!(
        "{count} histories, {entries} entries, {failures} failures, {:.0} histories/s",
        count as f64 / seconds
    );
    for (label, times) in &coverage.counts {
        println!("{times:>9}  {label}");
    }
    assert_eq!(
        failures,
        0,
        "some seeds in {first}..{} failed",
        first + count
    );
    if count >= full_count {
        let missing = coverage.missing(required);
        assert!(
            missing.is_empty(),
            "these events never occurred: {missing:?}"
        );
    }
}
