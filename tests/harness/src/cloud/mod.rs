//! The simulated cloud: a separate process that stores objects and records every call in a journal.
//!
//! The cloud knows nothing about Anneal. Its objects can reference each other, and a control API
//! configures idempotency keys, fencing tokens and fault injection. The chaos checkers read the
//! cloud's journal instead of trusting Anneal's own state.

mod behaviour;
mod journal;
mod process;
mod serve;
mod world;

pub use behaviour::{Behaviour, Fault};
pub use journal::now_us;
pub use journal::{Body, CallEffect, Journal, JournalEvent, Operation, Record, read_journal};
pub use process::CloudProcess;
pub use serve::{serve, serve_in_background};
pub use world::{Object, World};
