//! Implements `--preview`, which shows the plan for a submission without applying it.

use anneal_client::v1;
use anneal_operations::apply::driver::Driver;
use anneal_operations::plan::request::PlanRequest;
use anneal_operations::session::Session;

use crate::cli::{OutputFormat, WaitMode};
use crate::confirm::Confirmation;
use crate::context::CliContext;
use crate::embedded::Purpose;
use crate::exit::Outcome;
use crate::output::Out;
use crate::terminal;

/// Opens a session, and prints the plan of `request`.
pub(super) async fn open_and_preview(ctx: &CliContext, mut request: PlanRequest) -> Outcome {
    let session = request
        .open(&ctx.operations(), Purpose::RequestOnly)
        .await?;
    let outcome = preview(ctx, &*session, &request).await;
    session.close().await;
    outcome.map(drop)
}

/// Opens a session for [`PlanRequest::confirm_destruction`], which precedes a rollback without a plan.
pub(super) async fn confirm_destruction(
    ctx: &CliContext,
    request: PlanRequest,
    way_out: &str,
) -> Outcome<u64> {
    let session = ctx.open(Purpose::ReadObjects).await?;
    let driver = Driver {
        ctx: &ctx.operations(),
        session: &session,
        execution: Confirmation { yes: false }.execution(WaitMode::UntilCommitted),
    };
    let outcome = request.confirm_destruction(driver, way_out).await;
    session.close().await;
    outcome
}

/// Requests and prints a plan, with the id that `--plan` accepts. Returns the plan's summary.
pub(crate) async fn preview(
    ctx: &CliContext,
    session: &dyn Session,
    request: &PlanRequest,
) -> Outcome<v1::PreviewSummary> {
    let plan = request.compute(&ctx.operations(), session).await?;
    let (summary, has_changes) = (plan.summary.clone(), plan.has_changes());
    terminal::plan::template(ctx, request, plan)?;
    let id = &summary.plan_id;
    if ctx.format() == OutputFormat::Table && !id.is_empty() {
        let mut out = Out::new();
        out.line(&format!("plan: {id}"))?;
        if has_changes {
            out.line(&format!(
                "  to apply exactly this plan, pass the same inputs and\n  --plan {id}"
            ))?;
        }
        out.finish()?;
    }
    Ok(summary)
}
