//! Plans the move of a stack to another backend. The request's tags give the stack its new identity.

use anneal_definition::ParameterValues;
use anneal_definition::source_stack::{BACKEND, hidden};
use anneal_planner::ConfigurationRequest;
use anneal_planner::publication::Destination;
use anneal_proto::v1;
use anneal_tf_syntax::Diagnostic;

use crate::problems::to_problems;
use crate::publishing::Publishing;

pub(super) struct BackendChange {
    /// All parameters of the stack after the move.
    pub(super) parameters: ParameterValues,
    /// The digest of the state in the new backend that publishing overwrites.
    pub(super) overwritten: Option<String>,
    pub(super) summary: v1::PreviewSummary,
    pub(super) text: String,
}

pub(super) fn plan(
    request: &ConfigurationRequest<'_>,
    configuration: &v1::Configuration,
) -> Result<BackendChange, Diagnostic> {
    let name = &configuration.backend;
    let stack = request.stack.filter(|_| !name.is_empty()).ok_or_else(|| {
        Diagnostic::error(
            "only an existing stack can move, and only to a backend with all its settings",
        )
    })?;
    let mut publishing = Publishing::of(
        request,
        configuration,
        configuration.requires_encryption,
        None,
    )?;
    let overwritten = publishing.check_backend(request, &[])?;
    let mut parameters = stack.parameters.clone();
    parameters.insert(BACKEND.to_owned(), hidden(name.as_str().into()));
    Destination::set(&mut parameters, publishing.after.as_ref());
    // `init` prints the warnings of the plan, but not its text.
    let warnings = Vec::from_iter(publishing.note().map(Diagnostic::warning));
    Ok(BackendChange {
        parameters,
        overwritten,
        summary: v1::PreviewSummary {
            changes: "the backend changes".to_owned(),
            has_changes: true,
            warnings: to_problems(&warnings),
            ..Default::default()
        },
        text: format!("This plan moves the stack to {name}, and changes no object.\n"),
    })
}
