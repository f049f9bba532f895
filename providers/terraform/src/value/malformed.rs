//! What can't be understood, and where it is.

use std::fmt;

use anneal_provider::{PropertyPath, Step};

/// A type, schema or value that can't be understood or written.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Malformed {
    /// Where it is.
    pub path: PropertyPath,
    /// What is wrong with it.
    pub message: String,
}

impl Malformed {
    /// Something wrong right here.
    pub fn new(message: impl Into<String>) -> Self {
        Self {
            path: PropertyPath::default(),
            message: message.into(),
        }
    }

    /// The same as the holder of the value sees it, one step further out. Paths are made only when something is wrong.
    #[must_use]
    pub(crate) fn within(mut self, step: Step) -> Self {
        self.path.0.insert(0, step);
        self
    }

    /// The same, seen by who knows the value as one of this name.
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
