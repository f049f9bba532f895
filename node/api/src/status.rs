//! Converts rejections and operational errors to gRPC statuses with error details. The mapping to
//! status codes is defined here.

use anneal_changes::submission::{STACK_CHANGED, SubmitError, Unavailable, from_read_error};
use anneal_proto::v1;
use anneal_statemachine::outcome::Rejection;
use anneal_store::replica::{MembershipError, ReadError};
use prost::Message as _;
use tonic::{Code, Status};

/// The log target that operators use in `ANNEAL_LOG` to select this module's events.
const LOG_TARGET: &str = "anneal_node::service::status";

/// Maximum encoded size of the problems in an error's details. The details are sent in a header,
/// and clients limit the size of headers.
const MAX_PROBLEMS_BYTES: usize = 32 * 1024;
/// Maximum size of a status message, which is also sent in a header.
const MAX_MESSAGE_BYTES: usize = 4 * 1024;

/// Creates a status whose details carry a stable, machine-readable reason.
pub(crate) fn status(code: Code, reason: &str, message: &str) -> Status {
    let detail = v1::ErrorDetail {
        reason: reason.to_owned(),
        ..Default::default()
    };
    with_detail(code, message, &detail)
}

fn with_detail(code: Code, message: &str, detail: &v1::ErrorDetail) -> Status {
    let end = message.floor_char_boundary(MAX_MESSAGE_BYTES);
    Status::with_details(code, &message[..end], detail.encode_to_vec().into())
}

/// Whether a read failed only because its stack changed concurrently.
pub(super) fn is_stack_changed(status: &Status) -> bool {
    v1::ErrorDetail::decode(status.details()).is_ok_and(|detail| detail.reason == STACK_CHANGED)
}

/// Converts a failed request to a status.
pub(crate) fn to_status(error: SubmitError) -> Status {
    let message = error.to_string();
    match error {
        SubmitError::Argument(_) => status(Code::InvalidArgument, "invalid_argument", &message),
        SubmitError::Unsupported(_) => {
            status(Code::InvalidArgument, "unsupported_operation", &message)
        }
        SubmitError::Invalid(invalid) => {
            let detail = v1::ErrorDetail {
                reason: "invalid_template".to_owned(),
                problems: truncate_problems(invalid.problems, invalid.total),
                ..Default::default()
            };
            with_detail(Code::InvalidArgument, &message, &detail)
        }
        SubmitError::Policy(_) => {
            let reason = anneal_policy::Violation::CODE;
            status(Code::PermissionDenied, reason, &message)
        }
        SubmitError::TooLarge(_) => status(Code::ResourceExhausted, "too_large", &message),
        // Not `Unavailable`, because the client would then retry the oversized request on the next
        // member.
        SubmitError::NoMemory { .. } => status(Code::ResourceExhausted, "no_memory", &message),
        SubmitError::DiskFull(_) | SubmitError::HostDiskFull(_) => {
            status(Code::ResourceExhausted, "disk_full", &message)
        }
        SubmitError::Rejected(rejection) => rejection_status(&rejection),
        SubmitError::PlanStale { .. } | SubmitError::PlanOutdated(_) => {
            status(Code::FailedPrecondition, "plan_stale", &message)
        }
        SubmitError::Unaccepted(conflicts) => {
            let total = conflicts.len();
            let problems = conflicts.into_iter().map(v1::Problem::from).collect();
            let detail = v1::ErrorDetail {
                reason: "conflict".to_owned(),
                problems: truncate_problems(problems, total),
                ..Default::default()
            };
            with_detail(Code::FailedPrecondition, &message, &detail)
        }
        SubmitError::ReviewRequired(_) => {
            status(Code::FailedPrecondition, "review_required", &message)
        }
        SubmitError::PlanUnavailable { .. } => {
            status(Code::FailedPrecondition, "plan_unknown", &message)
        }
        SubmitError::Protected { .. } => {
            status(Code::FailedPrecondition, "resource_protected", &message)
        }
        SubmitError::RemovesStateful { .. } | SubmitError::ReplacesInProtectedStack { .. } => {
            status(Code::FailedPrecondition, "stack_protected", &message)
        }
        SubmitError::Deleting(_) => status(Code::FailedPrecondition, "deleting", &message),
        SubmitError::RevisionGone(_) => status(Code::NotFound, "revision_gone", &message),
        SubmitError::Cancelled(_) => status(Code::Aborted, "plan_cancelled", &message),
        SubmitError::TooBusy(_) => status(Code::Aborted, "too_busy", &message),
        SubmitError::Unavailable(details) => unavailable(details),
        SubmitError::Internal(_) => {
            anneal_telemetry::error!(target: LOG_TARGET, %message, "request failed with an internal error");
            status(Code::Internal, "internal", &message)
        }
    }
}

/// Returns as many of the first problems as fit within `MAX_PROBLEMS_BYTES`.
fn truncate_problems(problems: Vec<v1::Problem>, total: usize) -> Vec<v1::Problem> {
    let mut bytes = 0;
    let mut listed: Vec<v1::Problem> = problems
        .into_iter()
        .take_while(|problem| {
            bytes += problem.encoded_len();
            bytes <= MAX_PROBLEMS_BYTES
        })
        .collect();
    let omitted = total.saturating_sub(listed.len());
    if let Some(last) = listed.last_mut() {
        last.omitted = omitted as u64;
    }
    listed
}

/// Converts a deterministic rejection by the state machine to a status.
fn rejection_status(rejection: &Rejection) -> Status {
    let (code, reason) = match rejection {
        Rejection::AlreadyExists { .. } => (Code::AlreadyExists, "stack_exists"),
        Rejection::StackNotFound { .. } => (Code::NotFound, "stack_not_found"),
        Rejection::ResourceNotFound { .. } => (Code::NotFound, "resource_not_found"),
        Rejection::RevisionNotFound(_) => (Code::NotFound, "revision_not_found"),
        Rejection::BaseMoved { .. } => (Code::Aborted, "base_moved"),
        Rejection::RollbackNotDue(_) => (Code::FailedPrecondition, "rollback_not_due"),
        Rejection::StackProtected { .. } => (Code::FailedPrecondition, "stack_protected"),
        Rejection::ResourceProtected { .. } => (Code::FailedPrecondition, "resource_protected"),
        Rejection::DanglingReference { .. } => (Code::InvalidArgument, "dangling_reference"),
        Rejection::DuplicateResource { .. } => (Code::InvalidArgument, "duplicate_resource"),
        Rejection::TooManyResources { .. } => (Code::ResourceExhausted, "too_many_resources"),
        Rejection::RequestTooOld { .. } => (Code::FailedPrecondition, "request_too_old"),
        Rejection::StageIncomplete { .. } => (Code::Aborted, "stage_incomplete"),
        Rejection::EngineNotLive(_) => (Code::FailedPrecondition, "engine_not_live"),
        Rejection::HostIsLive(_) => (Code::FailedPrecondition, "host_is_live"),
        Rejection::HostNotFound(_) => (Code::NotFound, "host_not_found"),
        Rejection::NotOnHold { .. } => (Code::FailedPrecondition, "not_on_hold"),
        Rejection::HasObject { .. } => (Code::FailedPrecondition, "has_object"),
        Rejection::ActionInFlight { .. } => (Code::FailedPrecondition, "action_in_flight"),
        Rejection::NothingToImport { .. } => (Code::FailedPrecondition, "nothing_to_import"),
        Rejection::PhysicalIdHeld { .. } => (Code::FailedPrecondition, "physical_id_held"),
        Rejection::TokenExists { .. } => (Code::AlreadyExists, "token_exists"),
        Rejection::TokenNotFound { .. } => (Code::NotFound, "token_not_found"),
        Rejection::RecordChanged => (Code::Aborted, "record_changed"),
        Rejection::TooManyTokens { .. } => (Code::ResourceExhausted, "too_many_tokens"),
        Rejection::TooManySignals { .. } => (Code::ResourceExhausted, "too_many_signals"),
        Rejection::NotAtHook { .. } => (Code::FailedPrecondition, "not_at_hook"),
        _ => (Code::FailedPrecondition, "rejected"),
    };
    let detail = v1::ErrorDetail {
        reason: reason.to_owned(),
        revision: match rejection {
            Rejection::BaseMoved { current } => current.0,
            _ => 0,
        },
        arguments: rejection
            .arguments()
            .into_iter()
            .map(|(name, value)| (name.to_owned(), value))
            .collect(),
        ..Default::default()
    };
    with_detail(code, &rejection.to_string(), &detail)
}

/// Creates an `Unavailable` status with a leader hint.
pub(crate) fn unavailable(details: Unavailable) -> Status {
    let detail = v1::ErrorDetail {
        reason: details.reason.to_owned(),
        leader: details.leader,
        leader_address: details.leader_address,
        outcome_unknown: details.outcome_unknown,
        ..Default::default()
    };
    with_detail(Code::Unavailable, &details.message, &detail)
}

/// Converts the error of a linearizable read to a status.
pub(crate) fn read_error_status(error: ReadError) -> Status {
    to_status(from_read_error(error))
}

/// Converts a failed membership change to a status.
pub(crate) fn membership_error_status(error: MembershipError) -> Status {
    let message = error.to_string();
    let (code, reason) = match error {
        MembershipError::NotLeader(hint) => return read_error_status(ReadError::NotLeader(hint)),
        MembershipError::Unavailable(_) => (Code::Unavailable, "no_quorum"),
        MembershipError::Stopped(_) => (Code::Unavailable, "stopped"),
        MembershipError::NoSuchMember(_) => (Code::NotFound, "no_such_member"),
        MembershipError::LosesQuorum { .. } => (Code::FailedPrecondition, "loses_quorum"),
        MembershipError::FilesNotReplicated(_) => {
            (Code::FailedPrecondition, "files_not_replicated")
        }
        MembershipError::NotVoter(_) => (Code::FailedPrecondition, "not_voter"),
        MembershipError::NoSuccessor | MembershipError::TransferFailed(_) => {
            (Code::FailedPrecondition, "no_successor")
        }
    };
    status(code, reason, &message)
}

/// Converts a storage error, caused by a disk failure or a bug, to a status. The reader has already
/// reported the error as fatal, so the member is about to exit.
pub(crate) fn storage_error_status(error: impl std::fmt::Display) -> Status {
    to_status(SubmitError::storage(error))
}

/// Returns the last note of a rendered Terraform diagnostic, which gives its cause.
pub(crate) fn explanation(problem: &v1::Problem) -> Option<&str> {
    let mut lines = problem.rendered.lines().rev();
    lines.find_map(|line| line.trim_start().strip_prefix("= "))
}

#[cfg(test)]
mod tests {
    use anneal_changes::submission::InvalidTemplate;
    use anneal_statemachine::id::Revision;

    use super::*;

    fn detail(status: &Status) -> v1::ErrorDetail {
        v1::ErrorDetail::decode(status.details()).unwrap()
    }

    #[test]
    fn base_moved_status_includes_the_current_revision() {
        let current = Revision(9);
        let status = rejection_status(&Rejection::BaseMoved { current });
        assert_eq!(status.code(), Code::Aborted);
        assert_eq!(detail(&status).reason, "base_moved");
        assert_eq!(detail(&status).revision, 9);
    }

    #[test]
    fn problems_are_truncated_to_fit_the_header_and_counted() {
        let problem = v1::Problem {
            message: "x".repeat(200),
            ..Default::default()
        };
        let invalid = InvalidTemplate {
            problems: vec![problem; 1000],
            total: 1000,
        };
        let status = to_status(invalid.into());
        assert!(status.details().len() < MAX_PROBLEMS_BYTES + 1024);
        let listed = detail(&status).problems;
        assert!(listed.len() > 100);
        assert_eq!(listed.len() as u64 + listed.last().unwrap().omitted, 1000);
        assert!(status.message().ends_with("(and 999 more)"));
    }
}
