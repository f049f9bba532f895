//! The root of the command tree.

use std::time::Duration;

use clap::Parser;

use crate::cli::Common;
use crate::command::Command;
use crate::duration;

/// Anneal makes the world match a template, and keeps it matching.
///
/// With no cluster named, commands use the embedded one-member cluster in ./.anneal, which `anneal up` makes;
/// where there is none, they ask the member at 127.0.0.1:7400.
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
pub(crate) struct Cli {
    #[command(flatten)]
    pub(crate) common: Common,

    /// Longest time for one call, such as 10s. Put after `up`, `stack create` or `stack update`, --timeout is the
    /// stack's own limit instead
    #[arg(long = "timeout", value_name = "DURATION", value_parser = duration::parse)]
    pub(crate) call_timeout: Option<Duration>,

    #[command(subcommand)]
    pub(crate) command: Command,
}

const EXIT_CODES: &str = "Exit codes: 0 done; 1 refused, not found, invalid template, unavailable; 2 wrong flags; \
3 the stack ended failed; 4 gave up waiting; 5 another revision overtook this one; 6 something differed, where \
--detailed-exitcode asked for that; 7 the cluster goes on without this member.";

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cli::Patience;
    use clap::CommandFactory;

    #[test]
    fn the_tree_of_commands_is_consistent() {
        Cli::command().debug_assert();
    }

    #[test]
    fn both_places_of_timeout_keep_their_meaning() {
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
        .expect("both are legal");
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
        let patience = |arguments: &[&str]| {
            let cli = Cli::try_parse_from(arguments).expect("legal");
            let Command::Down(down) = cli.command else {
                panic!("expected down")
            };
            (down.wait.patience(), down.name)
        };
        assert_eq!(
            patience(&["anneal", "down", "--wait", "web"]),
            (Patience::Endless, Some("web".into()))
        );
        assert_eq!(
            patience(&["anneal", "down", "--wait=30s", "web"]),
            (
                Patience::Limited(Duration::from_secs(30)),
                Some("web".into())
            )
        );
        assert_eq!(patience(&["anneal", "down"]), (Patience::Endless, None));
    }
}
