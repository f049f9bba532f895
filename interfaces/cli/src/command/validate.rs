//! `anneal validate`: compiles a template against the built-in resource types and runs provider
//! validation. Also validates Terraform configurations. Needs no cluster and changes no resources.

#[cfg(feature = "server")]
mod template;

use std::path::{Path, PathBuf};

use anneal_operations::options::reject_variable_files;
use anneal_operations::select::configuration::ENVIRONMENT_ERROR;
use anneal_operations::select::mistakes::wrong_path;
use anneal_operations::select::target::Target;
use anneal_tf_workdir::run::{Task, is_configuration};
use clap::Args;

use super::configuration;
#[cfg(not(feature = "server"))]
use super::no_server::template;
use crate::cli::{OutputFormat, TemplateInputs};
use crate::context::CliContext;
use crate::exit::{Failure, Outcome};
use crate::flags::terraform::{PipelineFlags, Variables};
use crate::process;

/// Arguments of `anneal validate`.
#[derive(Debug, Args)]
#[command(
    after_help = "Exits with code 1 if the template or configuration has errors. Warnings do not affect the exit code. For a directory, -o json prints Terraform's format."
)]
pub(crate) struct Validate {
    #[arg(short, long, value_name = "FILE", hide = true)]
    file: Option<PathBuf>,

    /// Template file, `-` for standard input, or directory of .tf files [default: anneal.yaml, or
    /// else the .tf files in this directory]
    #[arg(value_name = "FILE|DIR", conflicts_with = "file")]
    path: Option<PathBuf>,

    #[arg(long, hide = true)]
    pub(super) json: bool,

    // This flag has no effect, because Anneal reads no Terraform test files.
    #[arg(long, hide = true)]
    no_tests: bool,

    #[command(flatten)]
    pipeline: PipelineFlags,

    #[command(flatten)]
    variables: Variables,

    #[command(flatten)]
    inputs: TemplateInputs,
}

impl Validate {
    pub(crate) fn run(self, ctx: &CliContext) -> Outcome {
        let given = self.file.as_ref().or(self.path.as_ref()).cloned();
        let path = match (given, Target::default_in(Path::new("."))) {
            (Some(path), _)
            | (None, Target::Directory(path) | Target::Template { file: path, .. }) => path,
            (None, _) => {
                let problem = "no template or directory specified; pass its path, such as `.`";
                return Err(Failure::Usage(problem.into()));
            }
        };
        if is_configuration(&path) {
            if !self.inputs.environments.is_empty() {
                return Err(Failure::Usage(ENVIRONMENT_ERROR.into()));
            }
            let task = Task::Validate {
                json: ctx.format() == OutputFormat::Json,
            };
            let limits = self.inputs.limits;
            return configuration::execute(ctx, &path, self.variables, limits, task);
        }
        if let Some(problem) = wrong_path(process::environment(), &path) {
            return Err(Failure::new(problem));
        }
        reject_variable_files(&self.variables.0)?;
        template::validate(ctx, &path, &self.inputs)
    }
}
