//! Builds a [`SubmitError`] from the failures of the store and of templates, which the crate that
//! defines the error does not know.

pub(crate) use anneal_planner::{ByteSize, problem_to_proto};
pub use anneal_planner::{
    InvalidTemplate, STACK_CHANGED, SubmitError, TooLarge, Unavailable, list_names,
};
use anneal_proto::v1;
use anneal_resource::compliance::ComplianceError;
use anneal_store::replica::{COMMAND_BYTES, LeaderHint, ProposeError, ReadError};

/// Returns Heat's error for a rolling update whose pauses between batches would use up the stack's
/// timeout.
pub(crate) fn update_timeout_error(source: &str) -> SubmitError {
    let message = "The current update policy will result in stack update timeout.";
    let problem = v1::Problem {
        severity: "error".to_owned(),
        source: source.to_owned(),
        message: message.to_owned(),
        code: anneal_template::ProblemCode::UpdatePolicyExceedsTimeout.to_string(),
        ..Default::default()
    };
    SubmitError::Invalid(InvalidTemplate {
        problems: vec![problem],
        total: 1,
    })
}

/// Converts a failed check of a namespace's policy to a client-facing error.
pub fn from_compliance_error(error: ComplianceError) -> SubmitError {
    match error {
        ComplianceError::Forbidden(violation) => SubmitError::Policy(violation),
        ComplianceError::Storage(_) => SubmitError::Internal(error.to_string()),
    }
}

/// Converts a proposal failure to a client-facing error.
pub fn from_propose_error(error: ProposeError) -> SubmitError {
    let message = error.to_string();
    let outcome_unknown = matches!(error, ProposeError::Unknown | ProposeError::Undecided);
    let (reason, hint) = match error {
        ProposeError::TooLarge { .. } => {
            return TooLarge::new("bytes in a single stack change", COMMAND_BYTES).into();
        }
        ProposeError::NotLeader(hint) => ("not_leader", hint),
        ProposeError::Unavailable(_) | ProposeError::Undecided => ("no_quorum", None),
        ProposeError::Unknown => ("leadership_lost", None),
        ProposeError::Stopped(_) => ("stopped", None),
    };
    unavailable_error(reason, message, hint, outcome_unknown)
}

/// Converts a failed linearizable read to a client-facing error. No change has been proposed at
/// this point.
pub fn from_read_error(error: ReadError) -> SubmitError {
    let message = error.to_string();
    let (reason, hint) = match error {
        ReadError::NotLeader(hint) => ("not_leader", hint),
        ReadError::Unavailable(_) => ("no_quorum", None),
        ReadError::Stopped(_) => ("stopped", None),
    };
    unavailable_error(reason, message, hint, false)
}

fn unavailable_error(
    reason: &'static str,
    message: String,
    hint: Option<LeaderHint>,
    outcome_unknown: bool,
) -> SubmitError {
    let (leader, leader_address) =
        hint.map_or_else(Default::default, |hint| (hint.member_id, hint.address));
    SubmitError::Unavailable(Unavailable {
        reason,
        message,
        leader,
        leader_address,
        outcome_unknown,
    })
}
