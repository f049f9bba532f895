//! Converts HCL diagnostics to the `Problem` messages of the gRPC API.

use anneal_definition::budget::{self, Exhausted};
use anneal_planner::{InvalidTemplate, SubmitError};
use anneal_policy::Violation;
use anneal_proto::v1;
use anneal_tf_syntax::{Diagnostic, Diagnostics};

pub(crate) fn missing_key() -> Diagnostic {
    let summary = "the configuration asks for state encryption, but Anneal has no encryption key";
    Diagnostic::error(summary).with_detail(
        "Anneal encrypts its state with a key of its own. Create one with `openssl rand -hex 32`, \
         and keep it safe. With local state, set ANNEAL_ENCRYPTION_KEY to the key. On a cluster, \
         start each member with --encryption-key-file.",
    )
}

/// Maximum number of problems in a response. A mistake in a block with `count` repeats for every
/// instance.
const MAX_PROBLEMS: usize = 50;

/// A planning error: either diagnostics about an invalid configuration, or any other error.
pub(crate) enum Failure {
    Invalid(Diagnostics),
    Other(SubmitError),
}

impl Failure {
    /// Converts the failure to a `SubmitError`. For an invalid configuration, the error also
    /// includes the diagnostics in `earlier`, which were collected before the failure.
    pub(crate) fn into_error(self, mut earlier: Diagnostics) -> SubmitError {
        match self {
            Self::Other(error) => error,
            Self::Invalid(diagnostics) => {
                earlier.extend(diagnostics);
                if let Some(Exhausted::Steps(limit)) = budget::exhausted() {
                    let summary = format!("evaluating a configuration is limited to {limit} steps");
                    let advice = "Raise the limit with --max-template-steps.";
                    earlier.push(Diagnostic::warning(summary).with_detail(advice));
                }
                earlier.sort_by_key(|diagnostic| diagnostic.severity);
                SubmitError::Invalid(InvalidTemplate {
                    problems: to_problems(&earlier),
                    total: earlier.len(),
                })
            }
        }
    }
}

impl From<Diagnostic> for Failure {
    fn from(error: Diagnostic) -> Self {
        Self::Invalid(vec![error])
    }
}

impl From<Diagnostics> for Failure {
    fn from(errors: Diagnostics) -> Self {
        Self::Invalid(errors)
    }
}

impl From<SubmitError> for Failure {
    fn from(error: SubmitError) -> Self {
        Self::Other(error)
    }
}

impl From<Violation> for Failure {
    fn from(violation: Violation) -> Self {
        Self::Other(violation.into())
    }
}

pub(crate) fn to_problems(diagnostics: &[Diagnostic]) -> Vec<v1::Problem> {
    let listed = diagnostics.iter().take(MAX_PROBLEMS);
    listed.map(to_problem).collect()
}

fn to_problem(diagnostic: &Diagnostic) -> v1::Problem {
    let mut problem = v1::Problem {
        severity: diagnostic.severity.as_str().to_owned(),
        field: diagnostic.context().unwrap_or_default(),
        message: diagnostic.summary.to_string(),
        rendered: diagnostic.to_string(),
        ..v1::Problem::default()
    };
    // Summaries of a plan list each warning in one line. For a failed `check`, only the detail says
    // what is wrong.
    if diagnostic.severity == anneal_tf_syntax::Severity::Warning && !diagnostic.detail.is_empty() {
        let detail = diagnostic.detail.to_string();
        problem.arguments.insert("detail".to_owned(), detail);
    }
    if let Some(span) = &diagnostic.span {
        let start = span.start();
        problem.source = span.source().name().to_owned();
        problem.line = u32::try_from(start.line).unwrap_or_default();
        problem.column = u32::try_from(start.column).unwrap_or_default();
    }
    problem
}
