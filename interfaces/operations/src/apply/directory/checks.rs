//! Evaluates the `check` blocks of a configuration after an apply.

use anneal_client::ConfigurationRequest;
use anneal_report::exit::Outcome;

use crate::context::Context;
use crate::plan::directory::settings::has_setting;
use crate::session::Session;
use crate::terminal::Notice;

/// Reports a warning for each check that fails now that `applied` has been applied. `checks` has the
/// addresses of the blocks and of their data sources, except for a stored source, which only the
/// member can read. As in OpenTofu, no check fails the command, and a partial plan skips them.
pub(super) async fn report(
    ctx: &Context<'_>,
    session: &dyn Session,
    applied: &ConfigurationRequest,
    checks: &[String],
) -> Outcome {
    let may_have_checks = !checks.is_empty() || applied.header.stored_source;
    if !may_have_checks || has_setting(applied, |it| it.destroy || it.is_partial()) {
        return Ok(());
    }
    let mut request = applied.clone();
    request.header.refresh = false;
    if let Some(settings) = &mut request.header.configuration {
        settings.evaluate_checks();
    }
    let planned = session.cluster().plan_configuration(&request, None);
    match session.unless_interrupted(planned).await? {
        Ok(plan) => ctx.notify(Notice::PlanWarnings(&plan.summary.warnings)),
        Err(error) => ctx.warn(&format!(
            "the changes were applied, but the `check` blocks could not be evaluated: {error}"
        )),
    }
    Ok(())
}
