//! The logs, metrics, traces and alarms that a member records while it runs.
//!
//! Any other crate of a member may depend on this crate. It does not depend on Raft, storage, the
//! API, or how the data is exported.

pub mod activity;
pub mod alarms;
pub mod clock;
#[doc(hidden)]
pub mod log;
pub mod metrics;
pub mod pace;
pub mod totals;
pub mod traces;
