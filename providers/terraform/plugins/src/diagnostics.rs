//! Formats provider diagnostics and classifies them as engine failures.

use anneal_provider_core::{Failure, FailureClass};

use crate::call_error::CallError;
use crate::plan::property_path;
use crate::wire::{Diagnostic, Severity};

/// HTTP status codes that indicate rejected credentials.
const AUTHENTICATION_STATUSES: [&str; 2] = ["401", "403"];
/// Fragments of the errors that common APIs return for expired or rejected credentials, in lower
/// case and without separators. Messages must be matched because the plugin protocol has no error
/// codes. A false positive only causes an unnecessary plugin restart.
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

/// Returns `true` if a provider's error message suggests that its credentials were rejected.
pub(crate) fn is_authentication_error(message: &str) -> bool {
    let has_status = message.split_whitespace().any(|word| {
        AUTHENTICATION_STATUSES.contains(&word.trim_matches(|it: char| !it.is_alphanumeric()))
    });
    let mut compact = message.to_lowercase();
    compact.retain(char::is_alphanumeric);
    has_status || AUTHENTICATION_ERRORS.iter().any(|it| compact.contains(it))
}

/// Returns the diagnostics that are not warnings.
pub(crate) fn errors(diagnostics: &[Diagnostic]) -> impl Iterator<Item = &Diagnostic> {
    diagnostics
        .iter()
        .filter(|diagnostic| diagnostic.severity() != Severity::Warning)
}

/// Formats the warnings among `diagnostics`.
pub(crate) fn warnings(diagnostics: &[Diagnostic]) -> impl Iterator<Item = String> {
    let all = diagnostics.iter();
    let warnings = all.filter(|diagnostic| diagnostic.severity() == Severity::Warning);
    warnings.map(format_diagnostic)
}

/// Formats a diagnostic as `path: summary: detail`, omitting empty or repeated parts.
pub(crate) fn format_diagnostic(diagnostic: &Diagnostic) -> String {
    let detail = diagnostic.detail.trim();
    let text = match (diagnostic.summary.trim(), detail) {
        (summary, "") => summary.to_owned(),
        ("", detail) => detail.to_owned(),
        (summary, detail) if detail.starts_with(summary) => detail.to_owned(),
        (summary, detail) => format!("{}: {detail}", summary.trim_end_matches(['.', ':'])),
    };
    match diagnostic.attribute.as_ref().map(property_path) {
        Some(path) if !path.0.is_empty() => format!("{path}: {text}"),
        _ => text,
    }
}

/// Joins all error diagnostics into a single message. Returns `None` if the response has no errors.
pub(crate) fn error_summary(diagnostics: &[Diagnostic]) -> Option<String> {
    let all: Vec<String> = errors(diagnostics).map(format_diagnostic).collect();
    (!all.is_empty()).then(|| all.join("; "))
}

/// Joins property validation errors into a single message.
pub(crate) fn format_problems(all: &[anneal_provider_core::Diagnostic]) -> String {
    let all = all.iter().map(|it| format!("{}: {}", it.path, it.message));
    all.collect::<Vec<_>>().join("; ")
}

/// Builds the failure for a provider error that had no side effects.
pub(crate) fn provider_failure(provider: &str, provider_error: &str) -> Failure {
    Failure::nothing_done(
        FailureClass::Transient,
        format!("{provider}: {provider_error}"),
    )
}

/// Converts `error` to a failure without side effects. Use only if the call was read-only or never
/// reached the provider.
pub(crate) fn call_failure(provider: &str, error: &CallError) -> Failure {
    Failure::nothing_done(FailureClass::Transient, format!("{provider}: {error}"))
}

/// Builds the failure for an apply call that got no response. The outcome is unknown, unless the
/// request never reached the provider.
pub(crate) fn apply_failure(provider: &str, error: &CallError) -> Failure {
    match error {
        CallError::Gone { begun: false, .. } => call_failure(provider, error),
        _ => Failure::unknown_outcome(FailureClass::Transient, format!("{provider}: {error}")),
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
    fn error_summary_includes_path_and_skips_warnings() {
        let diagnostic = |summary: &str, detail: &str, attribute| Diagnostic {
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
            ..diagnostic("old", "", None)
        };
        let all = [
            diagnostic("Invalid port.", "must be below 65536", Some(place)),
            warning.clone(),
            diagnostic("no such zone", "", None),
        ];
        assert_eq!(
            error_summary(&all).unwrap(),
            "rule[1].port: Invalid port: must be below 65536; no such zone"
        );
        assert_eq!(error_summary(&[warning]), None);
    }
}
