//! The root of the command tree.

use std::path::PathBuf;
use std::time::Duration;

use clap::Parser;

use crate::cli::GlobalArgs;
use crate::command::Command;
use crate::duration;

/// Deploy a template or .tf files, and keep the infrastructure as declared
///
/// Without --endpoints, commands use the local state in ./.anneal, which `anneal plan` or `apply`
/// creates. If ./.anneal does not exist, commands connect to the member at 127.0.0.1:7400. A
/// directory of .tf files has its own local state, and uses a member only with --endpoints.
#[derive(Debug, Parser)]
#[command(
    name = "anneal",
    version,
    propagate_version = false,
    subcommand_required = true,
    arg_required_else_help = true,
    disable_help_subcommand = true,
    max_term_width = 100,
    after_help = EXIT_CODES
)]
#[cfg_attr(
    not(feature = "server"),
    command(
        long_about = "A client that works with the cluster of --endpoints or ANNEAL_ENDPOINTS"
    )
)]
pub(crate) struct Cli {
    /// Timeout for each request, such as 10s. Note that `plan` and `apply` have their own --timeout,
    /// which limits how long the stack may take to converge
    #[arg(long = "timeout", value_name = "DURATION", value_parser = duration::parse)]
    pub(crate) call_timeout: Option<Duration>,

    /// Change to DIR before running the command
    #[arg(long, value_name = "DIR")]
    pub(crate) chdir: Option<PathBuf>,

    #[command(flatten)]
    pub(crate) common: GlobalArgs,

    #[command(subcommand)]
    pub(crate) command: Command,
}

const EXIT_CODES: &str = "Exit codes:
  0  Success
  1  Request rejected or cancelled, not found, invalid template, or cluster unavailable
  2  Invalid arguments (1 for plan, apply and destroy), or plan --detailed-exitcode found changes
  3  The stack failed
  4  The wait timed out or was interrupted
  5  The change was superseded by another revision
  6  Drift was detected (only with stack check --report-only or --detailed-exitcode)
  7  This member is no longer part of the cluster";

impl Cli {
    pub(crate) fn from_matches(mut matches: clap::ArgMatches) -> Result<Self, clap::Error> {
        let source = matches.value_source("namespace");
        let mut cli: Self = clap::FromArgMatches::from_arg_matches_mut(&mut matches)?;
        cli.common.names_namespace = source != Some(clap::parser::ValueSource::DefaultValue);
        Ok(cli)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cli::WaitMode;
    use clap::CommandFactory;

    #[test]
    fn clap_definitions_are_consistent() {
        Cli::command().debug_assert();
    }

    #[test]
    fn timeout_meaning_depends_on_its_position() {
        let cli = Cli::try_parse_from([
            "anneal",
            "--timeout",
            "5s",
            "up",
            "-f",
            "web.yaml",
            "--timeout",
            "1h",
        ])
        .expect("both flags should parse");
        assert_eq!(cli.call_timeout, Some(Duration::from_secs(5)));
        assert_eq!(cli.command.call_timeout(), None);
        let Command::Up(up) = &cli.command else {
            panic!("expected up")
        };
        assert_eq!(up.options.timeout, Some(Duration::from_secs(3_600)));

        let cli = Cli::try_parse_from(["anneal", "stack", "show", "web", "--timeout", "3s"])
            .expect("legal");
        assert_eq!(cli.command.call_timeout(), Some(Duration::from_secs(3)));
    }

    #[test]
    fn wait_takes_its_duration_only_after_an_equals_sign() {
        let wait_mode = |arguments: &[&str]| {
            let cli = Cli::try_parse_from(arguments).expect("legal");
            let Command::Up(up) = cli.command else {
                panic!("expected up")
            };
            (up.wait.mode(), up.name)
        };
        assert_eq!(
            wait_mode(&["anneal", "up", "--wait", "web"]),
            (WaitMode::Unlimited, Some("web".into()))
        );
        assert_eq!(
            wait_mode(&["anneal", "up", "--wait=30s", "web"]),
            (
                WaitMode::Limited(Duration::from_secs(30)),
                Some("web".into())
            )
        );
        assert_eq!(wait_mode(&["anneal", "up"]), (WaitMode::Unlimited, None));
    }
}
