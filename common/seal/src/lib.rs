//! Encryption at rest, using envelope encryption.
//!
//! Data is encrypted (*sealed*) with a *data key* using AES-256-GCM. Data keys are stored in a key
//! file next to the data, each wrapped with the *master key*, which the operator supplies and which
//! is never written to disk. Rotating the master key therefore rewrites only the key file.
//!
//! This crate treats the data as opaque bytes and does not depend on the owner of the keys.

mod data_key;
mod error;
mod key_file;
mod master;
mod seals;
mod write_key;

pub use data_key::is_sealed;
pub use error::KeyError;
pub use master::{MASTER_MIN_BYTES, Master};
pub use seals::Seals;
pub use write_key::{WriteKey, Writer};
