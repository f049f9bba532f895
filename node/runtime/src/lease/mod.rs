//! Engine registration, heartbeats, leases and expiry.
//!
//! The module `own` tracks an engine's own lease, and `table` tracks all leases on the leader.
//! Neither performs I/O. Each engine has a stream to the leader: `link` implements the engine's
//! end, and `hub` the leader's end. None of these modules depends on the work that runs under a
//! lease.

pub(crate) mod alarm;
pub mod clock;
pub mod connector;
pub mod engine;
pub(crate) mod host;
pub mod host_reports;
pub mod hub;
pub mod link;
pub mod outbox;
pub mod own;
pub mod quorum;
pub mod service;
pub mod table;
mod watchdog;

pub use engine::{Engine, EngineProfile};
pub use hub::EngineHub;
pub use service::EngineService;
pub use table::{LeaseSettings, LeaseStatus};
pub use watchdog::spawn_watchdog;
