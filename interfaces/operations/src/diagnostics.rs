//! Reports the errors of a configuration, which may come from a remote member.

use anneal_client::conflict::Conflict;
use anneal_client::{ConfigurationPlan, Error, v1};
use anneal_report::exit::{FAILURE, Failure, Outcome};

use crate::client_error::failure;
use crate::conflicts;
use crate::context::Context;
use crate::terminal::Notice;

/// Fails if the plan has no id, which means that the plan has a conflict that nobody may accept, or
/// that the configuration uses a feature that Anneal can plan but cannot apply.
pub(crate) fn require_applicable(ctx: &Context<'_>, plan: &ConfigurationPlan) -> Outcome {
    if !plan.summary.plan_id.is_empty() {
        return Ok(());
    }
    conflicts::refuse(&Conflict::among(&plan.summary.warnings))?;
    ctx.notify(Notice::Problems(&plan.summary.warnings));
    Err(Failure::new(
        "the plan cannot be applied, for the reasons above; nothing was changed",
    ))
}

/// Converts a client error, and reports the diagnostics that the error contains.
pub fn rejection(ctx: &Context<'_>, error: Error) -> Failure {
    match error.problems().last() {
        Some(last) if !last.is_conflict() => errors(ctx, error.problems(), last.omitted as usize),
        _ => failure(error),
    }
}

/// Reports the `listed` errors, and returns the failure that follows them.
pub fn errors(ctx: &Context<'_>, listed: &[v1::Problem], omitted: usize) -> Failure {
    ctx.notify(Notice::Problems(listed));
    if omitted > 0 {
        ctx.note(&format!("note: {omitted} more errors are not shown"));
    }
    Failure::Silent(FAILURE)
}
