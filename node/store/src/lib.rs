//! The replicated store: the Raft log, the rows of the state machine, the file store, the traffic
//! between members, and backups.
//!
//! [`replica::Replica`] is the entry point. This crate knows nothing of templates, providers,
//! engines or the client API.

pub mod attribution;
pub mod backup;
pub mod cluster_id;
pub mod codec;
mod digest;
pub mod files;
pub mod network;
pub mod publication;
pub mod replica;
pub mod storage;
pub mod types;

pub use digest::StateDigest;
