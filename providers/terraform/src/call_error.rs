//! The error of a provider call that returned no usable response.

use tonic::Code;

/// Why a call has no answer.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CallError {
    /// The provider's process is not there, or has ended in mid-call.
    #[error("{message}")]
    Gone {
        /// What is known of its end.
        message: String,
        /// The call had reached the provider, or may have: what it was to do may be done.
        begun: bool,
    },
    /// It has answered what is no answer to this call.
    #[error("the provider's answer can't be read: {0}")]
    Garbage(String),
    /// It does not carry out the call.
    #[error("the provider refuses the call: {message} ({code})")]
    Refused {
        /// The status that it gives.
        code: Code,
        /// Its reason.
        message: String,
    },
}
