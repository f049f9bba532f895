//! Commands for directories of Terraform configuration files: `init` and `console`, and the parts
//! of `plan` and `validate` that handle such a directory.
//!
//! This module only converts flags. `anneal_tfconfig` does the work and prints the results.

mod flags;
mod selection;

use std::path::{Path, PathBuf};

use anneal_tfconfig::run::{self, Invocation, Status, Task};
use clap::Args;

pub(crate) use self::flags::{PipelineFlags, PlanFlags, Variables};
pub(crate) use self::selection::{
    cannot_apply, could_be_stack_name, implicit_directory, no_configuration, reject, select,
    wrong_path,
};
use crate::cli::OutputFormat;
use crate::context::CliContext;
use crate::exit::{FAILURE, Failure, Outcome};
use crate::limits::TemplateLimits;

pub(super) const TEMPLATE_INPUTS_ERROR: &str = "-p and -e do not apply to a Terraform \
    configuration\n  to set variables, pass --var NAME=VALUE or --var-file FILE";

/// Arguments of `anneal init`.
#[derive(Debug, Args)]
#[command(
    after_help = "This command is optional: `anneal plan` and `anneal validate` install missing \
     modules and providers. Only this command records provider versions in \
     .terraform.lock.hcl. An existing .terraform directory is reused."
)]
pub(crate) struct Init {
    /// Directory of .tf files
    #[arg(value_name = "DIR", default_value = ".")]
    directory: PathBuf,

    /// Install the newest allowed version of each module and provider
    #[arg(long)]
    upgrade: bool,

    /// With `readonly`, fail instead of changing .terraform.lock.hcl
    #[arg(long, value_name = "MODE", value_parser = ["readonly"], hide_possible_values = true)]
    lockfile: Option<String>,

    // These flags have no effect, because Anneal uses no backend.
    #[arg(long, hide = true, num_args = 0..=1, require_equals = true)]
    backend: Option<Option<bool>>,
    #[arg(long, hide = true)]
    backend_config: Vec<String>,
    #[arg(long, hide = true)]
    reconfigure: bool,

    #[command(flatten)]
    pipeline: PipelineFlags,

    #[command(flatten)]
    variables: Variables,
}

impl Init {
    pub(crate) fn run(self, ctx: &CliContext) -> Outcome {
        reject_json(ctx)?;
        if !run::is_configuration(&self.directory) {
            return Err(Failure::Usage(format!(
                "{}\n  a template needs no initialization; run: anneal plan FILE, then: anneal \
                 apply FILE",
                no_configuration(&self.directory)
            )));
        }
        let task = Task::Init {
            upgrade: self.upgrade,
            read_only_lock_file: self.lockfile.is_some(),
        };
        let limits = TemplateLimits::default();
        execute(ctx, &self.directory, self.variables, limits, task).map(drop)
    }
}

/// Arguments of `anneal console`.
#[derive(Debug, Args)]
#[command(
    after_help = "Reads expressions from the terminal or from standard input. Expressions can \
     refer to the variables, locals and modules of the configuration in DIR, if any. Resource \
     attributes are unknown."
)]
pub(crate) struct Console {
    /// Directory of .tf files
    #[arg(value_name = "DIR", default_value = ".")]
    directory: PathBuf,

    #[command(flatten)]
    pipeline: PipelineFlags,

    #[command(flatten)]
    variables: Variables,

    #[command(flatten)]
    limits: TemplateLimits,
}

impl Console {
    pub(crate) fn run(self, ctx: &CliContext) -> Outcome {
        reject_json(ctx)?;
        let task = Task::Console;
        execute(ctx, &self.directory, self.variables, self.limits, task).map(drop)
    }
}

fn reject_json(ctx: &CliContext) -> Outcome {
    match ctx.format() {
        OutputFormat::Table => Ok(()),
        OutputFormat::Json => Err(Failure::Usage("this command has no JSON output".into())),
    }
}

/// Runs `task` on the configuration in `directory`. Returns whether a plan has changes.
pub(super) fn execute(
    ctx: &CliContext,
    directory: &Path,
    variables: Variables,
    limits: TemplateLimits,
    task: Task,
) -> Outcome<bool> {
    let invocation = Invocation {
        directory: directory.into(),
        original_directory: ctx.original_directory.clone(),
        variables: variables.0,
        limits: limits.limits(),
        runtime: tokio::runtime::Handle::current(),
    };
    match tokio::task::block_in_place(|| run::execute(&invocation, &task)) {
        Status::Succeeded => Ok(false),
        Status::HasChanges => Ok(true),
        Status::Failed => Err(Failure::Silent(FAILURE)),
    }
}
