//! The cluster as an OpenID Connect issuer.
//!
//! The signing key is replicated, so each member signs the tokens of the programs that it runs, and
//! no token ever travels between members.
//!
//! * [`keys`] generates keys, and reads and writes the issuer's record.
//! * [`settings`] validates the URL and the lifetime of tokens.
//! * [`lifecycle`] rotates the keys.
//! * [`discovery`] renders the documents that verifiers read.
//! * [`token`] signs tokens.
//! * [`rules`] decides which tokens, files and variables a stack's programs get.
//!
//! This crate performs no I/O, and knows nothing about when a run starts or ends.

pub mod discovery;
pub mod keys;
pub mod lifecycle;
pub mod rules;
pub mod settings;
pub mod token;

/// The kind of work that a token is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Phase {
    /// Planning, which runs code that nobody has applied yet.
    Plan,
    /// Work that the log has committed, or planning that its caller could commit unasked.
    Apply,
    /// A drift check.
    Check,
}

impl Phase {
    /// Returns the name that tokens use. **Other systems match on these names.**
    pub const fn name(self) -> &'static str {
        match self {
            Self::Plan => "plan",
            Self::Apply => "apply",
            Self::Check => "check",
        }
    }
}
