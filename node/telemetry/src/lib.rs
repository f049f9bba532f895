//! The logs, metrics, traces and alarms that a member records while it runs.
//!
//! Every other crate of a member may depend on this one. It knows nothing of Raft, storage or the
//! API, nor of how the data is exported.

pub mod activity;
pub mod alarms;
pub mod clock;
#[doc(hidden)]
pub mod log;
pub mod metrics;
pub mod pace;
pub mod totals;
pub mod traces;
