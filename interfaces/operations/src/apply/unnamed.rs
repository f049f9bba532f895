//! Asks or warns before a command deletes what the user has not named.
//!
//! `plan` and `apply` add a warning to the plan. `up` asks for confirmation on a terminal, and only
//! warns in a script, which cannot answer.

use anneal_client::v1;
use anneal_report::exit::Outcome;

use super::driver::Driver;
use crate::client_error::with_sources;
use crate::plan::request::PlanRequest;
use crate::plan::unnamed::{empties_stack, warning};

/// Asks for confirmation if the template would remove every resource.
///
/// After confirmation, stores the plan's id in `request`, so that exactly that plan is applied.
pub(crate) async fn confirm_template(driver: Driver<'_>, request: &mut PlanRequest) -> Outcome {
    let Driver { ctx, session, .. } = driver;
    let submission = &request.submission;
    if driver.execution.is_approved
        || submission.plan_id.is_some()
        || submission.verb != v1::Verb::Up
    {
        return Ok(());
    }
    if !empties_stack(ctx, session.cluster(), request).await {
        return Ok(());
    }
    let fetched = session.unless_interrupted(request.fetch(ctx, session.cluster()));
    let plan = match fetched.await? {
        Ok(plan) if plan.summary.delete > 0 => plan,
        Err(error) if ctx.terminal.is_attended() => {
            return Err(with_sources(ctx, error, &request.sources()));
        }
        _ => return Ok(()),
    };
    let warning = warning(request, plan.summary.delete);
    if !ctx.terminal.is_attended() {
        ctx.note(&format!(
            "{warning}\n  continuing, because there is no terminal to ask on; to review a change \
             first, use `anneal apply`"
        ));
        return Ok(());
    }
    driver.show(&plan)?;
    ctx.note(&format!("\n{warning}"));
    let question = format!("Apply this plan to stack {}?", request.stack());
    driver.require(&question).await?;
    request.submission.plan_id = Some(plan.summary.plan_id);
    Ok(())
}
