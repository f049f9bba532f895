//! The planner: compiles submitted templates, compares them with the stored stack, previews the
//! difference and proposes it.
//!
//! [`submit`] computes a difference, [`preview`] predicts its effects, and [`submitter`] runs both on
//! the leader. This crate knows nothing of engines, leases or gRPC services, and changes no object.

pub mod machine;
pub mod preview;
pub mod submit;
pub mod submitter;
