//! Evaluates the `check` blocks of a configuration after an apply, by planning once more.

use anneal_client::{ConfigurationRequest, v1};

use crate::context::Session;
use crate::exit::Outcome;
use crate::output;
use crate::plan::directory::change::has_setting;
use crate::plan::directory::diagnostics;

/// Prints a warning for each check that fails now that `applied` has been applied. `checks` has the
/// addresses of the blocks and of their data sources. As in OpenTofu, no check fails the command.
pub(super) async fn report(
    session: &Session,
    applied: &ConfigurationRequest,
    checks: &[String],
) -> Outcome {
    if checks.is_empty() || has_setting(applied, |settings| settings.destroy) {
        return Ok(());
    }
    let mut request = applied.clone();
    // The apply has just recorded the objects, and nobody will apply or see this plan.
    request.header.refresh = false;
    if let Some(settings) = &mut request.header.configuration {
        settings.skip_refresh = true;
        settings.is_auto_approved = false;
        settings.extra_documents.clear();
    }
    let planned = session.client.plan_configuration(&request);
    match session.unless_interrupted(planned).await? {
        Ok(mut plan) => {
            (plan.summary.warnings).retain(|warning| belongs_to(warning, checks));
            diagnostics::warnings(&plan);
        }
        Err(error) => output::warn(&format!(
            "the changes were applied, but the `check` blocks could not be evaluated: {error}"
        )),
    }
    Ok(())
}

/// Returns whether `warning` is about one of `checks`, in any module.
fn belongs_to(warning: &v1::Problem, checks: &[String]) -> bool {
    let mut modules = (checks.iter()).filter_map(|check| warning.field.strip_suffix(check));
    modules.any(|module| module.is_empty() || module.ends_with('.'))
}
