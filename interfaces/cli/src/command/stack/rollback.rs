//! `anneal stack rollback`: restores an earlier revision, or previews the restoration.

use anneal_client::{StackName, Submission, SubmitOptions};
use anneal_operations::apply::driver::Driver;
use anneal_operations::plan::request::PlanRequest;
use clap::Args;

use super::StackArgs;
use super::preview::{confirm_destruction, preview};
use super::verb::{StackOperation, converged};
use crate::cli::{RequestTimeout, WaitArgs};
use crate::confirm::{self, Confirmation};
use crate::context::{CliContext, Session};
use crate::embedded::Purpose;
use crate::exit::Outcome;
use crate::flags::change::{BaseRevision, PlanIdArg};
use crate::output;

/// Arguments of `anneal stack rollback`.
#[derive(Debug, Args)]
#[command(
    after_help = "Without --to, the command undoes a change that has not converged. To undo a change that \
     has converged, pass an earlier revision from `anneal stack history`.\n\nWith --to, the command \
     shows the plan on a terminal and asks for confirmation. A rollback that destroys a stateful \
     object always needs a confirmation, --yes or --plan."
)]
pub(crate) struct Rollback {
    #[command(flatten)]
    pub(super) target: StackArgs,

    /// Revision to roll back to [default: the last settled revision]
    #[arg(long, value_name = "N")]
    to: Option<u64>,

    /// Show the rollback's plan and the ID for --plan, without applying the plan
    #[arg(long, conflicts_with_all = ["wait", "plan"])]
    preview: bool,

    #[command(flatten)]
    plan: PlanIdArg,

    #[command(flatten)]
    confirmation: Confirmation,

    #[command(flatten)]
    wait: WaitArgs,

    #[command(flatten)]
    base: BaseRevision,

    #[command(flatten)]
    pub(crate) limit: RequestTimeout,
}

impl Rollback {
    pub(crate) async fn run(self, ctx: &CliContext) -> Outcome {
        let asks = self.to.is_some() && confirm::is_attended();
        if !asks && !self.preview && self.plan.plan.is_none() {
            return self.run_without_plan(ctx).await;
        }
        // Computing a plan requires reading the real objects, so choose a `Purpose` that lets an
        // embedded member read them.
        let purpose = if self.preview {
            Purpose::ReadObjects
        } else {
            Purpose::ChangeThenExecute
        };
        let session = ctx.open(purpose).await?;
        let outcome = self.run_with_plan(ctx, &session).await;
        session.close().await;
        outcome
    }

    async fn run_without_plan(&self, ctx: &CliContext) -> Outcome {
        let mut base = self.base.base_revision;
        if !self.confirmation.yes {
            let way_out = "to review the plan, pass --preview; to proceed, pass --yes, or the \
                           preview's ID as --plan";
            base = Some(confirm_destruction(ctx, self.request(ctx), way_out).await?);
        }
        StackOperation {
            stack: &self.target.stack,
            wait: &self.wait,
            verb: "rolling back",
            goal: converged,
            deletes: false,
        }
        .run(ctx, async |client, request, stack| {
            let reply = client.rollback(request, stack, self.to, base).await?;
            if !reply.changed && self.to.is_none() {
                suggest_revision("nothing was rolled back", stack, reply.revision);
            }
            Ok(reply)
        })
        .await
    }

    fn request(&self, ctx: &CliContext) -> PlanRequest {
        let mut submission = Submission::rollback(ctx.stack(&self.target.stack));
        submission.base_revision = self.base.base_revision;
        let mut request = PlanRequest::new(submission, SubmitOptions::default());
        request.options.to_revision = self.to;
        request
    }

    async fn run_with_plan(&self, ctx: &CliContext, session: &Session) -> Outcome {
        let mut request = self.request(ctx);
        request.choose_refresh(session, None).await;
        let driver = Driver {
            ctx: &ctx.operations(),
            session,
            execution: self.confirmation.execution(self.wait.mode()),
        };
        if let Some(plan_id) = self.plan.plan.clone() {
            return request.apply(driver, plan_id).await;
        }
        if let Some(to) = self.to.filter(|_| !self.preview) {
            let question = format!("Roll stack {} back to revision {to}?", request.stack());
            return request.confirm_and_apply(driver, question).await;
        }
        let summary = preview(ctx, session, &request).await?;
        if !summary.has_changes && self.to.is_none() {
            suggest_revision(
                "nothing to roll back",
                request.stack(),
                summary.base_revision,
            );
        }
        Ok(())
    }
}

/// Explains why `anneal stack rollback` had no effect. Without `--to`, the command undoes only an
/// unfinished change, but `revision` has already converged. Suggests `--to` with the previous
/// revision, if any.
fn suggest_revision(result: &str, stack: &StackName, revision: u64) {
    let name = &stack.name;
    let hint = match revision {
        0 | 1 => "this stack has no earlier revision to roll back to".to_owned(),
        _ => format!(
            "to undo that revision, run `anneal stack rollback {name} --to {}`",
            revision - 1
        ),
    };
    output::note(&format!(
        "note: {result}: revision {revision} has already converged\n  {hint}"
    ));
}
