//! Client error types. This is the only module that interprets gRPC status codes.

use std::fmt;

use anneal_proto::v1;
use prost::Message as _;
use tonic::{Code, Status};

use crate::{
    endpoint::{EndpointError, root_cause},
    name::RequestId,
};

/// A member's rejection of a request.
#[derive(Debug, Clone, PartialEq)]
pub struct Refusal {
    /// The gRPC status code.
    pub code: Code,
    /// Stable, machine-readable error code, such as `stack_exists`, `base_moved` or
    /// `invalid_template`. Empty if the member sent no code.
    pub reason: String,
    /// Human-readable error message.
    pub message: String,
    /// For an invalid template, every problem with its line and column.
    pub problems: Vec<v1::Problem>,
    /// The stack's current revision. Set if `reason` is `base_moved`, which means that the request
    /// expected a different revision.
    pub revision: u64,
}

impl Refusal {
    /// Returns whether the member runs a release that does not implement the RPC.
    pub fn is_not_implemented(&self) -> bool {
        self.code == Code::Unimplemented
    }
}

impl fmt::Display for Refusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)
    }
}

/// A failed attempt to send a request to an endpoint.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Attempt {
    /// The endpoint, as `HOST:PORT`.
    pub endpoint: String,
    /// Human-readable description of the failure.
    pub why: String,
}

impl Attempt {
    /// Returns the member's stable reason code, such as `no_leader`, or `None` if no member
    /// responded.
    ///
    /// The code is parsed from the bracketed suffix of `why`, because adding a field to this struct
    /// would be a breaking change.
    pub fn reason(&self) -> Option<&str> {
        let (_, reason) = self.why.strip_suffix(']')?.rsplit_once(" [")?;
        let is_code = |byte: u8| byte.is_ascii_lowercase() || byte == b'_';
        reason.bytes().all(is_code).then_some(reason)
    }
}

/// The failures seen while a call tries the cluster's endpoints. Holds only the most recent failure
/// of each endpoint.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Attempts(pub(crate) Vec<Attempt>);

impl Attempts {
    /// Records the latest failure of `endpoint`. A timeout never overwrites an earlier, more
    /// informative failure.
    pub(crate) fn record(&mut self, endpoint: &str, why: String, is_timeout: bool) {
        if is_timeout && self.0.iter().any(|known| known.endpoint == endpoint) {
            return;
        }
        let endpoint = endpoint.to_owned();
        self.0.retain(|known| known.endpoint != endpoint);
        self.0.push(Attempt { endpoint, why });
    }
}

fn format_attempts(attempts: &[Attempt]) -> String {
    let lines: Vec<String> = attempts
        .iter()
        .map(|attempt| format!("{}: {}", attempt.endpoint, attempt.why))
        .collect();
    lines.join("; ")
}

/// An error returned by a [`Client`](crate::Client) call.
#[derive(Debug, Clone, PartialEq, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The endpoint list is invalid, or an endpoint must not receive the token.
    #[error(transparent)]
    Endpoints(#[from] EndpointError),
    /// The stack, resource or member does not exist.
    #[error("{0}")]
    NotFound(Refusal),
    /// The object to create already exists.
    #[error("{0}")]
    AlreadyExists(Refusal),
    /// The request or its template is invalid. [`Error::problems`] returns the locations.
    #[error("{0}")]
    Invalid(Refusal),
    /// The request required the stack to be at `base_revision`, but the stack has changed since.
    /// [`Refusal::revision`] holds the current revision.
    #[error("{0}")]
    BaseMoved(Refusal),
    /// The caller lacks permission, or the cluster's state does not allow the request, for example
    /// because the stack is protected or being deleted, or the plan is stale.
    #[error("{0}")]
    Refused(Refusal),
    /// The request exceeds a limit.
    #[error("{0}")]
    TooLarge(Refusal),
    /// The events at the watch's starting position are no longer retained.
    #[error("{0}")]
    HistoryGone(Refusal),
    /// No member could serve the request. No change was applied.
    #[error("unavailable: {}", format_attempts(.0))]
    Unavailable(Vec<Attempt>),
    /// The request was sent, but no response arrived, so the change may be committed now or later.
    /// Retrying with the same request id is safe and reveals the outcome.
    #[error("outcome unknown (request id {request_id}): {}", format_attempts(.attempts))]
    OutcomeUnknown {
        /// The request id to use when retrying.
        request_id: RequestId,
        /// The last failure of each endpoint.
        attempts: Vec<Attempt>,
    },
    /// A member failed internally or violated the protocol.
    #[error("{0}")]
    Internal(Refusal),
}

impl Error {
    /// Returns the member's rejection, or `None` if this error is not a rejection.
    pub fn refusal(&self) -> Option<&Refusal> {
        match self {
            Self::NotFound(refusal)
            | Self::AlreadyExists(refusal)
            | Self::Invalid(refusal)
            | Self::BaseMoved(refusal)
            | Self::Refused(refusal)
            | Self::TooLarge(refusal)
            | Self::HistoryGone(refusal)
            | Self::Internal(refusal) => Some(refusal),
            Self::Endpoints(_) | Self::Unavailable(_) | Self::OutcomeUnknown { .. } => None,
        }
    }

    /// Returns the problems listed in the rejection, or an empty slice.
    pub fn problems(&self) -> &[v1::Problem] {
        self.refusal().map_or(&[], |refusal| &refusal.problems)
    }
}

/// Classification of a failed attempt as final or retryable.
#[derive(Debug, Clone, PartialEq)]
pub(crate) enum AttemptError {
    /// Retrying is pointless, because every member would return the same error.
    Final(Error),
    /// The request may succeed on another member, or later on the same member.
    Retryable {
        reason: String,
        /// Whether the request was sent and may still take effect.
        maybe_applied: bool,
        /// The leader's address, if the member reported it.
        leader: Option<String>,
        /// Whether the attempt timed out without any response.
        is_timeout: bool,
        /// Whether the member works, but has no room for the request until others have finished.
        is_busy: bool,
        /// Whether the member has refused the request because it is not the leader.
        is_deposed: bool,
    },
}

/// Classifies a gRPC status, which may originate from a member or from the transport.
pub(crate) fn classify_status(status: &Status) -> AttemptError {
    if let Some(error) = find_cause::<EndpointError>(status) {
        return AttemptError::Final(error.clone().into());
    }
    let detail = v1::ErrorDetail::decode(status.details()).unwrap_or_default();
    let refusal = || Refusal {
        code: status.code(),
        reason: detail.reason.clone(),
        message: status.message().to_owned(),
        problems: detail.problems.clone(),
        revision: detail.revision,
    };
    if detail.reason == "base_moved" {
        return AttemptError::Final(Error::BaseMoved(refusal()));
    }
    let error = match status.code() {
        Code::NotFound => Error::NotFound(refusal()),
        Code::AlreadyExists => Error::AlreadyExists(refusal()),
        Code::InvalidArgument => Error::Invalid(refusal()),
        Code::FailedPrecondition
        | Code::Aborted
        | Code::PermissionDenied
        | Code::Unauthenticated => Error::Refused(refusal()),
        Code::ResourceExhausted => Error::TooLarge(refusal()),
        Code::OutOfRange if detail.reason == "history_gone" => Error::HistoryGone(refusal()),
        Code::Unavailable => return retryable(status, &detail),
        // A member always sets `reason` in its errors. An empty `reason` therefore means that the
        // gRPC transport produced this status because the connection broke. Retry.
        Code::Unknown | Code::Cancelled | Code::DeadlineExceeded | Code::Internal
            if detail.reason.is_empty() =>
        {
            return retryable(status, &detail);
        }
        _ => Error::Internal(refusal()),
    };
    AttemptError::Final(error)
}

fn retryable(status: &Status, detail: &v1::ErrorDetail) -> AttemptError {
    let is_from_member = !detail.reason.is_empty();
    let maybe_applied = if is_from_member {
        detail.outcome_unknown
    } else {
        !never_connected(status)
    };
    AttemptError::Retryable {
        reason: if is_from_member {
            format!("{} [{}]", describe_status(status), detail.reason)
        } else {
            describe_status(status)
        },
        maybe_applied,
        leader: Some(detail.leader_address.clone()).filter(|address| !address.is_empty()),
        is_timeout: false,
        is_busy: detail.reason == "busy",
        is_deposed: detail.reason == "not_leader",
    }
}

/// Returns whether the connection was never established, in which case the request was not sent.
fn never_connected(status: &Status) -> bool {
    find_cause::<tonic::ConnectError>(status).is_some()
}

fn find_cause<E: std::error::Error + 'static>(status: &Status) -> Option<&E> {
    let first = std::error::Error::source(status);
    std::iter::successors(first, |&error| error.source()).find_map(|error| error.downcast_ref())
}

/// Returns the root cause of a status, falling back to its message and then to the description of
/// its code.
fn describe_status(status: &Status) -> String {
    match std::error::Error::source(status).map(root_cause) {
        Some(text) if !text.is_empty() => text,
        _ if status.message().is_empty() => status.code().description().to_owned(),
        _ => status.message().to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn status(code: Code, detail: v1::ErrorDetail) -> Status {
        Status::with_details(code, "no", detail.encode_to_vec().into())
    }

    #[test]
    fn base_moved_error_carries_the_current_revision() {
        let detail = v1::ErrorDetail {
            reason: "base_moved".into(),
            revision: 7,
            ..Default::default()
        };
        let AttemptError::Final(Error::BaseMoved(refusal)) =
            classify_status(&status(Code::Aborted, detail))
        else {
            panic!("`base_moved` should be a final error");
        };
        assert_eq!(refusal.revision, 7);
    }

    #[test]
    fn no_leader_error_is_retryable_and_has_no_effect() {
        let detail = v1::ErrorDetail {
            reason: "no_leader".into(),
            leader_address: "b:2".into(),
            ..Default::default()
        };
        let expected = AttemptError::Retryable {
            reason: "no [no_leader]".into(),
            maybe_applied: false,
            leader: Some("b:2".into()),
            is_timeout: false,
            is_busy: false,
            is_deposed: false,
        };
        assert_eq!(
            classify_status(&status(Code::Unavailable, detail)),
            expected
        );
    }

    #[test]
    fn a_broken_connection_leaves_the_outcome_unknown() {
        let AttemptError::Retryable { maybe_applied, .. } =
            classify_status(&Status::unknown("broken pipe"))
        else {
            panic!("a broken connection should be retryable");
        };
        assert!(maybe_applied);
    }

    #[test]
    fn invalid_template_error_keeps_all_problems_with_locations() {
        let problem = v1::Problem {
            line: 3,
            column: 7,
            message: "unknown property".into(),
            ..Default::default()
        };
        let detail = v1::ErrorDetail {
            reason: "invalid_template".into(),
            problems: vec![problem.clone(), problem],
            ..Default::default()
        };
        let AttemptError::Final(error) = classify_status(&status(Code::InvalidArgument, detail))
        else {
            panic!("final");
        };
        assert_eq!(error.problems().len(), 2);
        assert_eq!(
            (error.problems()[0].line, error.problems()[0].column),
            (3, 7)
        );
    }
}
