//! Collects the diagnostics of a provider call into a response for the planner.

use anneal_terraform::wire::{self, AttributePath, Selector};
use anneal_tf_plan::{ProviderDiagnostic, Response};
use anneal_tf_syntax::Severity;
use anneal_tf_value::{Path, Step};

/// Collects the errors and warnings from a call to a provider plugin.
#[derive(Default)]
pub(super) struct Reporter {
    diagnostics: Vec<ProviderDiagnostic>,
    /// See [`Response::is_deferrable`].
    pub(super) is_deferrable: bool,
}

impl Reporter {
    /// Records a provider's diagnostics, and fails if any of them is an error. The `Err` holds an
    /// empty string, because the recorded diagnostics explain the failure.
    pub(super) fn check(&mut self, diagnostics: &[wire::Diagnostic]) -> Result<(), String> {
        self.diagnostics
            .extend(diagnostics.iter().map(|diagnostic| ProviderDiagnostic {
                severity: match diagnostic.severity() {
                    wire::Severity::Warning => Severity::Warning,
                    wire::Severity::Error | wire::Severity::Invalid => Severity::Error,
                },
                summary: diagnostic.summary.clone(),
                detail: diagnostic.detail.clone(),
                path: diagnostic.attribute.as_ref().map(path).unwrap_or_default(),
            }));
        if self.has_errors() {
            Err(String::new())
        } else {
            Ok(())
        }
    }

    /// Records a violation of the plugin protocol, and returns the error to propagate.
    pub(super) fn provider_bug(&mut self, summary: &str, detail: &str) -> String {
        let detail = format!(
            "{detail}\n\nThis is a bug in the provider. Report it to the provider's maintainers."
        );
        self.error(summary, detail)
    }

    /// Records an error diagnostic, and returns an empty string for the caller to wrap in `Err`.
    /// The `Err` needs no message, because `finish` reports the recorded diagnostic instead.
    pub(super) fn error(&mut self, summary: &str, detail: String) -> String {
        self.diagnostics
            .extend(Response::<()>::error(summary, detail).diagnostics);
        String::new()
    }

    pub(super) fn finish<T>(mut self, result: Result<T, String>) -> Response<T> {
        let value = match result {
            Ok(value) => Some(value),
            Err(_) if self.has_errors() => None,
            Err(message) => {
                self.error("provider call failed", message);
                None
            }
        };
        Response {
            value,
            diagnostics: self.diagnostics,
            is_deferrable: self.is_deferrable,
        }
    }

    fn has_errors(&self) -> bool {
        self.diagnostics
            .iter()
            .any(|it| it.severity == Severity::Error)
    }
}

/// Converts an attribute path. The result stops at the first invalid step.
pub(super) fn path(path: &AttributePath) -> Path {
    let steps = path.steps.iter().map_while(|step| {
        Some(match step.selector.as_ref()? {
            Selector::AttributeName(name) => Step::Attribute(name.as_str().into()),
            Selector::ElementKeyString(key) => Step::Key(key.as_str().into()),
            Selector::ElementKeyInt(index) => Step::Index(usize::try_from(*index).ok()?),
        })
    });
    Path(steps.collect())
}
