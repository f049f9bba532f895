//! Communication between members: the Raft client and the connection pool.
//!
//! Every RPC names its target cluster and member. This module does not depend on commands, rows or
//! the engine protocol, although all of them share one port and one connection pool.

pub(crate) mod address;
mod channels;
mod client;
pub mod identify;
mod level;
pub(crate) mod receive_checkpoint;
mod recipients;
mod revocation;
pub mod roles;
mod send_checkpoint;
mod tls;
mod unanswered;

pub use address::{Addressee, advertised_level};
pub use anneal_x509 as certificate;
pub use channels::{Channels, Purpose};
pub use client::PeerNetwork;
pub use level::{ClusterLevel, UnsupportedLevel};
pub(crate) use recipients::CheckpointRecipients;
pub use tls::{PeerCertificate, Tls, TlsError, TlsFiles};

/// Maximum gRPC message size. Must exceed the largest command, whose size is checked at proposal
/// time.
pub const MAX_MESSAGE_BYTES: usize = 64 << 20;
