//! The error of a provider call that returned no usable response.

use tonic::Code;

/// The reason why a provider call produced no response.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CallError {
    /// The provider process is not running, or exited during the call.
    #[error("{message}")]
    Gone {
        /// A description of how the process exited.
        message: String,
        /// Whether the request may have reached the provider, in which case the change may have
        /// been applied.
        begun: bool,
    },
    /// The response could not be decoded.
    #[error("cannot decode the provider's response: {0}")]
    InvalidResponse(String),
    /// The provider rejected the call with a gRPC error.
    #[error("the provider rejected the call: {message} ({code})")]
    Refused {
        /// The gRPC status code.
        code: Code,
        /// The gRPC status message.
        message: String,
    },
}
