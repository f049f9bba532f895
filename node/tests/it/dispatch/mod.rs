//! The product's own dispatcher leads random histories of the product's own state machine: engines lost, leaders changed,
//! reports slow, late and doubled, little capacity, few calls at a time. What it proposes must be admissible unless a
//! race explains it, engines must never have more than they can carry, and everything must converge.
//!
//! The world, the engines, the people and the laws are those of `tests/simulation/`; see there for the
//! environment. A crowd of stacks of very different sizes, for fairness, is in `dispatch/crowd.rs`.

#![allow(
    unreachable_pub,
    reason = "a test is a crate of its own that nobody reaches into"
)]

mod crowd;
mod mind;
mod types;

use anneal_simulation::{config::Config, dice::Dice, harness, leads::Leads};
use mind::Mind;

/// Histories of an ordinary test run: some seconds.
const ORDINARY_SEEDS: u64 = 300;

/// What must have happened at least once in so many.
const DEMANDED: &[&str] = &[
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

/// The simulation's shape, with engines that soon have enough to do.
fn shape(seed: u64) -> Config {
    let mut config = Config::draw(seed);
    let mut dice = Dice::new(seed ^ 0xd15b);
    config.capacity = dice.within(1, 4) as u32;
    if dice.percent(40) {
        config.most_resources = dice.within(6, 12);
    }
    config
}

fn product(config: &Config) -> Option<Box<dyn Leads>> {
    Some(Box::new(Mind::new(config)))
}

#[test]
fn random_histories_under_the_products_own_dispatcher_keep_every_law() {
    let (coverage, count) = harness::examine_many(ORDINARY_SEEDS, shape, product);
    if count >= ORDINARY_SEEDS {
        let missing = coverage.missing(DEMANDED);
        assert_eq!(missing, Vec::<&str>::new(), "never happened");
    }
}

#[test]
fn the_products_own_dispatcher_sends_looks_to_the_host_that_knows() {
    let draw = |seed| shape(seed).with_calls_that_outlive_engines(seed);
    let (coverage, count) = harness::examine_many(ORDINARY_SEEDS / 2, draw, product);
    if count >= ORDINARY_SEEDS / 2 {
        let missing = coverage.missing(&["a lost call is waited for"]);
        assert_eq!(missing, Vec::<&str>::new(), "never happened");
    }
}
