//! The error type for conversions between Terraform state files and Anneal stacks.

/// The reason why a state file or a stack cannot be converted.
#[derive(Debug, thiserror::Error)]
#[error("{message}")]
pub struct Error {
    pub message: String,
    /// Suggested next step. Empty if no hint applies.
    pub hint: String,
}

impl Error {
    pub fn new(message: String) -> Self {
        Self::with_hint(message, "")
    }

    pub fn with_hint(message: String, hint: impl Into<String>) -> Self {
        Self {
            message,
            hint: hint.into(),
        }
    }
}
