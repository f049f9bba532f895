//! Why a provider cannot be had: what is wrong, and what to do about it.

use std::fmt;
use std::io;
use std::path::Path;

/// Why a provider was not found, chosen or installed. Its text says which provider, what, and what to do.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Error {
    message: String,
    advice: String,
    may_pass: bool,
}

impl Error {
    /// Stays until somebody does something.
    pub(super) fn lasting(message: impl Into<String>, advice: impl Into<String>) -> Self {
        Self {
            message: message.into(),
            advice: advice.into(),
            may_pass: false,
        }
    }

    /// May be over at the next attempt.
    pub(super) fn passing(message: impl Into<String>, advice: impl Into<String>) -> Self {
        Self {
            may_pass: true,
            ..Self::lasting(message, advice)
        }
    }

    /// A file or folder that cannot be used.
    pub(super) fn of_path(doing: &str, path: &Path, error: &io::Error) -> Self {
        let message = format!("cannot {doing} {}: {error}", path.display());
        match error.kind() {
            io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded => {
                Self::passing(message, "make room there and try again")
            }
            io::ErrorKind::PermissionDenied => Self::lasting(
                message,
                "let the user of this process do so, or run it as another",
            ),
            io::ErrorKind::ReadOnlyFilesystem => Self::lasting(
                message,
                format!(
                    "name a directory that can be written to in {}",
                    anneal_provider::HOST_DIR_VARIABLE
                ),
            ),
            _ => Self::passing(message, ""),
        }
    }

    /// No other member has the provider either. `provider`: as people install it.
    pub(super) fn nor_elsewhere(self, provider: &str) -> Self {
        Self {
            message: format!("{}; and no other member has it", self.message),
            advice: format!("install it on one of them: anneal provider install {provider}"),
            ..self
        }
    }

    /// Names the provider that it is about.
    pub(super) fn about(mut self, provider: impl fmt::Display) -> Self {
        self.message = format!("provider {provider}: {}", self.message);
        self
    }

    /// What is wrong.
    pub fn message(&self) -> &str {
        &self.message
    }

    /// What to do about it; empty when there is nothing to say.
    pub fn advice(&self) -> &str {
        &self.advice
    }

    /// Whether the next attempt may do better although nobody has done anything.
    pub fn may_pass(&self) -> bool {
        self.may_pass
    }
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)?;
        if !self.advice.is_empty() {
            write!(f, ": {}", self.advice)?;
        }
        Ok(())
    }
}

impl std::error::Error for Error {}
