//! The planner previews or proposes the changes that `anneal-submission` prepares.
//!
//! [`preview`] predicts the effects of a template's change, [`configuration`] converts the plan of
//! a Terraform configuration into a change, and [`submitter`] runs both on the leader. This crate
//! does not depend on engines, leases or gRPC services, and never modifies an external object.

pub mod configuration;
mod isolation;
mod kept;
pub mod preview;
pub mod submitter;
