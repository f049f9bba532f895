//! What providers say to people, and what that means for the engine.

use anneal_provider::{Failure, FailureClass};

use crate::call_error::CallError;
use crate::plan::property_path;
use crate::wire::{Diagnostic, Severity};

/// Words of a failure after which fewer calls are welcome: providers give no codes.
const ASKS_TO_WAIT: [&str; 8] = [
    "throttl",
    "rate exceeded",
    "rate limit",
    "too many requests",
    "toomanyrequests",
    "slow down",
    "slowdown",
    "requestlimitexceeded",
];

/// HTTP statuses of rejected credentials.
const AUTHENTICATION_STATUSES: [&str; 2] = ["401", "403"];
/// Fragments of the errors that common APIs return for expired or rejected credentials, in lower case
/// and without separators. The plugin protocol has no error codes. A false match costs one restart.
const AUTHENTICATION_ERRORS: [&str; 23] = [
    "aadsts",
    "accessdenied",
    "authenticat",
    "authfailure",
    "credential",
    "expiredtoken",
    "forbidden",
    "invalidaccesskey",
    "invalidapikey",
    "invalidclient",
    "invalidgrant",
    "invalidtoken",
    "notauthorized",
    "permissiondenied",
    "requestexpired",
    "securitytoken",
    "sessionhasexpired",
    "signaturedoesnotmatch",
    "tokenexpired",
    "tokenhasexpired",
    "tokenisexpired",
    "unauthorized",
    "unrecognizedclient",
];

/// Whether a provider's error message suggests that its credentials were rejected.
pub(crate) fn is_authentication_error(message: &str) -> bool {
    let has_status = message.split_whitespace().any(|word| {
        AUTHENTICATION_STATUSES.contains(&word.trim_matches(|it: char| !it.is_alphanumeric()))
    });
    let mut compact = message.to_lowercase();
    compact.retain(char::is_alphanumeric);
    has_status || AUTHENTICATION_ERRORS.iter().any(|it| compact.contains(it))
}

/// The errors among what was said.
pub(crate) fn errors(diagnostics: &[Diagnostic]) -> impl Iterator<Item = &Diagnostic> {
    diagnostics
        .iter()
        .filter(|said| said.severity() != Severity::Warning)
}

/// One of them in words.
pub(crate) fn words(said: &Diagnostic) -> String {
    let detail = said.detail.trim();
    let text = match (said.summary.trim(), detail) {
        (summary, "") => summary.to_owned(),
        ("", detail) => detail.to_owned(),
        (summary, detail) if detail.starts_with(summary) => detail.to_owned(),
        (summary, detail) => format!("{}: {detail}", summary.trim_end_matches(['.', ':'])),
    };
    match said.attribute.as_ref().map(property_path) {
        Some(path) if !path.0.is_empty() => format!("{path}: {text}"),
        _ => text,
    }
}

/// All errors in words; none if there are none.
pub(crate) fn complaint(diagnostics: &[Diagnostic]) -> Option<String> {
    let all: Vec<String> = errors(diagnostics).map(words).collect();
    (!all.is_empty()).then(|| all.join("; "))
}

/// What is wrong with properties, in words.
pub(crate) fn problems(all: &[anneal_provider::Diagnostic]) -> String {
    let all = all.iter().map(|it| format!("{}: {}", it.path, it.message));
    all.collect::<Vec<_>>().join("; ")
}

/// The failure of a provider that has complained, and has done nothing.
pub(crate) fn complained(provider: &str, complaint: &str) -> Failure {
    Failure::nothing_done(class(complaint), format!("{provider}: {complaint}"))
}

/// How soon it is worth to try again after a provider has complained in these words.
pub(crate) fn class(complaint: &str) -> FailureClass {
    let said = complaint.to_lowercase();
    match ASKS_TO_WAIT.iter().any(|words| said.contains(words)) {
        true => FailureClass::Quota,
        false => FailureClass::Transient,
    }
}

/// The failure of a call that changes nothing, or was to be about to.
pub(crate) fn unanswered(provider: &str, error: &CallError) -> Failure {
    Failure::nothing_done(FailureClass::Transient, format!("{provider}: {error}"))
}

/// The failure of a call that changes something.
pub(crate) fn lost(provider: &str, error: &CallError) -> Failure {
    match error {
        CallError::Gone { begun: false, .. } => unanswered(provider, error),
        _ => Failure::no_verdict(FailureClass::Transient, format!("{provider}: {error}")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::wire::{AttributePath, Selector};

    #[test]
    fn rejected_credentials_are_recognized() {
        for message in [
            "api error ExpiredToken: the key has expired",
            "oauth2: \"invalid_grant\"",
            "GET https://api.example.test/user: 401 []",
            "The security token included in the request is invalid",
        ] {
            assert!(is_authentication_error(message), "{message}");
        }
        assert!(!is_authentication_error(
            "subnet-4013 not found (request 7-401-a)"
        ));
    }

    #[test]
    fn a_complaint_says_where_and_what() {
        let said = |summary: &str, detail: &str, attribute| Diagnostic {
            severity: Severity::Error.into(),
            summary: summary.to_owned(),
            detail: detail.to_owned(),
            attribute,
        };
        let place = AttributePath {
            steps: [
                Selector::AttributeName("rule".to_owned()),
                Selector::ElementKeyInt(1),
                Selector::AttributeName("port".to_owned()),
            ]
            .map(|step| crate::wire::Step {
                selector: Some(step),
            })
            .to_vec(),
        };
        let warning = Diagnostic {
            severity: Severity::Warning.into(),
            ..said("old", "", None)
        };
        let all = [
            said("Invalid port.", "must be below 65536", Some(place)),
            warning.clone(),
            said("no such zone", "", None),
        ];
        assert_eq!(
            complaint(&all).unwrap(),
            "rule[1].port: Invalid port: must be below 65536; no such zone"
        );
        assert_eq!(complaint(&[warning]), None);
        assert_eq!(
            class("ThrottlingException: Rate exceeded"),
            FailureClass::Quota
        );
        assert_eq!(class("no such zone"), FailureClass::Transient);
    }
}
