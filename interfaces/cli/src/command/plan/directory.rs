//! `anneal plan` on a directory of Terraform configuration files.

use std::path::{Path, PathBuf};

use anneal_tfconfig::run::{PlanTask, Task};

use super::Plan;
use crate::cli::OutputChoice;
use crate::command::change::{Imports, StackOptions};
use crate::command::configuration::{self, could_be_stack_name};
use crate::command::target::DEFAULT_TEMPLATE;
use crate::context::CliContext;
use crate::exit::{Failure, Outcome};

/// Explains a positional argument that is neither a template, a stack name nor a configuration.
fn wrong_argument(argument: &str) -> Option<String> {
    let path = Path::new(argument);
    if could_be_stack_name(argument) {
        let is_only_a_file = path.is_file() && !Path::new(DEFAULT_TEMPLATE).exists();
        return configuration::wrong_path(path).filter(|_| is_only_a_file);
    }
    let is_missing = !path.exists() && argument.contains('/') && path.extension().is_none();
    configuration::wrong_path(path)
        .or_else(|| is_missing.then(|| configuration::no_configuration(path)))
}

impl Plan {
    /// Returns the directory to plan, or `None` if the arguments select a template or a stack.
    pub(super) async fn directory(&self, ctx: &CliContext) -> Outcome<Option<PathBuf>> {
        let (selection, argument) = (&self.change.selection, self.name.as_deref());
        let directory = selection.directory(ctx, argument, self.change.destroy);
        let directory = directory.await?;
        if directory.is_some() {
            return Ok(directory);
        }
        let problem = match (selection.file.as_deref(), argument) {
            (Some(file), _) => configuration::wrong_path(file),
            (None, Some(argument)) => wrong_argument(argument),
            (None, None) => None,
        };
        problem.map_or(Ok(None), |problem| Err(Failure::Usage(problem)))
    }

    /// Prints the plan for `directory`. Returns whether the plan has changes.
    pub(super) fn plan_directory(self, ctx: &CliContext, directory: &Path) -> Outcome<bool> {
        if let Some(problem) = self.unsupported_flag(ctx) {
            return Err(Failure::Usage(problem.into()));
        }
        let task = Task::Plan(PlanTask {
            color: self.configuration.color(),
            targets: self.configuration.targets,
            replace: self.change.replace,
            destroy: self.change.destroy,
            skip_refresh: self.change.refresh == Some(false),
            parallelism: self.change.options.parallelism,
            json: ctx.output_choice() == OutputChoice::TerraformJson,
        });
        let limits = self.change.selection.inputs.limits;
        configuration::execute(ctx, directory, self.configuration.variables, limits, task)
    }

    fn unsupported_flag(&self, ctx: &CliContext) -> Option<&'static str> {
        let change = &self.change;
        let only_parallelism = StackOptions {
            parallelism: change.options.parallelism,
            ..StackOptions::default()
        };
        if self.out.is_some() {
            Some(
                "--out is not supported for a Terraform configuration, because Anneal cannot \
                 apply .tf files yet\n  to save the plan for other tools, run: anneal plan -o \
                 terraform-json > plan.json",
            )
        } else if ctx.output_choice() == OutputChoice::Json {
            Some(
                "--json and -o json are not supported for the plan of a Terraform \
                 configuration\n  for Terraform's plan format, which shows sensitive values, pass \
                 -o terraform-json",
            )
        } else if !change.selection.inputs.is_empty() {
            Some(configuration::TEMPLATE_INPUTS_ERROR)
        } else if change.imports != Imports::default() || change.options != only_parallelism {
            Some(
                "--import, --adopt and stack options such as --timeout do not apply to a \
                 Terraform configuration",
            )
        } else if change.destroy && !change.replace.is_empty() {
            Some("--destroy cannot be combined with --replace")
        } else {
            None
        }
    }
}
