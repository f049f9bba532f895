//! The flags with which a run brings its own credentials to a cluster.

use anneal_client::v1::{self, ClusterCredentials};
use anneal_operations::options::CredentialOptions;
use clap::{Args, ValueEnum};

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

    /// What may use the cluster's credentials, variables and home files instead of yours: this
    /// `run` (the default), or from now on the drift `checks`. `never` takes the latter back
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
    fn names(&self) -> v1::PassedNames {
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

    pub(crate) fn options(&self) -> CredentialOptions {
        CredentialOptions {
            names: self.names(),
            choice: self.choice(),
            withheld_files: Vec::new(),
        }
    }
}
