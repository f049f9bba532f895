//! Integration tests of the state machine.

mod large_cone;
mod lease_model;
mod member;
mod simulation;
mod stories;
mod taken_in;
mod tokens;
