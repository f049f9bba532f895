//! Converts client library errors into user-facing messages with hints.
//!
//! Hints are selected by the stable reason codes of rejections. This module does not depend on any
//! individual command.

use std::fmt::Display;

use anneal_client::conflict::Conflict;
use anneal_client::{Attempt, Error};
use anneal_report::exit::{FAILURE, Failure};
use anneal_report::problems::{self, Sources};
use anneal_report::text;

use crate::conflicts;
use crate::context::Context;

/// Converts a client error into a command failure.
pub fn failure(error: Error) -> Failure {
    if let Some(failure) = conflicts::failure(&Conflict::among(error.problems())) {
        return failure;
    }
    match &error {
        Error::Unavailable(attempts) => unavailable(attempts),
        Error::OutcomeUnknown {
            request_id,
            attempts,
        } => outcome_unknown(request_id, attempts),
        Error::Endpoints(error) => Failure::Usage(error.to_string()),
        other => match other.refusal() {
            Some(rejection) => {
                let message = match rejection.message.as_str() {
                    "" if rejection.is_not_implemented() => {
                        "the member runs an older release that does not support this \
                         operation; connect to another member with --endpoints"
                            .to_owned()
                    }
                    "" => format!(
                        "the member returned an error: {}",
                        rejection.code.description()
                    ),
                    phrase => text::printable(phrase).into_owned(),
                };
                Failure::with_hint(message, hint_for(&error))
            }
            None => Failure::new(error.to_string()),
        },
    }
}

/// Converts a submission error into a command failure, reporting any template problems with source
/// excerpts.
pub fn with_sources(ctx: &Context<'_>, error: Error, sources: &Sources) -> Failure {
    if error.problems().iter().all(|problem| problem.is_conflict()) {
        return failure(error);
    }
    ctx.note(problems::show(error.problems(), sources).trim_end());
    ctx.note(&format!(
        "error: the template was rejected: {}",
        problems::summarize(error.problems(), unlisted(&error))
    ));
    Failure::Silent(FAILURE)
}

/// Returns how many template errors are missing from `error`, because the member truncated the
/// list. The last listed problem has the count.
fn unlisted(error: &Error) -> usize {
    let omitted = error.problems().last().map_or(0, |last| last.omitted);
    usize::try_from(omitted).unwrap_or(usize::MAX)
}

/// Hint for a cluster whose members respond but have no quorum.
const NO_QUORUM_HINT: &str = "restart the unreachable members with their existing data directories. To see one member's \
     local view, run `anneal cluster members --local`. If half or more of the members are \
     permanently lost, see `anneal cluster recover --help`";

fn lacks_quorum(attempts: &[Attempt]) -> bool {
    let mut reasons = attempts.iter().filter_map(Attempt::reason);
    reasons.any(|it| {
        matches!(
            it,
            "no_leader" | "no_quorum" | "not_leader" | "leader_unreachable"
        )
    })
}

fn outcome_unknown(request_id: impl Display, attempts: &[Attempt]) -> Failure {
    let check = "check the result before retrying, with `anneal stack show NAME` or `anneal \
                 cluster status`";
    let (cause, hint) = if lacks_quorum(attempts) {
        (
            "the request was not confirmed by a quorum of members",
            format!("{NO_QUORUM_HINT}. Then {check}"),
        )
    } else {
        (
            "the connection was lost after the request was sent",
            check.to_owned(),
        )
    };
    let message = format!(
        "{cause}; the outcome is unknown: the request may have been committed, or may take \
         effect later (request ID {request_id}){}",
        format_attempts(attempts)
    );
    Failure::with_hint(message, hint)
}

fn unavailable(attempts: &[Attempt]) -> Failure {
    // Never suggest `anneal serve` here, because that would create a second cluster. The first
    // cluster may still be running: members without a quorum can be so slow that they appear to be
    // down.
    let hint = if lacks_quorum(attempts) {
        NO_QUORUM_HINT
    } else {
        "check the addresses in --endpoints or ANNEAL_ENDPOINTS (and --tls-ca if the members \
             use TLS), and restart stopped members with their existing data directories"
    };
    Failure::with_hint(
        format!(
            "cluster unavailable: no member could serve the request{}",
            format_attempts(attempts)
        ),
        hint,
    )
}

/// Builds the "no cluster found" failure, used when there are no endpoints, no local state and no
/// member at the default address.
pub fn no_cluster(attempts: &[Attempt]) -> Failure {
    Failure::with_hint(
        format!(
            "no cluster found: no ./.anneal in this directory, and no member running on this \
             machine{}",
            format_attempts(attempts)
        ),
        "change to the directory where you ran `anneal apply`, specify members with --endpoints \
         or ANNEAL_ENDPOINTS, or start a member with `anneal serve --data-dir DIR`",
    )
}

fn format_attempts(attempts: &[Attempt]) -> String {
    attempts
        .iter()
        .map(|attempt| {
            format!(
                "\n  {}: {}",
                attempt.endpoint,
                text::indented(&explain_tls_error(&attempt.why), 4)
            )
        })
        .collect()
}

/// Prefixes a known TLS library error with an explanation in terms of CLI flags.
fn explain_tls_error(reason: &str) -> String {
    let known = [
        (
            "UnknownIssuer",
            "the member's certificate is not signed by the CA in --tls-ca",
        ),
        (
            "NotValidForName",
            "the member's certificate is not valid for this host name or address",
        ),
        (
            "InvalidContentType",
            "the member does not use TLS; omit the --tls-* flags",
        ),
        (
            "invalid peer certificate: Expired",
            "the member's certificate has expired",
        ),
    ];
    let found = known.iter().find(|(pattern, _)| reason.contains(pattern));
    found.map_or_else(
        || reason.to_owned(),
        |(_, phrase)| format!("{phrase} ({reason})"),
    )
}

fn hint_for(error: &Error) -> String {
    let rejection = error.refusal();
    let reason = rejection.map_or("", |rejection| rejection.reason.as_str());
    match (error, reason) {
        (Error::AlreadyExists(_), _) => "to update the stack, use `anneal apply`".into(),
        (Error::NotFound(_), "stack_not_found") => {
            "to list all stacks, run `anneal stack list --all-namespaces`".into()
        }
        (Error::NotFound(_), "token_not_found") => {
            "to list the token IDs, run `anneal token list`".into()
        }
        (Error::Refused(_), "not_allowed") => {
            "run `anneal whoami` to see your identity and roles, or select another namespace \
             with --namespace NAME"
                .into()
        }
        (Error::BaseMoved(rejection), _) if rejection.revision > 0 => format!(
            "the stack is now at revision {}; review that revision and try again",
            rejection.revision
        ),
        (Error::Refused(_), "stack_protected") => {
            "remove the protection first with `anneal apply --stack NAME --protect=false`".into()
        }
        (Error::Refused(_), "resource_protected") => {
            "remove `protect: true` or `prevent_destroy` from the resource first, in a separate \
             update; if the stack is protected, run `anneal apply --stack NAME --protect=false`"
                .into()
        }
        (Error::Refused(_), "level_held_back") => {
            "upgrade those members, or remove permanently lost members with `anneal cluster \
             remove ID`"
                .into()
        }
        (Error::HistoryGone(_), _) => "use --from-now to watch only new events".into(),
        _ => String::new(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn missing_cluster_error_suggests_changing_directory() {
        let text = no_cluster(&[Attempt {
            endpoint: "127.0.0.1:1".into(),
            why: "Connection refused".into(),
        }])
        .to_string();
        for phrase in [
            "no ./.anneal in this directory",
            "Connection refused",
            "change to the directory",
        ] {
            assert!(text.contains(phrase), "{text}");
        }
    }

    #[test]
    fn omitted_error_count_is_read_from_the_last_problem() {
        let rejected = |omitted: u64| {
            let mut problems = vec![anneal_client::v1::Problem::default(); 2];
            problems[1].omitted = omitted;
            Error::Invalid(anneal_client::Refusal {
                code: tonic::Code::InvalidArgument,
                reason: "invalid_template".into(),
                message: "x.yaml:1:1: does not satisfy allowed_pattern: x (and 149 more)".into(),
                problems,
                revision: 0,
            })
        };
        assert_eq!(unlisted(&rejected(50)), 50);
        assert_eq!(unlisted(&rejected(0)), 0);
    }

    #[test]
    fn unresponsive_members_never_lead_to_a_new_cluster() {
        for why in ["no response within 1.0 s", "Connection refused"] {
            let text = unavailable(&[Attempt {
                endpoint: "127.0.0.1:1".into(),
                why: why.into(),
            }])
            .to_string();
            assert!(text.contains("existing data directories"), "{text}");
            assert!(!text.contains("anneal serve"), "{text}");
        }
    }

    #[test]
    fn unconfirmed_request_names_the_missing_quorum() {
        let attempt = Attempt {
            endpoint: "127.0.0.1:1".into(),
            why: "no quorum responded [no_quorum]".into(),
        };
        let text = outcome_unknown("7", &[attempt]).to_string();
        assert!(text.contains("not confirmed by a quorum"), "{text}");
        assert!(text.contains("restart the unreachable members"), "{text}");
    }

    #[test]
    fn unavailable_error_lists_each_endpoint() {
        let failure = failure(Error::Unavailable(vec![
            Attempt {
                endpoint: "127.0.0.1:1".into(),
                why: "connection refused".into(),
            },
            Attempt {
                endpoint: "127.0.0.1:2".into(),
                why: "no leader [no_leader]".into(),
            },
        ]));
        assert_eq!(failure.code(), 1);
        let text = failure.to_string();
        assert!(text.contains("127.0.0.1:1: connection refused"), "{text}");
        assert!(text.contains("127.0.0.1:2: no leader"), "{text}");
        // The hint must not suggest bootstrapping a new cluster when members exist.
        assert!(text.contains("cluster members --local"), "{text}");
        assert!(!text.contains("anneal serve"), "{text}");
    }
}
