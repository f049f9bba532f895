//! Parses the arguments, runs the selected command and returns its exit code.

use std::ffi::OsString;
use std::time::Duration;

use clap::Parser;

use crate::call::Call;
use crate::command::settings;
use crate::command::{Cli, Command};
use crate::exit::{Failure, Outcome};
use crate::{exit, habits, log};

/// Longest one call to a member may take, unless `--timeout` says otherwise.
const CALL_TIMEOUT: Duration = Duration::from_secs(10);

/// Runs the command that `arguments` name; its exit code.
pub(crate) fn run(arguments: impl IntoIterator<Item = OsString>) -> u8 {
    let arguments = habits::as_meant(arguments.into_iter().collect());
    let arguments = match settings::completed(arguments) {
        Ok(arguments) => arguments,
        Err(problems) => {
            let failure = Failure::Usage(problems.to_string());
            crate::output::complain(&failure);
            return failure.code();
        }
    };
    let cli = match Cli::try_parse_from(arguments) {
        Ok(cli) => cli,
        Err(error) => {
            let error = habits::with_tip(error);
            // A closed pipe under `anneal --help | head -1` is no failure.
            let _ = error.print();
            return if error.use_stderr() { exit::USAGE } else { 0 };
        }
    };
    match execute(cli) {
        Ok(()) => 0,
        Err(failure) => {
            if !failure.is_silent() {
                crate::output::complain(&failure);
            }
            failure.code()
        }
    }
}

fn execute(cli: Cli) -> Outcome {
    if !matches!(cli.command, Command::Serve(_)) {
        log::start_if_asked();
    }
    let limit = cli.command.call_timeout().or(cli.call_timeout);
    let templates = cli.command.template_limits().unwrap_or_default();
    let call = Call::new(cli.common, limit.unwrap_or(CALL_TIMEOUT), templates);
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .enable_all()
        .build()
        .map_err(|error| Failure::refused(format!("cannot start the runtime: {error}")))?;
    let outcome = runtime.block_on(cli.command.run(&call));
    // Threads that still read from a terminal or a dead peer must not hold up the end of the process.
    runtime.shutdown_background();
    outcome
}
