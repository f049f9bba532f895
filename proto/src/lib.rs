//! Protobuf definitions for the client API, engine and peer traffic, and the durable log format.
//!
//! Every public module except [`codes`] and [`conflict`] is generated from `proto/proto/*.proto`,
//! where each message is documented. This crate does not depend on the state machine: crates that
//! use both convert between the types themselves.

mod caller_inputs;
pub mod codes;
mod configuration;
pub mod conflict;
#[doc(hidden)]
pub mod link;
#[doc(hidden)]
pub mod passed;
#[doc(hidden)]
pub mod progress;

/// The id given to a signal that a scaling policy receives while its stack is suspended. A signal
/// with this id never triggers scaling.
pub const SUSPENDED_SIGNAL_ID: &str = "ignored-while-suspended";

/// Returns the name of the stack in which Heat's API keeps the images and backups of a snapshot.
pub fn snapshot_stack(id: &str) -> String {
    format!("snapshot-{id}")
}

/// The client API, `anneal.v1`.
#[allow(
    missing_docs,
    clippy::all,
    reason = "generated code; the .proto file is the documentation"
)]
pub mod v1 {
    tonic::include_proto!("anneal.v1");
}

/// The durable log format: entries, votes, memberships, commands and rows.
#[allow(
    missing_docs,
    clippy::all,
    reason = "generated code; the .proto file is the documentation"
)]
pub mod log {
    pub mod v1 {
        tonic::include_proto!("anneal.log.v1");
    }
}

/// The backup file format.
#[allow(
    missing_docs,
    clippy::all,
    reason = "generated code; the .proto file is the documentation"
)]
pub mod backup {
    pub mod v1 {
        tonic::include_proto!("anneal.backup.v1");
    }
}

/// RPCs between the members of a cluster.
#[allow(
    missing_docs,
    clippy::all,
    reason = "generated code; the .proto file is the documentation"
)]
pub mod peer {
    pub mod v1 {
        tonic::include_proto!("anneal.peer.v1");
    }
}

/// RPCs between engines and the leader, `anneal.engine.v1`.
#[allow(
    missing_docs,
    clippy::all,
    reason = "generated code; the .proto file is the documentation"
)]
pub mod engine {
    pub mod v1 {
        tonic::include_proto!("anneal.engine.v1");
    }
}

/// RPCs between workers and members, `anneal.worker.v1`.
#[allow(
    missing_docs,
    clippy::all,
    reason = "generated code; the .proto file is the documentation"
)]
pub mod worker {
    pub mod v1 {
        tonic::include_proto!("anneal.worker.v1");
    }
}

/// Protobuf messages for storing a stack's source in parts: the template without its resources (the
/// head), the parameters, and a fragment for each resource.
#[allow(
    missing_docs,
    clippy::all,
    reason = "generated code; the .proto file is the documentation"
)]
pub mod stored {
    pub mod v1 {
        tonic::include_proto!("anneal.stored.v1");
    }
}

/// The encoded descriptor set of every file, for gRPC reflection.
pub const DESCRIPTORS: &[u8] = include_bytes!(concat!(env!("OUT_DIR"), "/anneal.bin"));
