//! `anneal stack adopt` and `patch`: commands that submit a document other than a template.

use std::path::{Path, PathBuf};

use anneal_client::{SubmitOptions, Text, v1};
use anneal_operations::apply::unplanned;
use anneal_operations::plan::request::PlanRequest;
use anneal_operations::submission::TemplateBundle;
use clap::Args;

use super::StackArgs;
use super::preview::open_and_preview;
use crate::cli::TemplateInputs;
use crate::cli::{Parameters, RequestTimeout, WaitArgs};
use crate::context::CliContext;
use crate::exit::{Failure, Outcome};
use crate::flags::change::{BaseRevision, PlanIdArg, StackOptions};

/// Arguments of `anneal stack adopt`.
#[derive(Debug, Args)]
#[command(
    after_help = "FILE is the output of `anneal stack export` or `openstack stack export`. Each \
        resource adopts its existing object, which may be updated to match the template. \
        Resources without an object are created. Abandon the original stack first, so that two \
        stacks do not manage the same objects."
)]
pub(crate) struct Adopt {
    /// Name of the new stack
    stack: String,

    /// File containing the exported stack
    #[arg(short, long, value_name = "FILE")]
    file: PathBuf,

    #[command(flatten)]
    pub(crate) inputs: TemplateInputs,

    #[command(flatten)]
    wait: WaitArgs,

    #[command(flatten)]
    options: StackOptions,
}

impl Adopt {
    pub(crate) async fn run(self, ctx: &CliContext) -> Outcome {
        let name = self.file.display().to_string();
        let data = std::fs::read(&self.file)
            .map_err(|error| Failure::new(format!("cannot read {name}: {error}")))?;
        let operations = &ctx.operations();
        let document = Text::new(name, data);
        let bundle =
            TemplateBundle::without_includes(operations, document, &self.inputs.options())?;
        let mut submission = bundle.submission(v1::Verb::Create, ctx.stack(&self.stack));
        let options = SubmitOptions {
            is_export: true,
            tags: self.options.tags(),
            ..SubmitOptions::default()
        };
        submission.options = self.options.into();
        let request = PlanRequest::new(submission, options);
        Box::pin(unplanned::submit(operations, request, self.wait.mode())).await
    }
}

/// Arguments of `anneal stack patch`.
#[derive(Debug, Args)]
#[command(
    after_help = "A patch document may contain `resources` (complete definitions by name), `remove` \
     (resource names), `parameters` and `outputs`. The cost of a patch does not depend on \
     the size of the stack.",
    mut_arg(Parameters::ID, |flag| flag.hide(true))
)]
pub(crate) struct Patch {
    #[command(flatten)]
    pub(super) target: StackArgs,

    /// Patch document, or `-` for standard input
    #[arg(
        short,
        long,
        value_name = "FILE",
        required_unless_present = "parameters"
    )]
    file: Option<PathBuf>,

    #[command(flatten)]
    pub(crate) inputs: TemplateInputs,

    /// Show the planned changes without applying them
    #[arg(long, conflicts_with_all = ["wait", "plan"])]
    preview: bool,

    #[command(flatten)]
    wait: WaitArgs,

    #[command(flatten)]
    base: BaseRevision,

    #[command(flatten)]
    plan: PlanIdArg,

    #[command(flatten)]
    pub(crate) limit: RequestTimeout,
}

impl Patch {
    pub(crate) async fn run(self, ctx: &CliContext) -> Outcome {
        let bundle = match &self.file {
            Some(file) => TemplateBundle::read(&ctx.operations(), file, &self.inputs.options())?,
            None => {
                let empty = Text::new("(no patch document)", "{}");
                TemplateBundle::load_for_document(
                    &ctx.operations(),
                    empty,
                    Path::new("."),
                    &self.inputs.options(),
                )?
                .into_bundle(&ctx.operations())?
            }
        };
        let mut submission = bundle.submission(v1::Verb::Patch, ctx.stack(&self.target.stack));
        submission.base_revision = self.base.base_revision;
        submission.plan_id = self.plan.plan;
        let request = PlanRequest::new(submission, SubmitOptions::default());
        if self.preview {
            return open_and_preview(ctx, request).await;
        }
        Box::pin(unplanned::submit(
            &ctx.operations(),
            request,
            self.wait.mode(),
        ))
        .await
    }
}
