//! The error type for invalid types, schemas and values.

use std::fmt;

use anneal_provider_core::{PropertyPath, Step};

/// A type, schema or value that cannot be decoded or encoded.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Malformed {
    /// The location of the problem within the value.
    pub path: PropertyPath,
    /// A description of the problem.
    pub message: String,
}

impl Malformed {
    /// Creates an error with an empty path.
    pub fn new(message: impl Into<String>) -> Self {
        Self {
            path: PropertyPath::default(),
            message: message.into(),
        }
    }

    /// Prepends `step` to the path. Paths are built while the error propagates, so successful calls
    /// do not allocate them.
    #[must_use]
    pub(crate) fn within(mut self, step: Step) -> Self {
        self.path.0.insert(0, step);
        self
    }

    /// Prepends the attribute or key `name` to the path.
    #[must_use]
    pub(crate) fn under(self, name: &str) -> Self {
        self.within(Step::Name(name.to_owned()))
    }
}

impl fmt::Display for Malformed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if !self.path.0.is_empty() {
            write!(f, "{}: ", self.path)?;
        }
        f.write_str(&self.message)
    }
}

impl std::error::Error for Malformed {}
