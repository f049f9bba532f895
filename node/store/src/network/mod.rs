//! Traffic between members: the client that Raft sends with, and connections.
//!
//! Every call names the cluster and the member it is meant for. Knows nothing of commands, rows or what
//! engines say to each other, except that all share one port and one set of connections.

pub(crate) mod address;
pub mod certificate;
mod channels;
mod client;
pub mod identify;
mod level;
pub(crate) mod receive_checkpoint;
pub mod roles;
mod send_checkpoint;
mod tls;

pub use address::{Addressed, Addressee, level_said};
pub use channels::{Channels, Purpose};
pub use client::PeerNetwork;
pub use level::{ClusterLevel, TooOld};
pub use tls::{Shown, Tls, TlsError, TlsFiles};

/// Bytes of one message: more than the largest command, which is bounded where it is proposed.
pub const MESSAGE_BYTES: usize = 64 << 20;
