//! The client API: authenticates and authorizes callers, and implements the gRPC services.
//!
//! Reads come from the replica, and changes go through the planner. This crate knows nothing of
//! listeners, the member's configuration, or the order in which a member starts and stops.

pub mod access;
pub mod overview;
pub mod service;
mod status;
