//! Arguments that several commands share.
//!
//! This module must not depend on any command.

use std::path::PathBuf;
use std::time::Duration;

use anneal_operations::options;
pub(crate) use anneal_operations::options::WaitMode;
use clap::{Arg, ArgAction, ArgMatches, Args, Command, FromArgMatches, ValueEnum};

use crate::duration;
use crate::limits::TemplateLimits;
pub(crate) use crate::output::OutputFormat;

/// Global options, accepted before or after the command name.
#[derive(Debug, Clone, Args)]
#[command(next_help_heading = "Common options")]
pub(crate) struct GlobalArgs {
    /// Cluster members to connect to, tried in order
    #[arg(
        long,
        global = true,
        value_name = "HOST:PORT,…",
        env = "ANNEAL_ENDPOINTS",
        hide_env_values = true,
        value_delimiter = ',',
        value_parser = parse_endpoint
    )]
    pub(crate) endpoints: Vec<String>,

    /// Namespace of the stack
    #[arg(
        long,
        global = true,
        value_name = "NAME",
        env = "ANNEAL_NAMESPACE",
        hide_env_values = true,
        default_value = "default"
    )]
    pub(crate) namespace: String,

    /// Whether a flag or a variable has set `namespace`, even if to the default.
    #[arg(skip)]
    pub(crate) names_namespace: bool,

    /// Output format
    #[arg(
        short,
        long,
        global = true,
        value_name = "FORM",
        value_enum,
        default_value_t = OutputChoice::Table,
        hide_possible_values = true,
        help = "Output format: table or json, or markdown for a plan"
    )]
    pub(crate) output: OutputChoice,

    /// Interval between progress lines when output is not a terminal, or 0 to disable them
    /// [default: 10s]. If set, progress is also printed with -o json, on standard error
    #[arg(
        long,
        global = true,
        hide = true,
        value_name = "DURATION",
        env = "ANNEAL_PROGRESS_INTERVAL",
        value_parser = duration::parse
    )]
    pub(crate) progress_interval: Option<Duration>,

    /// File containing the access token to send with each request. Alternatively, set ANNEAL_TOKEN
    /// to the token itself
    #[arg(
        long,
        global = true,
        value_name = "FILE",
        env = "ANNEAL_TOKEN_FILE",
        hide_env_values = true
    )]
    pub(crate) token_file: Option<PathBuf>,

    #[command(flatten)]
    pub(crate) tls: TlsArgs,
}

/// TLS files: the member's for `serve`, and the client's for all other commands. A client with a
/// token needs only the CA certificate.
#[derive(Debug, Clone, Default, Args)]
#[command(next_help_heading = "TLS (PEM files)")]
pub(crate) struct TlsArgs {
    /// CA certificates used to verify the peer's certificate
    #[arg(
        long,
        global = true,
        value_name = "FILE",
        env = "ANNEAL_TLS_CA",
        hide_env_values = true
    )]
    pub(crate) tls_ca: Option<PathBuf>,

    /// Certificate to present to the peer
    #[arg(
        long,
        global = true,
        value_name = "FILE",
        env = "ANNEAL_TLS_CERT",
        hide_env_values = true
    )]
    pub(crate) tls_cert: Option<PathBuf>,

    /// Private key for --tls-cert
    #[arg(
        long,
        global = true,
        value_name = "FILE",
        env = "ANNEAL_TLS_KEY",
        hide_env_values = true
    )]
    pub(crate) tls_key: Option<PathBuf>,
}

/// The values of `--output`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum OutputChoice {
    Table,
    Json,
    // This format is valid only when planning a Terraform configuration.
    TerraformJson,
    // This format is valid only for a plan.
    Markdown,
}

/// The `--timeout` flag for commands in which the flag limits each request. In other commands,
/// `--timeout` limits the time that a stack may take to converge.
#[derive(Debug, Clone, Args)]
pub(crate) struct RequestTimeout {
    /// Timeout for each request [default: 10s]. Does not apply to streams, submissions or --wait
    #[arg(long, value_name = "DURATION", value_parser = duration::parse)]
    pub(crate) timeout: Option<Duration>,
}

/// The `--wait` flag of commands that return once the change is committed.
#[derive(Debug, Clone, Default, Args)]
pub(crate) struct WaitArgs {
    /// Wait for the change to complete, for at most DURATION if given. By default, return as soon
    /// as the change is committed
    #[arg(
        long,
        value_name = "DURATION",
        num_args = 0..=1,
        require_equals = true,
        value_parser = duration::parse
    )]
    wait: Option<Option<Duration>>,
}

/// The `--wait` flag of commands that always wait for the change to complete.
#[derive(Debug, Clone, Args)]
pub(crate) struct WaitLimitArgs {
    /// Stop waiting after DURATION. By default, wait until the change completes
    #[arg(
        long,
        value_name = "DURATION",
        num_args = 0..=1,
        require_equals = true,
        value_parser = duration::parse
    )]
    wait: Option<Option<Duration>>,
}

impl WaitLimitArgs {
    pub(crate) fn mode(&self) -> WaitMode {
        match self.wait {
            Some(Some(limit)) => WaitMode::Limited(limit),
            None | Some(None) => WaitMode::Unlimited,
        }
    }
}

impl WaitArgs {
    pub(crate) fn mode(&self) -> WaitMode {
        match self.wait {
            None => WaitMode::UntilCommitted,
            Some(None) => WaitMode::Unlimited,
            Some(Some(limit)) => WaitMode::Limited(limit),
        }
    }
}

/// Validates a member endpoint of the form `HOST:PORT`.
pub(crate) fn parse_endpoint(text: &str) -> Result<String, String> {
    let text = text.trim();
    let (host, port) = text
        .rsplit_once(':')
        .ok_or_else(|| "expected HOST:PORT".to_string())?;
    if host.is_empty() || host.contains('/') {
        return Err("expected HOST:PORT, without a scheme or path".into());
    }
    match port.parse::<u16>() {
        Ok(port) if port > 0 => Ok(text.to_string()),
        _ => Err(format!("{port:?} is not a port number (1 to 65535)")),
    }
}

/// Environments, parameters and limits that accompany a template.
#[derive(Debug, Clone, Args)]
pub(crate) struct TemplateInputs {
    /// Environment file of a template. May be repeated; later files and -p take precedence
    #[arg(short, long = "environment", value_name = "FILE")]
    pub(crate) environments: Vec<PathBuf>,

    #[command(flatten)]
    pub(crate) parameters: Parameters,

    #[command(flatten)]
    pub(crate) limits: TemplateLimits,
}

impl TemplateInputs {
    pub(crate) fn options(&self) -> options::TemplateInputs {
        options::TemplateInputs {
            environments: self.environments.clone(),
            parameters: self.parameters.0.clone(),
            limits: self.limits.limits(),
        }
    }
}

/// The values of `-p`, also spelled `--var`: the parameters of a template, or the variables of `.tf`
/// files. Clap does not parse the values, because its errors would quote a secret.
#[derive(Debug, Clone, Default)]
pub(crate) struct Parameters(pub(crate) Vec<String>);

impl Parameters {
    pub(crate) const ID: &str = "parameters";
}

impl FromArgMatches for Parameters {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        let values = matches.get_many::<String>(Self::ID).into_iter().flatten();
        Ok(Self(values.cloned().collect()))
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        *self = Self::from_arg_matches(matches)?;
        Ok(())
    }
}

impl Args for Parameters {
    /// Adds the flag only once, although the inputs of both languages include it.
    fn augment_args(command: Command) -> Command {
        if command
            .get_arguments()
            .any(|flag| flag.get_id() == Self::ID)
        {
            return command;
        }
        let flag = Arg::new(Self::ID).short('p').long("parameter");
        command.arg(
            flag.alias("var")
                .value_name("NAME=VALUE")
                .action(ArgAction::Append)
                .help("Set a parameter or a variable. May be repeated"),
        )
    }

    fn augment_args_for_update(command: Command) -> Command {
        Self::augment_args(command)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn endpoint_requires_host_and_port() {
        for good in ["127.0.0.1:7400", "[::1]:7400", "db.example:1"] {
            assert_eq!(parse_endpoint(good), Ok(good.to_string()));
        }
        for bad in [
            "",
            "localhost",
            ":7400",
            "http://localhost:7400",
            "a:0",
            "a:70000",
            "a:b",
        ] {
            assert!(parse_endpoint(bad).is_err(), "{bad}");
        }
    }

    #[test]
    fn a_parameter_is_split_at_its_first_equals_sign() {
        use options::parse_key_value;

        assert_eq!(parse_key_value("a=b=c"), Ok(("a".into(), "b=c".into())));
        assert_eq!(parse_key_value("a="), Ok(("a".into(), String::new())));
        assert!(parse_key_value("=b").is_err());
        assert!(parse_key_value("a").is_err());
    }
}
