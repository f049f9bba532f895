//! The flags with which a run brings its own credentials to a cluster.

use anneal_client::v1::{self, ClusterCredentials};
use anneal_tf_workdir::passed::{Machine, Passed};
use clap::{Args, ValueEnum};

use crate::context::CliContext;
use crate::exit::{Failure, Outcome};
use crate::output;

const HEADING: &str = "Credentials on a cluster";

#[derive(Debug, Args)]
pub(crate) struct CredentialFlags {
    /// Run with these environment variables instead of the cluster's credentials. `*` matches any
    /// text, as in 'AWS_*,KUBE_TOKEN'
    #[arg(
        long,
        value_name = "PATTERNS",
        env = "ANNEAL_PASS_ENV",
        hide_env_values = true,
        value_delimiter = ',',
        help_heading = HEADING
    )]
    pass_env: Vec<String>,

    /// Put these files or directories into the run's home directory, as in '~/.kube/config'
    #[arg(
        long,
        value_name = "PATHS",
        env = "ANNEAL_PASS_FILE",
        hide_env_values = true,
        value_delimiter = ',',
        help_heading = HEADING
    )]
    pass_file: Vec<String>,

    /// What may use the cluster's credentials, although the stack's runs pass their own: this `run`
    /// (the default), or from now on the drift `checks`. `never` takes the latter back
    #[arg(
        long,
        value_name = "USE",
        num_args = 0..=1,
        require_equals = true,
        default_missing_value = "run",
        hide_possible_values = true,
        help_heading = HEADING
    )]
    cluster_credentials: Option<Use>,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum Use {
    Run,
    Checks,
    Never,
}

impl CredentialFlags {
    /// An empty variable, which is how CI systems unset one, names nothing.
    pub(crate) fn names(&self) -> v1::PassedNames {
        let trimmed = |names: &[String]| {
            let names = names.iter().map(|name| name.trim().to_owned());
            names.filter(|name| !name.is_empty()).collect()
        };
        v1::PassedNames {
            patterns: trimmed(&self.pass_env),
            files: trimmed(&self.pass_file),
        }
    }

    pub(crate) fn choice(&self) -> ClusterCredentials {
        match self.cluster_credentials {
            None => ClusterCredentials::Unspecified,
            Some(Use::Run) => ClusterCredentials::Run,
            Some(Use::Checks) => ClusterCredentials::Checks,
            Some(Use::Never) => ClusterCredentials::Never,
        }
    }

    fn is_given(&self) -> bool {
        !self.names().is_empty() || self.cluster_credentials.is_some()
    }

    /// Reads the credentials. With local state, the run has all variables and files already.
    pub(crate) fn collect(&self, ctx: &CliContext) -> Outcome<Option<Passed>> {
        if !ctx.has_endpoints() && self.cluster_credentials.is_some() {
            let problem = "--cluster-credentials needs a cluster: pass --endpoints";
            return Err(Failure::Usage(problem.into()));
        }
        let names = self.names();
        if !ctx.has_endpoints() || names.is_empty() {
            return Ok(None);
        }
        if matches!(self.cluster_credentials, Some(Use::Run)) {
            output::warn(
                "this run passes credentials, so it gets none of the members' own in spite of \
                 --cluster-credentials\n  to use those, pass no variable and no file",
            );
        }
        let machine = Machine {
            variables: std::env::vars_os().collect(),
            working_directory: std::env::current_dir().map_err(|error| {
                Failure::new(format!("cannot use the working directory: {error}"))
            })?,
        };
        let passed = machine.collect(names).map_err(Failure::Usage)?;
        for name in &passed.dangling {
            output::warn(&format!(
                "{name} names a file that the run does not get\n  to pass it, add --pass-file \"${name}\""
            ));
        }
        Ok(Some(passed))
    }

    /// Reads the credentials for a request whose `settings` may come from a saved plan.
    pub(crate) fn complete(
        &self,
        ctx: &CliContext,
        settings: Option<&mut v1::Configuration>,
    ) -> Outcome<Option<v1::PassedCredentials>> {
        let credentials = self.collect(ctx)?.map(|passed| passed.credentials);
        if let Some(settings) = settings {
            settings.choose_credentials(credentials.as_ref(), self.choice());
        }
        Ok(credentials)
    }

    /// Fails if a flag was given. A template would run with the cluster's credentials all the same.
    pub(crate) fn reject_for_template(&self) -> Outcome {
        if !self.is_given() {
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
