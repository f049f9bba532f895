//! Engine registration, heartbeats, leases and expiry.
//!
//! The lease logic does no I/O, and is in `own` for the engine and `table` for the leader. `link`
//! is the engine's end of the stream between them, and `hub` is the leader's end. None of these
//! modules depends on the work that runs under a lease.

pub mod clock;
pub mod connector;
pub mod engine;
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
