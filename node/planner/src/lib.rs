//! The planner compiles a submitted template, compares it with the stored stack, and previews or
//! proposes the difference.
//!
//! [`submit`] computes the difference, [`preview`] predicts its effects, and [`submitter`] runs
//! both on the leader. This crate does not depend on engines, leases or gRPC services, and never
//! modifies an external object.

pub mod configuration;
pub mod preview;
pub mod submit;
pub mod submitter;

pub use anneal_memory as machine;
