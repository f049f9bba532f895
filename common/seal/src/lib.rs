//! Encryption at rest. What is written is sealed with a *data key* (AES-256-GCM). Data keys are kept in a file beside the data,
//! each wrapped with the *master key*, which comes from outside and is written nowhere. So a new master key costs one small file.
//!
//! Knows nothing of what is sealed, and of whom the keys belong to.

mod data_key;
mod error;
mod master;
mod ring_file;
mod seals;
mod write_key;

pub use data_key::is_sealed;
pub use error::KeyError;
pub use master::{MASTER_MIN_BYTES, Master};
pub use seals::Seals;
pub use write_key::{WriteKey, Writer};
