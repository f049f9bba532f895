//! Runs the state machine through seeded random histories and checks its invariants after every
//! log entry. Start with [`harness::examine_many`].
//!
//! The tests are in `anneal-statemachine`, which uses the simulation's random leader, and in
//! `anneal-node`, which plugs in the real dispatcher through [`leads::Leads`].

#![allow(missing_docs, reason = "this crate is not a public API")]

pub mod blueprint;
pub mod candidates;
pub mod changes;
pub mod config;
pub mod coverage;
pub mod dice;
pub mod engines;
pub mod harness;
pub mod incremental;
pub mod laws;
pub mod leads;
pub mod reference;
pub mod sim;
pub mod story;
pub mod users;
pub mod world;
