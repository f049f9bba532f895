//! What every way to authenticate shares: the bearer scheme, and the error for bad credentials.

use tonic::{Code, Status};

use crate::status::status;

pub const BEARER: &str = "Bearer ";

/// Creates an `Unauthenticated` status.
pub(crate) fn unauthenticated(reason: &str) -> Status {
    status(Code::Unauthenticated, "not_authenticated", reason)
}
