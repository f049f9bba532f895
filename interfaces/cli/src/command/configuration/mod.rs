//! Commands for directories of Terraform configuration files: `init`, `console` and `output`, and
//! the helpers with which other commands find the stack of such a directory.
//!
//! `anneal_tf_workdir` reads the directory.

mod credentials;
mod environment;
mod flags;
mod output;
mod stack;

use std::path::{Path, PathBuf};

use anneal_tf_workdir::identity::{BackendOptions, StackIdentity};
use anneal_tf_workdir::run::{self, Invocation, Prepared, RequestOptions, Status, Task};
use clap::Args;

pub(crate) use self::credentials::CredentialFlags;
pub(crate) use self::environment::warn_about_unused_variables;
pub(crate) use self::flags::{PipelineFlags, PlanFlags, StateFlags, Variables};
pub(crate) use self::output::{Output, fetch_outputs, format_outputs, print_outputs};
pub(crate) use self::stack::{
    check_deletion_by_name, enter, existing_stack, find_stack, refused, related_hint,
    require_lasting_state, select_stack,
};
use super::target::no_configuration;
use crate::cli::OutputFormat;
use crate::context::CliContext;
use crate::embedded::Embedded;
use crate::exit::{FAILURE, Failure, Outcome};
use crate::limits::TemplateLimits;

pub(super) const ENVIRONMENT_ERROR: &str = "-e does not apply to a Terraform configuration\n  to \
    read variables from a file, pass --var-file FILE";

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

    /// Backend settings, which select the stack of later commands. May be repeated
    #[arg(long, value_name = "FILE|NAME=VALUE")]
    backend_config: Vec<String>,

    /// Forget the settings of an earlier --backend-config
    #[arg(long)]
    reconfigure: bool,

    // With `false`, the remembered backend settings stay unchanged, as in Terraform.
    #[arg(long, hide = true, num_args = 0..=1, require_equals = true)]
    backend: Option<Option<bool>>,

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
            backend: self.backend_options()?,
        };
        let limits = TemplateLimits::default();
        execute(ctx, &self.directory, self.variables, limits, task)
    }

    fn backend_options(&self) -> Outcome<Option<BackendOptions>> {
        if self.backend == Some(Some(false)) {
            return Ok(None);
        }
        Ok(Some(BackendOptions {
            arguments: self.backend_config.clone(),
            directory: std::env::current_dir().map_err(|error| {
                Failure::new(format!("cannot use the working directory: {error}"))
            })?,
            reconfigure: self.reconfigure,
        }))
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
        let task = Task::Console { state: None };
        execute(ctx, &self.directory, self.variables, self.limits, task)
    }
}

fn reject_json(ctx: &CliContext) -> Outcome {
    match ctx.format() {
        OutputFormat::Table => Ok(()),
        OutputFormat::Json => Err(Failure::Usage("this command has no JSON output".into())),
    }
}

/// Runs `task` in this process on the Terraform configuration in `directory`, and blocks until the
/// task finishes.
pub(super) fn execute(
    ctx: &CliContext,
    directory: &Path,
    variables: Variables,
    limits: TemplateLimits,
    task: Task,
) -> Outcome {
    let invocation = invocation(ctx, directory, &variables, limits.limits());
    match tokio::task::block_in_place(|| run::execute(&invocation, &task)) {
        Status::Succeeded => Ok(()),
        Status::Failed => Err(Failure::Silent(FAILURE)),
    }
}

/// Loads the `.tf` files in `directory` and their variables, and returns them in a form that is
/// ready for planning.
pub(super) fn prepare(
    ctx: &CliContext,
    directory: &Path,
    variables: &Variables,
    options: &RequestOptions<'_>,
) -> Outcome<Prepared> {
    let invocation = invocation(ctx, directory, variables, ctx.template_limits());
    let prepared = tokio::task::block_in_place(|| run::prepare(&invocation, options));
    prepared.ok_or(Failure::Silent(FAILURE))
}

/// Returns the identity of the stack of the `.tf` files in `directory`, and [`enter`]s the directory.
pub(super) fn identify(
    ctx: &CliContext,
    directory: &Path,
    variables: &Variables,
) -> Outcome<StackIdentity> {
    let invocation = invocation(ctx, directory, variables, ctx.template_limits());
    let original = std::env::current_dir();
    let identity = tokio::task::block_in_place(|| run::identify(&invocation, !ctx.has_endpoints()));
    let identity = identity.ok_or(Failure::Silent(FAILURE))?;
    // `identify` has left the directory to which flags such as `--token-file` are relative.
    original
        .and_then(std::env::set_current_dir)
        .map_err(|error| {
            Failure::new(format!("cannot return to the working directory: {error}"))
        })?;
    enter(ctx, directory)?;
    Ok(identity)
}

/// Like [`identify`], but fails if the stack cannot exist, because there is no state at all.
pub(super) fn locate(
    ctx: &CliContext,
    directory: &Path,
    variables: &Variables,
) -> Outcome<StackIdentity> {
    let identity = identify(ctx, directory, variables)?;
    if !ctx.has_endpoints() && !Embedded::exists() {
        return Err(Failure::with_hint(
            "this directory has no local state",
            "run `anneal apply` first, or select a cluster with --endpoints",
        ));
    }
    Ok(identity)
}

pub(super) fn invocation(
    ctx: &CliContext,
    directory: &Path,
    variables: &Variables,
    limits: anneal_template::Limits,
) -> Invocation {
    Invocation {
        directory: directory.into(),
        original_directory: ctx.original_directory.clone(),
        variables: variables.0.clone(),
        limits,
        runtime: tokio::runtime::Handle::current(),
        is_compatible: ctx.compatible.is_some(),
    }
}
