//! Arguments that several commands share.
//!
//! This module must not depend on any command.

use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, ValueEnum};

use crate::duration::{self, FAR};
use crate::limits::TemplateLimits;

/// What every command takes, before or after its name.
#[derive(Debug, Clone, Args)]
#[command(next_help_heading = "Common options")]
pub(crate) struct Common {
    /// Members to ask, each tried in turn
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

    /// Form of the answer
    #[arg(
        short,
        long,
        global = true,
        value_name = "FORM",
        value_enum,
        default_value_t = Form::Table,
        hide_possible_values = true,
        help = "Form of the answer: table or json"
    )]
    pub(crate) output: Form,

    /// Time between two lines that say what runs, where progress goes to no terminal [default: 10s]; 0 for none. Given, they
    /// are said with -o json too, on standard error
    #[arg(
        long,
        global = true,
        hide = true,
        value_name = "DURATION",
        env = "ANNEAL_PROGRESS_INTERVAL",
        value_parser = duration::parse
    )]
    pub(crate) progress_interval: Option<Duration>,

    /// File with an access token, shown with every call; without it, ANNEAL_TOKEN has the token itself
    #[arg(
        long,
        global = true,
        value_name = "FILE",
        env = "ANNEAL_TOKEN_FILE",
        hide_env_values = true
    )]
    pub(crate) token_file: Option<PathBuf>,

    #[command(flatten)]
    pub(crate) tls: Tls,
}

/// TLS. For `serve` these are the member's own, for every other command the client's; with a token the authority's will do.
#[derive(Debug, Clone, Default, Args)]
#[command(next_help_heading = "TLS (PEM files)")]
pub(crate) struct Tls {
    /// Certificates of the authority that signed the other side's
    #[arg(
        long,
        global = true,
        value_name = "FILE",
        env = "ANNEAL_TLS_CA",
        hide_env_values = true
    )]
    pub(crate) tls_ca: Option<PathBuf>,

    /// This side's certificate
    #[arg(
        long,
        global = true,
        value_name = "FILE",
        env = "ANNEAL_TLS_CERT",
        hide_env_values = true
    )]
    pub(crate) tls_cert: Option<PathBuf>,

    /// The key of this side's certificate
    #[arg(
        long,
        global = true,
        value_name = "FILE",
        env = "ANNEAL_TLS_KEY",
        hide_env_values = true
    )]
    pub(crate) tls_key: Option<PathBuf>,
}

/// How answers are written.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum Form {
    /// For people.
    Table,
    /// For programs: one array for a listing, one object for a thing, one object a line for a stream.
    Json,
}

/// The limit of one call, on every command that calls and has no other `--timeout`.
#[derive(Debug, Clone, Args)]
pub(crate) struct CallLimit {
    /// Longest time for one call [default: 10s]; streams, submissions and --wait are not cut by it
    #[arg(long, value_name = "DURATION", value_parser = duration::parse)]
    pub(crate) timeout: Option<Duration>,
}

/// `--wait`, on every command that changes something.
#[derive(Debug, Clone, Default, Args)]
pub(crate) struct Wait {
    /// Follow the change to its end, for at most DURATION; without it, return when it is committed
    #[arg(
        long,
        value_name = "DURATION",
        num_args = 0..=1,
        require_equals = true,
        value_parser = duration::parse
    )]
    wait: Option<Option<Duration>>,
}

/// `--wait`, on the commands that follow in any case.
#[derive(Debug, Clone, Args)]
pub(crate) struct WaitAtMost {
    /// Follow for at most DURATION; without it, to the end
    #[arg(
        long,
        value_name = "DURATION",
        num_args = 0..=1,
        require_equals = true,
        value_parser = duration::parse
    )]
    wait: Option<Option<Duration>>,
}

impl WaitAtMost {
    /// What was asked for, as one value.
    pub(crate) fn patience(&self) -> Patience {
        match self.wait {
            Some(Some(limit)) => Patience::Limited(limit),
            None | Some(None) => Patience::Endless,
        }
    }
}

/// How long a change is followed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Patience {
    /// Until the command is committed.
    Committed,
    /// To the end.
    Endless,
    /// To the end, or until this much time has passed.
    Limited(Duration),
}

impl Patience {
    /// For how long a change is followed, if it is.
    pub(crate) fn limit(self) -> Duration {
        match self {
            Self::Limited(limit) => limit,
            Self::Committed | Self::Endless => FAR,
        }
    }

    /// The patience that is left when so much time has passed.
    pub(crate) fn less(self, passed: Duration) -> Self {
        match self {
            Self::Limited(limit) => Self::Limited(limit.saturating_sub(passed)),
            endless => endless,
        }
    }
}

impl Wait {
    /// What was asked for, as one value.
    pub(crate) fn patience(&self) -> Patience {
        match self.wait {
            None => Patience::Committed,
            Some(None) => Patience::Endless,
            Some(Some(limit)) => Patience::Limited(limit),
        }
    }
}

/// HOST:PORT of a member.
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

/// What goes with a template.
#[derive(Debug, Clone, Args)]
pub(crate) struct Inputs {
    /// An environment; of several, the later wins
    #[arg(short, long = "environment", value_name = "FILE")]
    pub(crate) environments: Vec<PathBuf>,

    /// A parameter's value, winning over environments
    #[arg(short, long = "parameter", value_name = "KEY=VALUE", value_parser = parameter)]
    pub(crate) parameters: Vec<(String, String)>,

    #[command(flatten)]
    pub(crate) limits: TemplateLimits,
}

/// KEY=VALUE.
pub(crate) fn parameter(text: &str) -> Result<(String, String), String> {
    match text.split_once('=') {
        Some((name, value)) if !name.is_empty() => Ok((name.to_string(), value.to_string())),
        _ => Err("expected KEY=VALUE".into()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn endpoints_are_host_and_port() {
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
        assert_eq!(parameter("a=b=c"), Ok(("a".into(), "b=c".into())));
        assert_eq!(parameter("a="), Ok(("a".into(), String::new())));
        assert!(parameter("=b").is_err());
        assert!(parameter("a").is_err());
    }
}
