//! Flags that Anneal shares with Terraform.

use std::path::PathBuf;
use std::time::Duration;

use anneal_operations::options::{Addresses, GeneratedFiles, StateOptions, TerraformOptions};
use anneal_tf_workdir::run::VariableOption;
use clap::{ArgMatches, Args, Command, FromArgMatches};

use super::credentials::CredentialFlags;
use crate::cli::Parameters;
use crate::output::is_interactive;
use crate::process;

pub(crate) const HEADING: &str = "Terraform configurations";

/// Terraform flags that CI pipelines commonly pass, accepted for compatibility. `--lock=false`
/// matters only while someone else holds a backend's lock, and the refusal then names the flag.
#[derive(Debug, Args)]
pub(crate) struct PipelineFlags {
    #[arg(long, hide = true)]
    no_color: bool,
    #[arg(long, hide = true)]
    compact_warnings: bool,
    #[arg(long, hide = true)]
    concise: bool,
    #[arg(long, hide = true, num_args = 0..=1, require_equals = true)]
    input: Option<Option<bool>>,
    #[arg(long, hide = true, num_args = 0..=1, require_equals = true)]
    lock: Option<Option<bool>>,
    #[arg(long, hide = true, value_parser = parse_lock_timeout)]
    lock_timeout: Option<Duration>,
}

#[derive(Debug, Args)]
struct VariableFlags {
    #[command(flatten)]
    parameters: Parameters,

    /// Read variables from a .tfvars or .tfvars.json file. May be repeated
    #[arg(long, value_name = "FILE", help_heading = HEADING)]
    var_file: Vec<PathBuf>,
}

/// The `--var` and `--var-file` flags in command-line order, which determines their precedence.
#[derive(Debug, Default)]
pub(crate) struct Variables(pub(crate) Vec<VariableOption>);

impl FromArgMatches for Variables {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        let flags = VariableFlags::from_arg_matches(matches)?;
        let positions = |id| matches.indices_of(id).into_iter().flatten();
        let values = flags
            .parameters
            .0
            .into_iter()
            .map(VariableOption::Assignment);
        let values = positions(Parameters::ID).zip(values);
        let files = flags.var_file.into_iter().map(VariableOption::File);
        let mut all: Vec<_> = values.chain(positions("var_file").zip(files)).collect();
        all.sort_by_key(|(position, _)| *position);
        Ok(Self(all.into_iter().map(|(_, flag)| flag).collect()))
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        *self = Self::from_arg_matches(matches)?;
        Ok(())
    }
}

impl Args for Variables {
    fn augment_args(command: Command) -> Command {
        VariableFlags::augment_args(command)
    }

    fn augment_args_for_update(command: Command) -> Command {
        VariableFlags::augment_args_for_update(command)
    }
}

/// Flags that control whether a new stack imports the objects of an existing Terraform state.
#[derive(Debug, Default, Args)]
pub(crate) struct StateFlags {
    /// Import the objects of a Terraform state into a new stack. Reads FILE, standard input for
    /// `-`, or else the configured backend
    #[arg(long, value_name = "FILE", help_heading = HEADING)]
    pub(crate) import_state: Option<Option<PathBuf>>,

    /// With --import-state, allow a plan that changes the imported objects
    #[arg(long, requires = "import_state", help_heading = HEADING)]
    pub(crate) accept_changes: bool,

    /// Create a new, empty stack even if the directory has a Terraform state, a backend or local
    /// state
    #[arg(long, conflicts_with = "import_state", help_heading = HEADING)]
    pub(crate) start_empty: bool,

    /// Write the stack's state to the configuration's backend after this and every later change.
    /// A new stack does so by default. `false` ends that, and `resume` continues after someone else
    /// has written to the backend
    #[arg(
        long,
        value_name = "MODE",
        num_args = 0..=1,
        require_equals = true,
        default_missing_value = "true",
        value_parser = anneal_tf_workdir::publishing::parse_mode,
        help_heading = HEADING
    )]
    pub(crate) publish_state: Option<anneal_client::v1::publishing::Mode>,
}

impl StateFlags {
    pub(crate) fn options(&self) -> StateOptions {
        StateOptions {
            import_state: self.import_state.clone(),
            accept_changes: self.accept_changes,
            start_empty: self.start_empty,
            publish_state: self.publish_state,
        }
    }
}

/// The flags of `plan`, `apply` and `destroy` that apply only to a Terraform configuration.
#[derive(Debug, Args)]
pub(crate) struct PlanFlags {
    #[command(flatten)]
    pub(crate) variables: Variables,

    /// Plan only this resource or module, and its dependencies. May be repeated
    #[arg(long = "target", value_name = "ADDRESS", help_heading = HEADING)]
    targets: Vec<String>,

    /// Like --target, with an address on each line of FILE
    #[arg(long = "target-file", value_name = "FILE", help_heading = HEADING)]
    target_files: Vec<PathBuf>,

    /// Leave this resource or module, and its dependents, out of the plan. A destroy spares its
    /// dependencies instead. May be repeated
    #[arg(long = "exclude", value_name = "ADDRESS", help_heading = HEADING)]
    excludes: Vec<String>,

    /// Like --exclude, with an address on each line of FILE
    #[arg(long = "exclude-file", value_name = "FILE", help_heading = HEADING)]
    exclude_files: Vec<PathBuf>,

    /// Link the stack that --stack names to this configuration, after the directory, the repository
    /// or the backend has moved
    #[arg(long, requires = "stack", help_heading = HEADING)]
    pub(crate) move_identity: bool,

    /// On a cluster, start from the upload alone, without the files that earlier applies have left
    #[arg(
        long,
        env = "ANNEAL_CLEAN_WORKDIR",
        hide_env_values = true,
        value_name = "BOOL",
        num_args = 0..=1,
        require_equals = true,
        default_missing_value = "true",
        value_parser = parse_clean_workdir,
        help_heading = HEADING
    )]
    clean_workdir: Option<GeneratedFiles>,

    /// Refuse to plan unless Git shows that the checkout contains the commit that was applied last
    #[arg(long, help_heading = HEADING)]
    require_applied_commit: bool,

    /// Print the sensitive values of the plan. On a cluster, this needs the operator role
    #[arg(long, help_heading = HEADING)]
    pub(crate) show_sensitive: bool,

    #[command(flatten)]
    pub(crate) credentials: CredentialFlags,

    #[command(flatten)]
    pipeline: PipelineFlags,
}

/// Parses a duration of Go, such as `90s` or `1h30m`.
fn parse_lock_timeout(text: &str) -> Result<Duration, humantime::DurationError> {
    match text {
        "" | "0" => Ok(Duration::ZERO),
        _ if text.starts_with('-') => Ok(Duration::ZERO),
        _ => humantime::parse_duration(text),
    }
}

fn parse_clean_workdir(text: &str) -> Result<GeneratedFiles, &'static str> {
    match text.to_ascii_lowercase().as_str() {
        "true" | "1" | "yes" => Ok(GeneratedFiles::Clean),
        "false" | "0" | "no" => Ok(GeneratedFiles::Keep),
        // CI systems unset a variable by making it empty.
        "" => Ok(GeneratedFiles::Check),
        _ => Err("expected true or false"),
    }
}

impl PlanFlags {
    pub(crate) fn options(&self) -> TerraformOptions {
        let is_color_disabled = process::environment().setting("NO_COLOR").is_some();
        TerraformOptions {
            variables: self.variables.0.clone(),
            targets: Addresses {
                given: self.targets.clone(),
                files: self.target_files.clone(),
            },
            excludes: Addresses {
                given: self.excludes.clone(),
                files: self.exclude_files.clone(),
            },
            move_identity: self.move_identity,
            generated_files: self.clean_workdir.unwrap_or_default(),
            show_sensitive: self.show_sensitive,
            require_applied_commit: self.require_applied_commit,
            credentials: self.credentials.options(),
            color: is_interactive() && !is_color_disabled && !self.pipeline.no_color,
            lock_timeout: self.pipeline.lock_timeout.unwrap_or_default(),
        }
    }

    /// Returns `false` for `-input=false`.
    pub(crate) fn allows_input(&self) -> bool {
        self.pipeline.input != Some(Some(false))
    }
}
