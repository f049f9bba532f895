//! Turns a request into a change of a stack: compiles it, previews it, and proposes it.
//!
//! [`submission`] receives a template and compares it with the stored stack, [`preview`] predicts
//! the effects of that change, [`configuration`] converts the plan of a Terraform configuration into
//! a change, and [`submitter`] runs them on the leader, as [`queue`] admits them. This crate does
//! not depend on engines, leases or gRPC services, and never modifies an external object.

pub mod configuration;
mod conflicts;
pub mod inputs;
mod isolation;
mod kept;
pub mod outputs;
pub mod preview;
pub mod queue;
pub mod submission;
pub mod submitter;
