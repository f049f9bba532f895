//! Integration tests for the state machine.

mod digests;
mod edges;
mod last_apply;
mod lease_model;
mod levels;
mod many_dependents;
mod member;
mod names;
mod pending_changes;
mod records;
mod requests;
mod simulation;
mod stories;
mod tokens;
