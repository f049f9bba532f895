//! Runs the state machine through random, seeded sequences of events (histories), and checks its
//! invariants after every log entry. The entry point is [`harness::check_seeds`].
//!
//! The tests are in two other crates. In `anneal-statemachine`, the simulation assigns work to
//! engines at random. `anneal-node` plugs in the real dispatcher through the `SimDispatcher` trait.

#![allow(missing_docs, reason = "this crate is not a public API")]

pub mod blueprint;
pub mod candidates;
pub mod chains;
pub mod config;
pub mod consent;
pub mod coverage;
pub mod dispatcher;
pub mod edges;
pub mod engines;
pub mod harness;
pub mod incremental;
pub mod invariants;
mod old_levels;
pub mod permits;
pub mod reference;
pub mod rng;
pub mod sim;
pub mod trace;
pub mod transitions;
pub mod users;
pub mod world;
