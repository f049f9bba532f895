//! Refusals and operating errors as gRPC statuses with details. The one place that knows which code means what.

use anneal_planner::submit::{Refused, STACK_CHANGED, Unavailable, unsure};
use anneal_proto::v1;
use anneal_statemachine::outcome::Rejection;
use anneal_store::replica::{MembershipError, ReadError};
use prost::Message as _;
use tonic::{Code, Status};

/// The name by which operators select this module's events in `ANNEAL_LOG`.
const LOG_TARGET: &str = "anneal_node::service::status";

/// Details travel in a header; this many bytes of problems fit into what clients take.
const PROBLEMS_BYTES: usize = 32 * 1024;
/// The message travels in a header too.
const MESSAGE_BYTES: usize = 4 * 1024;

/// A status with a stable word for its reason.
pub(crate) fn status(code: Code, reason: &str, message: &str) -> Status {
    let detail = v1::ErrorDetail {
        reason: reason.to_owned(),
        ..Default::default()
    };
    with_detail(code, message, &detail)
}

fn with_detail(code: Code, message: &str, detail: &v1::ErrorDetail) -> Status {
    let end = message.floor_char_boundary(MESSAGE_BYTES);
    Status::with_details(code, &message[..end], detail.encode_to_vec().into())
}

/// Whether a read has failed only because its stack was changed meanwhile.
pub(super) fn is_stack_changed(status: &Status) -> bool {
    v1::ErrorDetail::decode(status.details()).is_ok_and(|detail| detail.reason == STACK_CHANGED)
}

/// A refusal of a change.
pub(crate) fn refused(refused: Refused) -> Status {
    let message = refused.to_string();
    match refused {
        Refused::Argument(_) => status(Code::InvalidArgument, "invalid_argument", &message),
        Refused::Invalid(invalid) => {
            let detail = v1::ErrorDetail {
                reason: "invalid_template".to_owned(),
                problems: listed(invalid.problems, invalid.total),
                ..Default::default()
            };
            with_detail(Code::InvalidArgument, &message, &detail)
        }
        Refused::TooLarge(_) => status(Code::ResourceExhausted, "too_large", &message),
        // Not unavailable: whoever asked would go on to the next member with it.
        Refused::NoMemory { .. } => status(Code::ResourceExhausted, "no_memory", &message),
        Refused::Rejected(rejection) => rejected(&rejection),
        Refused::PlanStale { .. } => status(Code::FailedPrecondition, "plan_stale", &message),
        Refused::Unplanned { .. } => status(Code::FailedPrecondition, "plan_unknown", &message),
        Refused::Protected { .. } => {
            status(Code::FailedPrecondition, "resource_protected", &message)
        }
        Refused::Deleting(_) => status(Code::FailedPrecondition, "deleting", &message),
        Refused::RevisionGone(_) => status(Code::NotFound, "revision_gone", &message),
        Refused::TooBusy(_) => status(Code::Aborted, "too_busy", &message),
        Refused::Unavailable(known) => unavailable(known),
        Refused::Internal(_) => {
            anneal_telemetry::error!(target: LOG_TARGET, %message, "a request failed inside");
            status(Code::Internal, "internal", &message)
        }
    }
}

/// The first problems, as many as fit.
fn listed(problems: Vec<v1::Problem>, total: usize) -> Vec<v1::Problem> {
    let mut bytes = 0;
    let mut listed: Vec<v1::Problem> = problems
        .into_iter()
        .take_while(|problem| {
            bytes += problem.encoded_len();
            bytes <= PROBLEMS_BYTES
        })
        .collect();
    let omitted = total.saturating_sub(listed.len());
    if let Some(last) = listed.last_mut() {
        last.omitted = omitted as u64;
    }
    listed
}

/// A deterministic "no".
fn rejected(rejection: &Rejection) -> Status {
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

/// Nobody can do it now.
pub(crate) fn unavailable(known: Unavailable) -> Status {
    let detail = v1::ErrorDetail {
        reason: known.reason.to_owned(),
        leader: known.leader,
        leader_address: known.leader_address,
        outcome_unknown: known.outcome_unknown,
        ..Default::default()
    };
    with_detail(Code::Unavailable, &known.message, &detail)
}

/// A read that can't be served now.
pub(crate) fn unreadable(error: ReadError) -> Status {
    refused(unsure(error))
}

/// A change of the membership that was not made.
pub(crate) fn membership(error: MembershipError) -> Status {
    let message = error.to_string();
    let (code, reason) = match error {
        MembershipError::NotLeader(hint) => return unreadable(ReadError::NotLeader(hint)),
        MembershipError::Unavailable(_) => (Code::Unavailable, "no_quorum"),
        MembershipError::Stopped(_) => (Code::Unavailable, "stopped"),
        MembershipError::NoSuchMember(_) => (Code::NotFound, "no_such_member"),
        MembershipError::LosesQuorum { .. } => (Code::FailedPrecondition, "loses_quorum"),
        MembershipError::NotVoter(_) => (Code::FailedPrecondition, "not_voter"),
        MembershipError::NoSuccessor => (Code::FailedPrecondition, "no_successor"),
    };
    status(code, reason, &message)
}

/// Rows can't be read: the disk, or a bug. The member has been told by whoever read them, and is about to end.
pub(crate) fn storage(error: impl std::fmt::Display) -> Status {
    refused(Refused::storage(error))
}

#[cfg(test)]
mod tests {
    use anneal_planner::submit::Invalid;
    use anneal_statemachine::id::Revision;

    use super::*;

    fn detail(status: &Status) -> v1::ErrorDetail {
        v1::ErrorDetail::decode(status.details()).unwrap()
    }

    #[test]
    fn a_moved_base_says_which_revision_won() {
        let current = Revision(9);
        let status = rejected(&Rejection::BaseMoved { current });
        assert_eq!(status.code(), Code::Aborted);
        assert_eq!(detail(&status).reason, "base_moved");
        assert_eq!(detail(&status).revision, 9);
    }

    #[test]
    fn a_thousand_problems_fit_into_a_header_and_the_message_counts_them() {
        let problem = v1::Problem {
            message: "x".repeat(200),
            ..Default::default()
        };
        let invalid = Invalid {
            problems: vec![problem; 1000],
            total: 1000,
        };
        let status = refused(invalid.into());
        assert!(status.details().len() < PROBLEMS_BYTES + 1024);
        let listed = detail(&status).problems;
        assert!(listed.len() > 100);
        assert_eq!(listed.len() as u64 + listed.last().unwrap().omitted, 1000);
        assert!(status.message().ends_with("(and 999 more)"));
    }
}
