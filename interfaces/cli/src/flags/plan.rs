//! The arguments that `plan`, `apply` and `destroy` share.

use std::path::PathBuf;

use anneal_operations::options::{self, ChangeOptions};
use clap::Args;

use super::change::{Imports, KeptInputs, StackOptions};
use super::message::MessageArg;
use super::terraform::{PlanFlags, StateFlags};
use crate::cli::{TemplateInputs, WaitLimitArgs};
use crate::confirm::Confirmation;

/// Flags that select the stack and its template.
#[derive(Debug, Args)]
pub(crate) struct Selection {
    #[arg(short, long, value_name = "FILE", hide = true)]
    pub(crate) file: Option<PathBuf>,

    /// Name of the stack [default: derived from the file or the directory]
    #[arg(long, value_name = "NAME")]
    pub(crate) stack: Option<String>,

    #[arg(long, hide = true)]
    pub(crate) json: bool,

    #[command(flatten)]
    pub(crate) inputs: TemplateInputs,
}

/// Flags that describe the change to plan.
#[derive(Debug, Args)]
pub(crate) struct ChangeArgs {
    #[command(flatten)]
    pub(crate) selection: Selection,

    /// Use the source and the variables of the last apply of the stack that --stack names, instead
    /// of local files and TF_VAR_*
    #[arg(
        long,
        requires = "stack",
        conflicts_with_all = [
            "file", "environments", "import_state", "start_empty", "publish_state", "move_identity",
            "require_applied_commit"
        ]
    )]
    pub(crate) stored: bool,

    /// Plan to delete the stack and its resources
    #[arg(long)]
    pub(crate) destroy: bool,

    /// Replace RESOURCE as part of this change, even if its definition is unchanged. May be repeated
    #[arg(long, value_name = "RESOURCE")]
    pub(crate) replace: Vec<String>,

    /// Read every object, not only the objects that would change. This is the default if no member
    /// has been checking the stack for drift, as with local state
    #[arg(
        long,
        value_name = "BOOL",
        num_args = 0..=1,
        require_equals = true,
        default_missing_value = "true",
        hide_possible_values = true
    )]
    pub(crate) refresh: Option<bool>,

    /// For .tf files, only record the objects as they are, and update the outputs
    #[arg(long)]
    pub(crate) refresh_only: bool,

    #[command(flatten)]
    pub(crate) kept: KeptInputs,

    #[command(flatten)]
    pub(crate) imports: Imports,

    #[command(flatten)]
    pub(crate) state: StateFlags,

    #[command(flatten)]
    pub(crate) options: StackOptions,

    #[command(flatten)]
    pub(crate) message: MessageArg,
}

impl Selection {
    pub(crate) fn options(&self) -> ChangeOptions {
        ChangeOptions {
            file: self.file.clone(),
            stack: self.stack.clone(),
            inputs: self.inputs.options(),
            ..ChangeOptions::default()
        }
    }
}

impl ChangeArgs {
    pub(crate) fn options(&self) -> ChangeOptions {
        ChangeOptions {
            stored: self.stored,
            destroy: self.destroy,
            replace: self.replace.clone(),
            refresh: self.refresh,
            refresh_only: self.refresh_only,
            keep: self.kept.keep,
            clear_parameters: self.kept.clear_parameters.clone(),
            imports: self.imports.imports.clone(),
            adopt: self.imports.adopt,
            state: self.state.options(),
            stack_options: self.options.clone().into(),
            tags: self.options.tags(),
            message: self.message.message.clone(),
            ..self.selection.options()
        }
    }
}

/// Flags that control the confirmation prompt for a plan, and how long the command waits for the
/// plan to be applied.
#[derive(Debug, Args)]
pub(crate) struct Execution {
    #[command(flatten)]
    confirmation: Confirmation,

    #[command(flatten)]
    wait: WaitLimitArgs,
}

impl Execution {
    pub(crate) fn options(&self, flags: &PlanFlags) -> options::Execution {
        options::Execution {
            allows_input: flags.allows_input(),
            ..self.confirmation.execution(self.wait.mode())
        }
    }
}
