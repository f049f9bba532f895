//! Runs the state machine through seeded random histories and checks its invariants after every
//! log entry. Start with [`harness::examine_many`].
//!
//! The tests are in `anneal-statemachine`, which uses the simulation's random leader, and in
//! `anneal-node`, which plugs in the real dispatcher through [`leads::Leads`].

#![allow(missing_docs, reason = "this crate is not a public API")]

pub mod access;
pub mod blueprint;
pub mod calls;
pub mod changes;
pub mod config;
pub mod coverage;
pub mod dice;
pub mod engines;
pub mod finale;
pub mod harness;
pub mod imports;
pub mod incremental;
pub mod laws;
pub mod leader;
pub mod leads;
pub mod operations;
pub mod reference;
pub mod requests;
pub mod signals;
pub mod sim;
pub mod steps;
pub mod story;
pub mod troubles;
pub mod users;
pub mod world;
