//! Engine registration, heartbeats, leases and expiry.
//!
//! `own` and `table` contain the lease logic of the engine and the leader respectively, and do no
//! I/O. `link` and `hub` are the corresponding ends of an engine's stream. None of these modules
//! depends on the work that runs under a lease.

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
