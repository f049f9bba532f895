//! The data model of the state machine: the commands that it applies, and the outcomes, rows and
//! events that it returns. `anneal-statemachine` re-exports every module.
//!
//! This crate must not depend on the in-memory state, on the convergence rules or on encodings.

pub mod access;
mod action;
pub mod collections;
pub mod command;
pub mod digest;
pub mod event;
pub mod id;
mod implicit_settings;
pub mod level;
pub mod outcome;
pub mod record;
pub mod row;
pub mod semantics;
mod wait;

pub use anneal_message as message;
