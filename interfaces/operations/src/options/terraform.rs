//! The options that apply only to a Terraform configuration.

use std::path::{Path, PathBuf};
use std::time::Duration;

use anneal_client::v1;
use anneal_report::exit::{Failure, Outcome};
use anneal_tf_workdir::environment::Environment;
use anneal_tf_workdir::run::VariableOption;

/// The options that Anneal shares with Terraform.
#[derive(Clone, Debug, Default)]
pub struct TerraformOptions {
    /// In the order of the command line, which determines their precedence.
    pub variables: Vec<VariableOption>,
    pub targets: Addresses,
    pub excludes: Addresses,
    pub move_identity: bool,
    /// Has no effect with local state, whose working directory is the checkout itself.
    pub generated_files: GeneratedFiles,
    pub show_sensitive: bool,
    /// Whether to refuse a checkout that may lack the commit that was applied last.
    pub require_applied_commit: bool,
    pub credentials: CredentialOptions,
    /// Whether the terminal shows colors.
    pub color: bool,
    /// How long to wait for a lock of Terraform's backend.
    pub lock_timeout: Duration,
}

/// The treatment of the files that earlier runs on a cluster have generated.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum GeneratedFiles {
    /// Keeps the files, but has a conflict if they predate the deletion of a file.
    #[default]
    Check,
    /// Starts without the files.
    Clean,
    /// Keeps the files, whatever the checkout has deleted.
    Keep,
}

impl TerraformOptions {
    pub(crate) fn lock_timeout_ms(&self) -> u64 {
        u64::try_from(self.lock_timeout.as_millis()).unwrap_or(u64::MAX)
    }

    /// Returns the addresses of `--target` and `--target-file`.
    pub(crate) fn read_targets(&self, environment: &Environment) -> Outcome<Vec<String>> {
        let targets = self.targets.read(environment)?;
        match self.targets.files.first() {
            // Without targets, the plan would cover everything.
            Some(path) if targets.is_empty() => Err(Failure::Usage(format!(
                "--target-file {} lists no address",
                path.display()
            ))),
            _ => Ok(targets),
        }
    }

    /// Returns the name of a flag that limits the plan to some resources, if one was given.
    fn limit(&self) -> Option<&'static str> {
        if self.targets.is_given() {
            Some("--target")
        } else if self.excludes.is_given() {
            Some("--exclude")
        } else {
            None
        }
    }

    /// Returns `true` if `--target`, `--exclude`, `--var` or `--var-file` was given. These flags influence
    /// planning, so a saved plan already contains their values.
    pub(crate) fn has_inputs(&self) -> bool {
        self.limit().is_some() || !self.variables.is_empty()
    }

    /// Fails if a flag was given that applies only to `.tf` files. Call this when planning a
    /// template.
    pub(crate) fn reject_for_template(&self) -> Outcome {
        self.credentials.reject_for_template()?;
        self.reject_without_files()
    }

    /// Like [`Self::reject_for_template`], but leaves the credentials of a deletion to be checked
    /// once its stack is known.
    pub(crate) fn reject_for_stack(&self, is_deletion: bool) -> Outcome {
        if is_deletion {
            self.reject_without_files()
        } else {
            self.reject_for_template()
        }
    }

    fn reject_without_files(&self) -> Outcome {
        if self.show_sensitive {
            return Err(needs_configuration("--show-sensitive"));
        }
        if self.require_applied_commit {
            return Err(needs_configuration("--require-applied-commit"));
        }
        match self.limit() {
            Some(flag) => Err(needs_configuration(flag)),
            None => reject_variable_files(&self.variables),
        }
    }
}

/// The arguments of `--target` or `--exclude`, and of their variants that take a file.
#[derive(Clone, Debug, Default)]
pub struct Addresses {
    pub given: Vec<String>,
    pub files: Vec<PathBuf>,
}

impl Addresses {
    pub(crate) fn is_given(&self) -> bool {
        !(self.given.is_empty() && self.files.is_empty())
    }

    /// Returns the given addresses, followed by the lines of the files that are neither blank nor comments.
    pub(crate) fn read(&self, environment: &Environment) -> Outcome<Vec<String>> {
        let mut addresses = self.given.clone();
        for path in &self.files {
            let failed = |error| Failure::new(format!("cannot read {}: {error}", path.display()));
            let text = std::fs::read_to_string(environment.path(path)).map_err(failed)?;
            let lines = text.lines().map(str::trim);
            let lines = lines.filter(|line| !line.is_empty() && !line.starts_with('#'));
            addresses.extend(lines.map(str::to_owned));
        }
        Ok(addresses)
    }
}

/// Whether a new stack imports the objects of an existing Terraform state, and whether the stack
/// publishes its own.
#[derive(Clone, Debug, Default)]
pub struct StateOptions {
    /// `Some(None)` imports from the configured backend.
    pub import_state: Option<Option<PathBuf>>,
    pub accept_changes: bool,
    pub start_empty: bool,
    pub publish_state: Option<v1::publishing::Mode>,
}

impl StateOptions {
    /// Returns the argument of `--import-state`.
    pub(crate) fn file(&self) -> Option<&Path> {
        self.import_state.as_ref()?.as_deref()
    }

    /// Fails if `--import-state` has taken the command's directory as its file.
    pub(crate) fn reject_directory(&self, environment: &Environment) -> Outcome {
        let Some(path) = self.file().filter(|path| environment.path(path).is_dir()) else {
            return Ok(());
        };
        let path = path.display();
        Err(Failure::Usage(format!(
            "--import-state takes a state file, but {path} is a directory\n  to read the backend \
             of that directory, put the directory first: {path} --import-state"
        )))
    }

    /// Fails if any of these flags was given. Call this when planning a template, because the flags
    /// apply only to `.tf` files.
    pub(crate) fn reject_for_template(&self, environment: &Environment) -> Outcome {
        self.reject_directory(environment)?;
        if self.publish_state.is_some() {
            return Err(needs_configuration("--publish-state"));
        }
        match (&self.import_state, self.start_empty) {
            (Some(_), _) => Err(needs_configuration("--import-state")),
            (None, true) => Err(needs_configuration("--start-empty")),
            (None, false) => Ok(()),
        }
    }
}

/// The credentials that a run brings to a cluster.
#[derive(Clone, Debug, Default)]
pub struct CredentialOptions {
    pub names: v1::PassedNames,
    /// The permitted uses of the cluster's own credentials.
    pub choice: v1::ClusterCredentials,
    /// The absolute paths of credentials that only other runs get. The upload must omit them.
    pub withheld_files: Vec<PathBuf>,
}

impl CredentialOptions {
    /// Fails if a flag was given. A template would run with the cluster's credentials all the same.
    pub(crate) fn reject_for_template(&self) -> Outcome {
        if self.names.is_empty() && self.choice == v1::ClusterCredentials::Unspecified {
            return Ok(());
        }
        Err(Failure::Usage(
            "--pass-env, --pass-file and --cluster-credentials need a directory of .tf files\n  \
             a template takes its credentials from `anneal secret set`; if you passed no such flag, \
             unset ANNEAL_PASS_ENV and ANNEAL_PASS_FILE"
                .into(),
        ))
    }
}

/// Fails if `--var-file` was given. Call this when the command operates on a template.
pub fn reject_variable_files(variables: &[VariableOption]) -> Outcome {
    let is_file = |option| matches!(option, &VariableOption::File(_));
    if variables.iter().any(is_file) {
        return Err(needs_configuration("--var-file"));
    }
    Ok(())
}

pub fn needs_configuration(flag: &str) -> Failure {
    let tip = match flag {
        "--var-file" => "to read template parameters from an environment file, pass -e FILE",
        "--publish-state" => "a template has no Terraform backend",
        "--show-sensitive" => "the plan of a template never shows hidden values",
        "--move-identity" => "the stack of a template is selected only by its name",
        "--target" | "--exclude" => "the plan of a template always covers the whole stack",
        _ => "to import an object into the stack of a template, pass --import RESOURCE=ID",
    };
    Failure::Usage(format!(
        "{flag} needs a directory of .tf files, such as `.`, instead of a template\n  \
         {tip}"
    ))
}
