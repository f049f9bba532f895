//! Presents the resource types of an external worker as an ordinary provider.
//!
//! The planner checks templates against the declared schemas, and the runtime forwards provider calls
//! to a connected worker. This crate knows nothing of the replica, engines or leases.

pub mod provider;
pub mod scope;
pub mod types;
