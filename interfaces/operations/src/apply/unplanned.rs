//! Submits a document without showing a plan, as `up`, `stack patch` and `stack adopt` do.

use std::time::Instant;

use anneal_client::{Goal, StackName, codes, v1};
use anneal_report::exit::{Failure, Outcome};
use anneal_report::summary::ChangeSummary;

use super::driver::Driver;
use super::unnamed::confirm_template;
use crate::client_error::{failure, with_sources};
use crate::cluster::Cluster;
use crate::conflicts;
use crate::context::Context;
use crate::follow::{
    CommittedChange, Headline, RefreshResult, finish_change, finish_with_goal, is_untouched_since,
    note_other_stacks, refresh_stack, report_interrupted, report_reached,
};
use crate::options::{ChangeOptions, WaitMode};
use crate::plan::request::PlanRequest;
use crate::select::mistakes;
use crate::select::target::{self, Target};
use crate::session::{Listening, Purpose, Session};

/// The number of actions that the cluster accepts in one approval.
const MAX_APPROVALS: usize = 1_000;

/// Builds the request of `up` for the template that `argument` and `change` select.
pub async fn request(
    ctx: &Context<'_>,
    argument: Option<&str>,
    change: &ChangeOptions,
) -> Outcome<PlanRequest> {
    let target = target::of_change(ctx, argument, change).await?;
    match &target {
        Target::Directory(directory) => {
            return Err(Failure::Usage(format!(
                "this command takes a template, not a Terraform configuration\n  to review and \
                 apply the configuration, run: anneal apply {}",
                directory.display()
            )));
        }
        // Without a plan, a forgotten extension must not resubmit the stored template.
        Target::Stack(_) => return Err(mistakes::no_template()),
        _ => {}
    }
    ctx.change_note.set_message(change.message.as_deref());
    PlanRequest::of_target(ctx, target, change)
}

/// Submits `request`, checks the existing resources for drift if `refreshes` is set, and follows the
/// change.
pub async fn up(driver: Driver<'_>, request: &mut PlanRequest, refreshes: bool) -> Outcome {
    let Driver {
        ctx,
        session,
        execution,
    } = driver;
    confirm_conflicts(driver, request).await?;
    request.confirm_duplicates(driver).await?;
    confirm_template(driver, request).await?;
    let reply = session
        .unless_interrupted(send(ctx, session, request))
        .await??;
    refresh_and_wait(
        ctx,
        session,
        request.stack(),
        reply,
        refreshes,
        execution.wait_mode,
    )
    .await
}

/// If `request` has conflicts, shows its plan and asks. Only that plan is then applied.
async fn confirm_conflicts(driver: Driver<'_>, request: &mut PlanRequest) -> Outcome {
    if request.conflicts.is_empty() {
        return Ok(());
    }
    conflicts::require_person(driver.ctx, driver.execution, &request.conflicts)?;
    let plan = request.compute(driver.ctx, driver.session).await?;
    driver.show(&plan)?;
    let accepted = conflicts::present(driver.ctx, driver.execution, &plan.summary.warnings)?;
    let question = request.duplicates_question(driver, &plan)?;
    driver.confirm(request.stack(), false, question).await?;
    request.options.accepted_conflicts = accepted;
    (request.submission.plan_id).get_or_insert(plan.summary.plan_id);
    Ok(())
}

/// Opens a session, submits `request`, and follows the change.
pub async fn submit(ctx: &Context<'_>, mut request: PlanRequest, wait_mode: WaitMode) -> Outcome {
    let session = request.open(ctx, Purpose::for_wait_mode(wait_mode)).await?;
    let outcome = async {
        conflicts::refuse(&request.conflicts)?;
        let reply = send(ctx, &*session, &request).await?;
        let change = CommittedChange::submitted(request.stack(), &reply);
        finish_change(ctx, &*session, change, wait_mode).await
    }
    .await;
    session.close().await;
    outcome
}

async fn send(
    ctx: &Context<'_>,
    session: &dyn Session,
    request: &PlanRequest,
) -> Outcome<v1::SubmitReply> {
    let reply = session
        .cluster()
        .apply(&request.submission, &request.options)
        .await;
    let reply = reply.map_err(|error| with_sources(ctx, error, &request.sources()))?;
    request.record_place(ctx);
    request.warn(ctx, &reply.warnings);
    Ok(reply)
}

/// Refreshes the existing resources if `refresh_enabled` is set, then waits for the submitted
/// revision to converge.
async fn refresh_and_wait(
    ctx: &Context<'_>,
    session: &dyn Session,
    stack: &StackName,
    reply: v1::SubmitReply,
    refresh_enabled: bool,
    wait_mode: WaitMode,
) -> Outcome {
    note_other_stacks(ctx, session, stack).await;
    // With local state, the member in this process has not run any actions yet. Let the member
    // start now, because the drift check below needs it to read the objects.
    session.start_executing();
    let started = Instant::now();
    let goal = Goal::Converged {
        revision: reply.revision,
    };
    let mut change = CommittedChange {
        refresh_external: refresh_enabled,
        ..CommittedChange::submitted(stack, &reply)
    };
    let mut refreshed = RefreshResult::default();
    if refresh_enabled && !reply.created {
        let interrupts = session.listen(Listening::Refresh)?;
        refreshed = tokio::select! {
                    refreshed = refresh_stack(ctx, session.cluster(), stack, wait_mode) => refreshed,
                    signal = interrupts.next() => {
        signal?;
        return report_interrupted(ctx, session, &change, goal).await;
        }
                };
        change.changed |= refreshed.has_drift;
        if refreshed.has_vanished {
            recreate_vanished(session.cluster(), stack).await?;
        }
    }
    if !change.changed
        && let Some(converged) = converged_already(session.cluster(), stack, reply.revision).await?
        // An unchanged template can still cause updates, if a data source returns a new value.
        // Report "No changes" only if the events show that no resource changed.
        && is_untouched_since(session.cluster(), stack, reply.index).await
    {
        let headline = if refreshed.is_incomplete {
            Headline::NoChangesUnverified
        } else {
            Headline::NoChanges
        };
        return report_reached(
            ctx,
            session,
            &change,
            converged,
            headline,
            &ChangeSummary::default(),
        )
        .await;
    }
    let wait_mode = wait_mode.remaining_after(started.elapsed());
    finish_with_goal(ctx, session, change, goal, wait_mode).await
}

/// Approves the recreation of the objects that the refresh has found missing. The whole template
/// asks for those objects, but was submitted before their loss was known. Holds for any other reason,
/// such as protection or a mass disappearance, stay.
async fn recreate_vanished(client: &dyn Cluster, stack: &StackName) -> Outcome {
    let mut held = client.list_held(stack).await.map_err(failure)?;
    held.retain(|action| {
        let reason = action.reason.as_ref();
        reason.is_some_and(|reason| reason.code == codes::VANISHED_HELD)
    });
    for actions in held.chunks(MAX_APPROVALS) {
        client.approve(stack, actions).await.map_err(failure)?;
    }
    Ok(())
}

async fn converged_already(
    client: &dyn Cluster,
    stack: &StackName,
    revision: u64,
) -> Outcome<Option<v1::Stack>> {
    let stack = client.show_stack(stack).await.map_err(failure)?;
    let is_converged = stack.status == "converged" && !stack.stuck && stack.revision == revision;
    Ok(is_converged.then_some(stack))
}
