//! `anneal up`: creates or updates a stack and waits for it to converge.

use std::path::PathBuf;

use anneal_operations::apply::driver::Driver;
use anneal_operations::apply::unplanned;
use anneal_operations::options::ChangeOptions;
use clap::Args;

use super::stack::preview::preview;
use crate::cli::{TemplateInputs, WaitLimitArgs};
use crate::confirm::Confirmation;
use crate::context::CliContext;
use crate::embedded::Purpose;
use crate::exit::Outcome;
use crate::flags::change::{BaseRevision, Imports, PlanIdArg, StackOptions};
use crate::flags::message::MessageArg;

/// Arguments of `anneal up`.
#[derive(Debug, Args)]
#[command(
    after_help = "Submitting the same template again refreshes the existing resources and repairs \
        any drift.\n\nUnlike `anneal apply`, this command asks for confirmation only if the \
        template declares no resources. If there is no \
        terminal for the prompt, the command prints a warning and continues. With --adopt, the \
        command also asks before it creates a possible duplicate, and fails if it cannot ask."
)]
pub(crate) struct Up {
    /// Template file or name of the stack [default: anneal.yaml]
    #[arg(value_name = "FILE|STACK")]
    pub(super) name: Option<String>,

    /// Template file, or `-` for standard input [default: anneal.yaml]. Included files are resolved
    /// relative to the template
    #[arg(short, long, value_name = "FILE")]
    file: Option<PathBuf>,

    #[command(flatten)]
    pub(crate) inputs: TemplateInputs,

    /// Show the planned changes without applying them
    #[arg(long, conflicts_with_all = ["wait", "plan"])]
    preview: bool,

    /// Skip checking existing resources for drift
    #[arg(long)]
    no_refresh: bool,

    #[command(flatten)]
    confirmation: Confirmation,

    #[command(flatten)]
    pub(super) wait: WaitLimitArgs,

    #[command(flatten)]
    base: BaseRevision,

    #[command(flatten)]
    plan: PlanIdArg,

    #[command(flatten)]
    imports: Imports,

    #[command(flatten)]
    pub(crate) options: StackOptions,

    #[command(flatten)]
    message: MessageArg,
}

impl Up {
    pub(crate) async fn run(self, ctx: &CliContext) -> Outcome {
        let operations = &ctx.operations();
        let change = ChangeOptions {
            file: self.file,
            inputs: self.inputs.options(),
            imports: self.imports.imports,
            adopt: self.imports.adopt,
            tags: self.options.tags(),
            stack_options: self.options.into(),
            message: self.message.message,
            ..ChangeOptions::default()
        };
        let mut request = unplanned::request(operations, self.name.as_deref(), &change).await?;
        request.submission.base_revision = self.base.base_revision;
        request.submission.plan_id = self.plan.plan;
        let purpose = if self.preview {
            Purpose::ReadObjects
        } else {
            Purpose::ChangeThenExecute
        };
        let session = request.open(operations, purpose).await?;
        let outcome = async {
            if self.preview || request.submission.plan_id.is_some() {
                let choice = self.no_refresh.then_some(false);
                request.choose_refresh(&*session, choice).await;
            }
            if self.preview {
                return preview(ctx, &*session, &request).await.map(drop);
            }
            let driver = Driver {
                ctx: operations,
                session: &*session,
                execution: self.confirmation.execution(self.wait.mode()),
            };
            Box::pin(unplanned::up(driver, &mut request, !self.no_refresh)).await
        }
        .await;
        session.close().await;
        outcome
    }
}
