//! Entry point for the hidden subcommands that run helper processes: a guard, which watches a
//! single command, or a supervisor, which manages a long-running process.

use std::ffi::OsString;
use std::process::ExitCode;

use anneal_provider_core::companion::without_descriptors;
use anneal_provider_core::guard;

use crate::process;

/// Runs the guard or supervisor if the program was started with one of their hidden subcommands,
/// and returns `None` otherwise.
///
/// A program that embeds an engine must call this at the start of `main`, before spawning threads,
/// and exit with the returned code, if any.
pub fn companion_main() -> Option<ExitCode> {
    let arguments: Vec<OsString> = std::env::args_os().skip(1).collect();
    let (subcommand, rest) = arguments.split_first()?;
    match subcommand.to_str()? {
        guard::GUARD_SUBCOMMAND => Some(without_descriptors(None, guard::guard_main)),
        guard::START_SUBCOMMAND => Some(guard::start_main(rest)),
        process::LAUNCH_SUBCOMMAND => {
            Some(without_descriptors(None, || process::launch_main(rest)))
        }
        process::SUPERVISE_SUBCOMMAND => Some(process::supervise_main(rest)),
        _ => None,
    }
}
