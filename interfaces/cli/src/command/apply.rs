//! `anneal apply` and `anneal destroy`: show a plan, ask for confirmation, and apply exactly that
//! plan.

use anneal_operations::apply::run;
use anneal_operations::repository;
use clap::Args;

use crate::cli::RequestTimeout;
use crate::context::CliContext;
use crate::exit::Outcome;
use crate::flags::plan::{ChangeArgs, Execution, Selection};
use crate::flags::terraform::PlanFlags;
use crate::{flags, terminal};

/// Arguments of `anneal apply`.
#[derive(Debug, Args)]
#[command(
    after_help = "Shows the plan and asks for confirmation, also for a saved plan. Without a terminal and \
     without --yes, the command changes nothing. If the plan has become stale, the command fails \
     and changes nothing. Invalid arguments exit with code 1.\n\nWith only the name of a stack, the \
     stack keeps its template and every input that is not specified.\n\nPress Ctrl-C once to stop \
     after the running actions finish, or twice to exit immediately. In a cluster, the change \
     continues, as it does after --wait=0.\n\nWith --all, exits with code 0 only if every root was planned \
     and every planned change was made, with code 4 after an interrupt or a timeout, and otherwise \
     with code 1. Even --yes approves no action that the report lacks.",
    mut_arg("destroy", |flag| flag.hide(true))
)]
pub(crate) struct Apply {
    /// Template file (`-` for standard input), directory of .tf files, name of a stack, or file
    /// written by `anneal plan --out` [default: anneal.yaml, or else the .tf files in this directory]
    #[arg(value_name = "FILE|DIR|STACK", conflicts_with = "stored")]
    source: Option<String>,

    /// Apply every root module below DIR [default: .] on a cluster, sources before their readers
    #[arg(long)]
    all: bool,

    /// With --all, also give the credentials of --pass-env and --pass-file to this stack of another
    /// namespace, as NAMESPACE/NAME. May be repeated
    #[arg(long, value_name = "STACK", requires = "all")]
    pass_to: Vec<String>,

    #[command(flatten)]
    execution: Execution,

    #[command(flatten)]
    configuration: PlanFlags,

    #[command(flatten)]
    pub(crate) change: ChangeArgs,
}

impl Apply {
    pub(crate) async fn run(self, ctx: &CliContext) -> Outcome {
        let apply = run::Apply {
            argument: self.source,
            change: self.change.options(),
            terraform: self.configuration.options(),
            execution: self.execution.options(&self.configuration),
        };
        if !self.all {
            return Box::pin(apply.run(&ctx.operations())).await;
        }
        let options =
            flags::repository::options(apply.argument, apply.change, apply.terraform, self.pass_to);
        let application = Box::pin(repository::apply(
            &ctx.operations(),
            &options,
            apply.execution,
        ))
        .await?;
        let printed = terminal::repository::print(ctx, &application.report);
        application.outcome.and(printed)
    }
}

/// Arguments of `anneal destroy`.
#[derive(Debug, Args)]
#[command(
    after_help = "Shows the plan and asks for confirmation. Without a terminal and without \
    --yes, the command changes nothing. A template gives the stack name, any edited `delete` \
    commands, and protection: the command fails if an existing resource has `protect: true`. \
    The deletion uses the applied parameters, and fails if -p or -e give those of another \
    stack. \
    A directory of .tf files needs the same \
    variables as for `anneal apply`. Invalid arguments exit with code 1."
)]
pub(crate) struct Destroy {
    /// Template file, directory of .tf files or name of a stack [default: anneal.yaml, the .tf files
    /// in this directory, or the only stack in local state]
    #[arg(value_name = "FILE|DIR|STACK")]
    name: Option<String>,

    /// For .tf files, --refresh=false reads no object before the plan
    #[arg(
        long,
        value_name = "BOOL",
        num_args = 0..=1,
        require_equals = true,
        default_missing_value = "true",
        hide_possible_values = true
    )]
    refresh: Option<bool>,

    /// For .tf files, the maximum number of concurrent actions
    #[arg(long, value_name = "N")]
    parallelism: Option<u32>,

    #[command(flatten)]
    execution: Execution,

    #[command(flatten)]
    configuration: PlanFlags,

    #[command(flatten)]
    pub(crate) limit: RequestTimeout,

    #[command(flatten)]
    pub(crate) selection: Selection,
}

impl Destroy {
    pub(crate) async fn run(self, ctx: &CliContext) -> Outcome {
        let mut change = self.selection.options();
        change.refresh = self.refresh;
        change.stack_options.parallelism = self.parallelism;
        let apply = run::Apply {
            argument: self.name,
            change,
            terraform: self.configuration.options(),
            execution: self.execution.options(&self.configuration),
        };
        Box::pin(apply.destroy(&ctx.operations())).await
    }
}
