//! Runs the real dispatcher and state machine through random histories with lost engines, leader
//! changes, slow, late and duplicate reports, and tight capacity and concurrency limits.
//!
//! Every proposal must be accepted unless a race explains the rejection, no engine may exceed its
//! capacity, and all stacks must converge.
//!
//! The world, engines, users and invariants come from `tests/simulation/`, which also documents the
//! environment variables. Fairness between large and small stacks is tested in
//! `dispatch/fairness.rs`.

#![allow(unreachable_pub, reason = "test crates have no external users")]

mod fairness;
mod leader;
mod types;

use anneal_simulation::{config::Config, dispatcher::SimDispatcher, harness, rng::SimRng};
use leader::RealDispatcher;

/// Number of simulation runs under `make test-long`, each with its own random seed.
const SEEDS: u64 = 300;

/// Situations that must each occur in at least one of the `SEEDS` simulated runs.
const REQUIRED_COVERAGE: &[&str] = &[
    "a decision is overtaken",
    "another leader takes over",
    "an engine is expired",
    "an engine is lost",
    "a report arrives twice",
    "a report is late",
    "the leader decides on a batch",
    "the leader decides on a chunk",
    "the leader waits for its time",
];

/// Draws a simulation configuration with low engine capacity, so that engines saturate quickly.
fn draw_config(seed: u64) -> Config {
    let mut config = Config::from_seed(seed);
    let mut dice = SimRng::new(seed ^ 0xd15b);
    config.capacity = dice.between(1, 4) as u32;
    if dice.percent(40) {
        config.max_stack_size = dice.between(6, 12);
    }
    config
}

fn real_dispatcher(config: &Config) -> Option<Box<dyn SimDispatcher>> {
    Some(Box::new(RealDispatcher::new(config)))
}

#[test]
fn random_histories_under_the_products_own_dispatcher_keep_invariants() {
    harness::check_seeds(SEEDS, draw_config, real_dispatcher, REQUIRED_COVERAGE);
}

#[test]
fn dispatcher_sends_probes_to_the_host_of_the_lost_call() {
    let draw = |seed| draw_config(seed).with_calls_that_outlive_engines(seed);
    let required = ["a lost call is waited for"];
    harness::check_seeds(SEEDS / 2, draw, real_dispatcher, &required);
}
