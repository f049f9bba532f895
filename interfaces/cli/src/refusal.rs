//! From the client library's errors to what people read: what happened, where, and what to do about it.
//!
//! Knows the stable words of refusals and nothing of single commands.

use anneal_client::{Attempt, Error};

use crate::exit::{Failure, REFUSED};
use crate::output::problems::{self, Sources};
use crate::output::{self, text};

/// A failed call as the end of a command.
pub(crate) fn failure(error: Error) -> Failure {
    match &error {
        Error::Unavailable(attempts) => unavailable(attempts),
        Error::OutcomeUnknown {
            request_id,
            attempts,
        } => Failure::refused_with(
            format!(
                "the connection was lost after the request was sent: it may be committed, now or later (request id \
                 {request_id}){}",
                tried(attempts)
            ),
            "see whether it was done before trying again: anneal stack show NAME, or anneal cluster status",
        ),
        Error::Endpoints(error) => Failure::Usage(error.to_string()),
        other => match other.refusal() {
            Some(refusal) => {
                let message = match refusal.message.as_str() {
                    "" if refusal.is_not_implemented() => {
                        "the member that answered runs an older release, which can't do this: ask another one (--endpoints)"
                            .to_owned()
                    }
                    "" => format!("the member answered: {}", refusal.code.description()),
                    words => text::printable(words).into_owned(),
                };
                Failure::refused_with(message, advice(&error))
            }
            None => Failure::refused(error.to_string()),
        },
    }
}

/// The same for a submitted document: its problems are shown with the lines they are on.
pub(crate) fn with_sources(error: Error, sources: &Sources) -> Failure {
    if error.problems().is_empty() {
        return failure(error);
    }
    output::note(problems::show(error.problems(), sources).trim_end());
    output::note(&format!(
        "error: the template was refused: {}",
        problems::sum(error.problems(), unlisted(&error))
    ));
    Failure::Silent(REFUSED)
}

/// As many problems come with a refusal at most.
const LISTED: usize = 100;

/// Errors beside those that came with a refusal. Members say in words alone how many there are beside the first; where fewer came
/// than could, the same words are those of a template.
fn unlisted(error: &Error) -> usize {
    if let Some(last) = error.problems().last().filter(|last| !last.code.is_empty()) {
        return usize::try_from(last.omitted).unwrap_or(usize::MAX);
    }
    // FROZEN: members before 0.2.0 send no codes, and give the count only in this text.
    if error.problems().len() < LISTED {
        return 0;
    }
    let message = error.refusal().map_or("", |refusal| &refusal.message);
    let more = message
        .strip_suffix(" more)")
        .and_then(|message| message.rsplit_once(" (and "))
        .and_then(|(_, more)| more.parse::<usize>().ok());
    more.map_or(0, |more| (more + 1).saturating_sub(error.problems().len()))
}

fn unavailable(attempts: &[Attempt]) -> Failure {
    // A new member would begin a cluster of its own.
    let has_members = attempts
        .iter()
        .any(|it| matches!(it.reason(), Some("no_leader" | "no_quorum" | "not_leader")));
    let hint = match has_members {
        true => {
            "start the members that do not answer. What one knows by itself: anneal cluster members --local. If half of them or more are gone \
             for good: anneal cluster recover --help"
        }
        false => {
            "name the members with --endpoints or ANNEAL_ENDPOINTS, or start one: anneal serve --data-dir DIR"
        }
    };
    Failure::refused_with(
        format!("unavailable: no member could answer{}", tried(attempts)),
        hint,
    )
}

/// No cluster was named, and none found where commands look for one.
pub(crate) fn no_cluster(attempts: &[Attempt]) -> Failure {
    Failure::refused_with(
        format!(
            "there is no cluster here: no ./.anneal in this folder, and no member on this machine{}",
            tried(attempts)
        ),
        "go to the folder in which `anneal up` was run, name members with --endpoints or ANNEAL_ENDPOINTS, or start one: \
         anneal serve --data-dir DIR",
    )
}

fn tried(attempts: &[Attempt]) -> String {
    attempts
        .iter()
        .map(|attempt| {
            format!(
                "\n  {}: {}",
                attempt.endpoint,
                text::indented(&in_words(&attempt.why), 4)
            )
        })
        .collect()
}

/// What the library says of TLS, for people: they see the flags, and not the protocol.
fn in_words(why: &str) -> String {
    let known = [
        (
            "UnknownIssuer",
            "its certificate is not signed by the authority of --tls-ca",
        ),
        (
            "NotValidForName",
            "its certificate is for other names and addresses than this one",
        ),
        (
            "InvalidContentType",
            "it does not speak TLS: leave --tls-ca and the like out",
        ),
        (
            "invalid peer certificate: Expired",
            "its certificate has ended",
        ),
    ];
    let found = known.iter().find(|(word, _)| why.contains(word));
    found.map_or_else(|| why.to_owned(), |(_, words)| format!("{words} ({why})"))
}

fn advice(error: &Error) -> String {
    let refusal = error.refusal();
    let reason = refusal.map_or("", |refusal| refusal.reason.as_str());
    match (error, reason) {
        (Error::AlreadyExists(_), _) => {
            "to change it: anneal stack update; to do whichever fits: anneal up".into()
        }
        (Error::NotFound(_), "stack_not_found") => {
            "the stacks that there are: anneal stack list --all-namespaces".into()
        }
        (Error::NotFound(_), "token_not_found") => {
            "tokens are named by their ids: anneal token list".into()
        }
        (Error::Refused(_), "not_allowed") => {
            "as whom you are taken, and what you may do: anneal whoami; in another namespace: --namespace NAME".into()
        }
        (Error::BaseMoved(refusal), _) if refusal.revision > 0 => format!(
            "revision {} has won; look at it, then decide anew",
            refusal.revision
        ),
        (Error::Refused(_), "stack_protected") => {
            "take the protection back first: anneal stack update NAME -f FILE --protect=false"
                .into()
        }
        (Error::Refused(_), "resource_protected") => {
            "take `protect: true` out of the resource first, in a change of its own".into()
        }
        (Error::Refused(_), "level_held_back") => {
            "start them with the new release, or remove those that are gone for good: anneal cluster remove ID".into()
        }
        (Error::HistoryGone(_), _) => "watch from now on with --from-now".into(),
        _ => String::new(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn in_the_wrong_folder_people_are_told_where_to_go() {
        let text = no_cluster(&[Attempt {
            endpoint: "127.0.0.1:1".into(),
            why: "Connection refused".into(),
        }])
        .to_string();
        for words in [
            "no ./.anneal in this folder",
            "Connection refused",
            "go to the folder",
        ] {
            assert!(text.contains(words), "{text}");
        }
    }

    #[test]
    fn a_refusal_says_how_many_errors_there_are_beside_those_that_came_with_it() {
        let refused = |message: &str, listed: usize| {
            Error::Invalid(anneal_client::Refusal {
                code: tonic::Code::InvalidArgument,
                reason: "invalid_template".into(),
                message: message.into(),
                problems: vec![anneal_client::v1::Problem::default(); listed],
                revision: 0,
            })
        };
        let many = "x.yaml:1:1: unknown (and 3 more) (and 149 more)";
        assert_eq!(unlisted(&refused(many, LISTED)), 50);
        let all = "x.yaml:1:1: unknown (and 99 more)";
        assert_eq!(unlisted(&refused(all, LISTED)), 0);
        let named = "x.yaml:1:1: does not satisfy allowed_pattern: x (and 149 more)";
        assert_eq!(unlisted(&refused(named, 1)), 0);
    }

    #[test]
    fn an_unreachable_cluster_is_told_member_by_member() {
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
        // Whoever has members is not told to start a cluster of their own.
        assert!(text.contains("cluster members --local"), "{text}");
        assert!(!text.contains("anneal serve"), "{text}");
    }
}
