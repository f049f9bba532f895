//! `anneal apply` and `anneal destroy`: show a plan, ask for confirmation, and apply exactly that
//! plan.

use std::path::Path;

use anneal_client::{Error, Read};
use clap::Args;

use super::args::{ChangeArgs, Selection};
use super::cluster_id;
use super::file::{self, SavedPlan};
use super::request::{ComputedPlan, PlanRequest, stale_plan};
use crate::cli::{OutputFormat, RequestTimeout, WaitLimitArgs};
use crate::client_error::{failure, with_sources};
use crate::command::guess::warn_about_template;
use crate::command::{configuration, target};
use crate::confirm::Confirmation;
use crate::context::{CliContext, Session};
use crate::embedded::Purpose;
use crate::exit::{Failure, Outcome};
use crate::follow::warn_about_other_stacks;
use crate::output::Out;

/// Flags that control how a plan is confirmed and awaited.
#[derive(Debug, Args)]
struct Execution {
    #[command(flatten)]
    confirmation: Confirmation,

    #[command(flatten)]
    wait: WaitLimitArgs,
}

/// Arguments of `anneal apply`.
#[derive(Debug, Args)]
#[command(
    after_help = "Shows the plan and asks for confirmation, also for a saved plan. Without a terminal and \
     without --yes, the command changes nothing. If the plan has become stale, the command fails \
     and changes nothing. Invalid arguments exit with code 1."
)]
pub(crate) struct Apply {
    /// File written by `anneal plan --out`, or a template file [default: anneal.yaml]. With -f, the
    /// name of the stack
    #[arg(value_name = "PLAN|TEMPLATE")]
    source: Option<String>,

    #[command(flatten)]
    execution: Execution,

    #[command(flatten)]
    pub(crate) change: ChangeArgs,
}

impl Apply {
    pub(crate) async fn run(self, ctx: &CliContext) -> Outcome {
        let selection = &self.change.selection;
        let directory = selection.directory(ctx, self.source.as_deref(), self.change.destroy);
        configuration::reject(directory.await?)?;
        if let Some(path) = self.plan_path()? {
            return self.apply_saved(ctx, path).await;
        }
        let opened = self
            .change
            .open(ctx, self.source, Purpose::ChangeThenExecute);
        let (session, request) = opened.await?;
        self.execution.plan_and_apply(ctx, session, request).await
    }

    /// Returns the path of the saved plan, unless the argument is a template or a stack name.
    ///
    /// A missing plan file is never read as a stack name, because the command would then apply the
    /// default template without the review that the saved plan had.
    fn plan_path(&self) -> Outcome<Option<&Path>> {
        let Some(source) = &self.source else {
            return Ok(None);
        };
        let path = Path::new(source);
        let is_other = self.change.selection.file.is_some() || target::is_template(source);
        match (file::is_plan_file(path), is_other) {
            (false, true) => Ok(None),
            (false, false) if !path.exists() => Err(Failure::with_hint(
                format!("{source}: no such plan or template file"),
                "to name a stack, use --stack NAME",
            )),
            _ => Ok(Some(path)),
        }
    }

    async fn apply_saved(&self, ctx: &CliContext, path: &Path) -> Outcome {
        let saved = file::read(path)?;
        if self.change.has_inputs() {
            return Err(Failure::Usage(
                "a saved plan contains its template, inputs and options; pass these flags to \
                 `anneal plan` instead"
                    .into(),
            ));
        }
        let stack = saved.request.stack();
        let selected = ctx.stack(self.change.selection.stack.as_ref().unwrap_or(&stack.name));
        if selected != *stack {
            return Err(Failure::with_hint(
                format!(
                    "{} is a plan for stack {stack}, not {selected}",
                    path.display()
                ),
                "nothing was changed; check --stack and --namespace",
            ));
        }
        let session = ctx.open(Purpose::ChangeThenExecute).await?;
        let outcome = async {
            let plan = recompute(&session, &saved, path).await?;
            let execution = &self.execution;
            execution.review(ctx, &session, saved.request, plan).await
        }
        .await;
        session.close().await;
        outcome
    }
}

/// Computes a saved plan again, and fails unless the result is the same plan.
async fn recompute(session: &Session, saved: &SavedPlan, path: &Path) -> Outcome<ComputedPlan> {
    if cluster_id(session).await? != saved.cluster_id {
        return Err(Failure::with_hint(
            format!("{} is a plan for another cluster", path.display()),
            "nothing was changed; use the --endpoints or directory of `anneal plan`",
        ));
    }
    let request = &saved.request;
    let fetched = session.unless_interrupted(request.fetch(&session.client));
    match fetched.await? {
        Ok(plan) if plan.summary.plan_id == saved.plan_id => Ok(plan),
        Ok(_) | Err(Error::NotFound(_)) => Err(stale_plan(request.stack())),
        Err(error) => Err(with_sources(error, &request.sources())),
    }
}

/// Arguments of `anneal destroy`.
#[derive(Debug, Args)]
#[command(
    after_help = "Shows the plan and asks for confirmation. Without a terminal and without --yes, the \
     command changes nothing. The template selects the stack, and the command fails if the template \
     protects an existing resource. Environments and parameters have no effect. Invalid arguments exit with code 1."
)]
pub(crate) struct Destroy {
    /// Template file, or name of the stack [default: the stack of anneal.yaml, or the only stack in
    /// local state]
    #[arg(value_name = "TEMPLATE|STACK")]
    name: Option<String>,

    #[command(flatten)]
    execution: Execution,

    #[command(flatten)]
    pub(crate) limit: RequestTimeout,

    #[command(flatten)]
    pub(crate) selection: Selection,
}

impl Destroy {
    pub(crate) async fn run(self, ctx: &CliContext) -> Outcome {
        let directory = self.selection.directory(ctx, self.name.as_deref(), true);
        configuration::reject(directory.await?)?;
        let opened = self
            .selection
            .open_deletion(ctx, self.name, Purpose::ChangeThenExecute);
        let (session, request) = opened.await?;
        self.execution.plan_and_apply(ctx, session, request).await
    }
}

impl Execution {
    async fn plan_and_apply(
        &self,
        ctx: &CliContext,
        session: Session,
        request: PlanRequest,
    ) -> Outcome {
        let outcome = match request.compute(&session).await {
            Ok(plan) => self.review(ctx, &session, request, plan).await,
            Err(failure) => Err(failure),
        };
        session.close().await;
        outcome
    }

    /// Shows `plan`, and applies the plan if the operator confirms. An embedded member executes no
    /// action before then.
    async fn review(
        &self,
        ctx: &CliContext,
        session: &Session,
        request: PlanRequest,
        plan: ComputedPlan,
    ) -> Outcome {
        request.warn(&plan.summary.warnings);
        let stack = request.stack();
        if !plan.has_changes() {
            let mut out = Out::new();
            match ctx.format() {
                OutputFormat::Table => out.text(&plan.render())?,
                OutputFormat::Json => {
                    let current = session.client.show_stack(stack, Read::default()).await;
                    out.stack(current.map_err(failure)?, false)?;
                }
            }
            return out.finish();
        }
        let question = match request.destroys_stack() {
            true => format!("Destroy stack {stack} and all its resources?"),
            false => format!("Apply this plan to stack {stack}?"),
        };
        self.confirmation.show(ctx, &plan.render())?;
        warn_about_template(ctx, session, &request, plan.summary.delete).await;
        warn_about_other_stacks(session, stack).await;
        self.confirmation.require(session, &question).await?;
        let plan_id = plan.summary.plan_id;
        request.apply(ctx, session, plan_id, self.wait.mode()).await
    }
}
