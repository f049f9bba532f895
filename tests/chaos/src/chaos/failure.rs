//! Distinguishes bugs in Anneal, which fail a run, from harness failures, which make the run
//! inconclusive.

use std::fmt;

/// The reason why a step of a run failed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Failure {
    /// The harness or its host machine failed.
    Harness(String),
    /// Anneal violated a guarantee.
    Product(String),
}

impl Failure {
    /// Prefixes the message with the step that was in progress.
    pub(super) fn with_context(&self, context: &str) -> Self {
        match self {
            Self::Harness(reason) => Self::Harness(format!("{context}: {reason}")),
            Self::Product(reason) => Self::Product(format!("{context}: {reason}")),
        }
    }
}

impl From<String> for Failure {
    fn from(reason: String) -> Self {
        Self::Harness(reason)
    }
}

impl From<&str> for Failure {
    fn from(reason: &str) -> Self {
        Self::Harness(reason.to_owned())
    }
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Harness(reason) => write!(f, "the harness failed: {reason}"),
            Self::Product(reason) => write!(f, "violation: {reason}"),
        }
    }
}
