//! The options of operations, without their spelling on a command line.

mod terraform;

use std::path::PathBuf;
use std::time::Duration;

use anneal_client::{SubmitOptions, v1};
use anneal_report::duration::FOREVER;
use anneal_report::exit::{Failure, Outcome};
use anneal_template::Limits;

pub use self::terraform::{
    Addresses, CredentialOptions, GeneratedFiles, StateOptions, TerraformOptions,
    needs_configuration, reject_variable_files,
};

/// The change to plan.
#[derive(Clone, Debug, Default)]
pub struct ChangeOptions {
    /// The template or the directory, if a flag names it.
    pub file: Option<PathBuf>,
    pub stack: Option<String>,
    pub inputs: TemplateInputs,
    /// Whether to plan the source and the variables of the stack's last apply.
    pub stored: bool,
    pub destroy: bool,
    pub replace: Vec<String>,
    /// Whether to read every object. `None` leaves that to the kind of stack.
    pub refresh: Option<bool>,
    pub refresh_only: bool,
    /// Whether a template's inputs that are not specified keep their values.
    pub keep: bool,
    pub clear_parameters: Vec<String>,
    /// Resources of a template, each with the id of the object to import.
    pub imports: Vec<(String, String)>,
    /// Whether to find the objects that a lost cluster has created.
    pub adopt: bool,
    pub state: StateOptions,
    pub stack_options: v1::StackOptions,
    /// `None` keeps the stack's tags.
    pub tags: Option<Vec<String>>,
    pub message: Option<String>,
}

impl ChangeOptions {
    /// Returns `true` if any flag was given that influences planning, such as `--file` or
    /// `--destroy`. Such flags are not allowed when applying a saved plan.
    pub(crate) fn has_inputs(&self) -> bool {
        !self.replace.is_empty()
            || !self.inputs.parameters.is_empty()
            || self.destroy
            || self.refresh_only
            || self.has_other_inputs()
    }

    /// Like [`Self::has_inputs`], apart from `-p`, `--replace`, `--destroy` and `--refresh-only`.
    pub(crate) fn has_other_inputs(&self) -> bool {
        self.adjusts_stack()
            || self.state.file().is_some()
            || self.refresh.is_some()
            || self.file.is_some()
            || !self.inputs.environments.is_empty()
    }

    /// Returns `true` if the options import objects, keep inputs or set a stack option.
    pub(crate) fn adjusts_stack(&self) -> bool {
        self.imports_objects()
            || self.keeps_inputs()
            || self.stack_options != v1::StackOptions::default()
            || self.tags.is_some()
    }

    pub(crate) fn imports_objects(&self) -> bool {
        self.adopt || !self.imports.is_empty()
    }

    pub(crate) fn keeps_inputs(&self) -> bool {
        self.keep || !self.clear_parameters.is_empty()
    }
}

/// Environments, parameters and limits that accompany a template.
#[derive(Clone, Debug, Default)]
pub struct TemplateInputs {
    pub environments: Vec<PathBuf>,
    /// Each has the form `NAME=VALUE`.
    pub parameters: Vec<String>,
    pub limits: Limits,
}

impl TemplateInputs {
    /// Splits each parameter into a name and a value. The error quotes no value, which may be a secret.
    pub fn parameter_pairs(&self) -> Outcome<Vec<(String, String)>> {
        let pairs = self.parameters.iter().map(|text| parse_key_value(text));
        let pairs: Result<_, _> = pairs.collect();
        pairs.map_err(|_| Failure::Usage("-p and --var require NAME=VALUE".into()))
    }
}

/// How a plan is approved, and how long the command waits for its result.
#[derive(Clone, Copy, Debug)]
pub struct Execution {
    /// Whether the user has approved the plan in advance, with `--yes`.
    pub is_approved: bool,
    /// Whether the command may ask more than its confirmation. Cleared by `-input=false`.
    pub allows_input: bool,
    pub wait_mode: WaitMode,
}

/// How long a command waits for its change.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum WaitMode {
    /// Return as soon as the change is committed to the log.
    UntilCommitted,
    /// Wait until the change completes.
    Unlimited,
    /// Wait until the change completes or the timeout elapses.
    Limited(Duration),
}

impl WaitMode {
    /// Returns the wait timeout, which is effectively infinite unless the mode is `Limited`.
    pub fn limit(self) -> Duration {
        match self {
            Self::Limited(limit) => limit,
            Self::UntilCommitted | Self::Unlimited => FOREVER,
        }
    }

    /// Returns the wait mode with `elapsed` subtracted from its timeout.
    pub fn remaining_after(self, elapsed: Duration) -> Self {
        match self {
            Self::Limited(limit) => Self::Limited(limit.saturating_sub(elapsed)),
            other => other,
        }
    }
}

/// Parses `KEY=VALUE`.
pub fn parse_key_value(text: &str) -> Result<(String, String), String> {
    match text.split_once('=') {
        Some((name, value)) if !name.is_empty() => Ok((name.to_string(), value.to_string())),
        _ => Err("expected KEY=VALUE".into()),
    }
}

/// Fails if `options` clears a parameter although no parameter is kept.
pub(crate) fn check_cleared_parameters(options: &SubmitOptions) -> Outcome {
    if options.keep_absent || options.clear_parameters.is_empty() {
        return Ok(());
    }
    Err(Failure::Usage("--clear-parameter needs --keep".into()))
}
