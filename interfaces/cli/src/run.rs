//! Parses the arguments, runs the selected command and returns its exit code.

use std::ffi::OsString;
use std::time::Duration;

use clap::Parser;

use crate::command::settings;
use crate::command::{Cli, Command};
use crate::context::CliContext;
use crate::exit::{Failure, Outcome};
use crate::{exit, log, suggestions};

/// Default timeout for a single request to a member. `--timeout` overrides this value.
const DEFAULT_REQUEST_TIMEOUT: Duration = Duration::from_secs(10);

/// Parses `arguments`, runs the selected command and returns its exit code.
pub(crate) fn run(arguments: impl IntoIterator<Item = OsString>) -> u8 {
    let arguments = suggestions::rewrite_help(arguments.into_iter().collect());
    let arguments = match settings::merge_into_arguments(arguments) {
        Ok(arguments) => arguments,
        Err(problems) => {
            let failure = Failure::Usage(problems.to_string());
            crate::output::print_failure(&failure);
            return failure.code();
        }
    };
    let cli = match Cli::try_parse_from(arguments) {
        Ok(cli) => cli,
        Err(error) => {
            let error = suggestions::with_tip(error);
            // Ignore a closed pipe, as in `anneal --help | head -1`.
            let _ = error.print();
            return if error.use_stderr() { exit::USAGE } else { 0 };
        }
    };
    match execute(cli) {
        Ok(()) => 0,
        Err(failure) => {
            if !failure.is_silent() {
                crate::output::print_failure(&failure);
            }
            failure.code()
        }
    }
}

fn execute(cli: Cli) -> Outcome {
    if !matches!(cli.command, Command::Serve(_)) {
        log::init_if_enabled();
    }
    let limit = cli.command.call_timeout().or(cli.call_timeout);
    let templates = cli.command.template_limits().unwrap_or_default();
    let ctx = CliContext::new(
        cli.common,
        limit.unwrap_or(DEFAULT_REQUEST_TIMEOUT),
        templates,
    );
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .enable_all()
        .build()
        .map_err(|error| Failure::new(format!("cannot start the runtime: {error}")))?;
    let outcome = runtime.block_on(cli.command.run(&ctx));
    // Threads blocked on a terminal or an unresponsive peer must not delay process exit.
    runtime.shutdown_background();
    outcome
}
