//! The error of an operation on values.

use std::borrow::Cow;
use std::fmt;

use anneal_budget::Exhausted;

use crate::path::{Path, Step};

/// A failed operation on a value. The message never quotes sensitive data.
#[derive(Clone, Debug, PartialEq)]
pub struct Error {
    /// The reason, as a lowercase sentence without a final period.
    pub message: Cow<'static, str>,
    /// The offending part of the value, or empty for the value as a whole.
    pub path: Path,
}

impl Error {
    /// Creates an error about a value as a whole.
    pub fn new(message: impl Into<Cow<'static, str>>) -> Self {
        Self {
            message: message.into(),
            path: Path::default(),
        }
    }

    /// Prepends `step` to the path.
    #[must_use]
    pub fn within(mut self, step: Step) -> Self {
        self.path.0.insert(0, step);
        self
    }
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.path.0.is_empty() {
            f.write_str(&self.message)
        } else {
            write!(f, "at {}: {}", self.path, self.message)
        }
    }
}

impl std::error::Error for Error {}

impl From<Exhausted> for Error {
    fn from(exhausted: Exhausted) -> Self {
        Self::new(exhausted.to_string())
    }
}

impl From<Error> for String {
    fn from(error: Error) -> Self {
        error.to_string()
    }
}
