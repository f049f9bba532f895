//! The stored response to a client's request.

use bytes::Bytes;

use crate::id::{Revision, StackId};
use crate::row::outcome::Outcome;

/// The answer that a repeated request receives instead of being executed again.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RequestRow {
    pub outcome: Outcome,
    /// The log index at which the request was executed. 0 if the request was stored below
    /// `Feature::OriginalResponses`, in which case `details` is empty too.
    pub index: u64,
    pub details: ResponseDetails,
}

/// The parts of a response that its [`Outcome`] does not hold.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ResponseDetails {
    /// For a command on a resource or an inbox, the stack and its revision at the time.
    pub stack: Option<(StackId, Revision)>,
    /// Set for an empty approval, and for a pause or resume that the cluster did not need.
    pub is_unchanged: bool,
    /// The [warnings](crate::command::Difference::warnings) of a submission.
    pub warnings: Bytes,
}

impl From<Outcome> for RequestRow {
    fn from(outcome: Outcome) -> Self {
        Self {
            outcome,
            ..Self::default()
        }
    }
}
