//! Reads and writes state files in Terraform's remote backends.
//!
//! A [`Backend`] names a state. Connecting resolves the credentials from an explicit
//! [`Environment`], and every request passes through one transport that applies the environment's
//! sandbox. `object_store` signs the requests. Its stores are not used, because they read the
//! process's own variables and files, and report a missing bucket as a missing object.
//!
//! This crate knows nothing about stacks.

mod azure;
mod connection;
mod environment;
mod error;
mod gcs;
mod http;
mod s3;
mod settings;
mod state;
#[cfg(test)]
mod tests;
mod transport;
mod workspaces;
mod write;

pub use crate::connection::{Backend, Connection, block_on, unless_cancelled};
pub use crate::environment::Environment;
pub use crate::error::Error;
pub use crate::state::{LockHolder, Publisher, State};
pub use crate::write::{Content, Lock, Locking};
