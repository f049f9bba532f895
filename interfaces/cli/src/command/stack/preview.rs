//! `anneal stack preview`: shows the plan for a submission without applying it.

use anneal_client::{Client, Submission, SubmitOptions, v1};
use clap::Args;

use super::{StackArgs, submit::warn};
use crate::cli::{OutputFormat, RequestTimeout};
use crate::client_error::{failure, with_sources};
use crate::command::change::{BaseRevision, TemplateArgs};
use crate::context::CliContext;
use crate::embedded::Purpose;
use crate::exit::Outcome;
use crate::output::problems::Sources;
use crate::output::{self, Out, json, table};
use crate::submission::TemplateBundle;

/// Arguments of `anneal stack preview`.
#[derive(Debug, Args)]
#[command(
    after_help = "To apply exactly the previewed plan, pass --plan ID with the same files and parameters."
)]
pub(crate) struct Preview {
    #[command(flatten)]
    target: StackArgs,

    #[command(flatten)]
    pub(crate) document: TemplateArgs,

    /// Treat the file as a patch document
    #[arg(long)]
    patch: bool,

    #[command(flatten)]
    base: BaseRevision,

    #[command(flatten)]
    pub(crate) limit: RequestTimeout,
}

impl Preview {
    pub(crate) async fn run(self, ctx: &CliContext) -> Outcome {
        let bundle = TemplateBundle::read(&self.document.file, &self.document.inputs)?;
        let sources = bundle.sources();
        let verb = if self.patch {
            v1::Verb::Patch
        } else {
            v1::Verb::Up
        };
        let mut submission = bundle.submission(verb, ctx.stack(&self.target.stack));
        submission.base_revision = self.base.base_revision;
        let session = ctx.open_or_create(Purpose::RequestOnly).await?;
        let more = SubmitOptions::default();
        let outcome = preview(ctx, &session.client, &submission, &more, &sources).await;
        session.close().await;
        outcome
    }
}

/// Requests and prints the plan for the submission.
pub(crate) async fn preview(
    ctx: &CliContext,
    client: &Client,
    submission: &Submission,
    more: &SubmitOptions,
    sources: &Sources,
) -> Outcome {
    let mut preview = client
        .preview_with(submission, more)
        .await
        .map_err(|error| with_sources(error, sources))?;
    let stack_exists = preview.summary.base_revision > 0;
    let mut out = Out::new();
    match ctx.format() {
        OutputFormat::Json => {
            let mut resources = Vec::new();
            while let Some(resource) = preview.next().await.map_err(failure)? {
                resources.push(resource);
            }
            out.json(&json::Preview::new(preview.summary, resources))?;
        }
        OutputFormat::Table => {
            warn(&preview.summary.warnings, sources);
            while let Some(resource) = preview.next().await.map_err(failure)? {
                out.line(&table::preview(&resource))?;
            }
            out.line(&table::preview_summary(&preview.summary))?;
            let (summary, plan) = (&preview.summary, &preview.summary.plan_id);
            if !plan.is_empty() {
                out.line(&format!("plan: {plan}"))?;
            }
            let changes = summary.create
                + summary.update
                + summary.replace
                + summary.delete
                + summary.take_back;
            if !plan.is_empty() && changes > 0 {
                out.line(&format!(
                    "  to apply exactly this plan, pass --plan {plan} with the same files \
                     and parameters; the command fails if the plan is out of date"
                ))?;
            }
        }
    }
    out.finish()?;
    if stack_exists && ctx.format() == OutputFormat::Table {
        output::note(&format!(
            "note: this plan is based on the last observed state; to refresh the state and \
             repair drift, run `anneal stack check {}`",
            submission.stack.name
        ));
    }
    Ok(())
}
