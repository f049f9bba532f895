//! Hidden subcommands that start plugin supervisors and plugins.
//!
//! A supervisor must outlive the engine, so the engine's executable is run again as a separate
//! process.

use std::ffi::OsString;
use std::process::ExitCode;

use anneal_provider_core::companion::without_descriptors;

use crate::supervisor::{LAUNCH_SUBCOMMAND, START_SUBCOMMAND, SUPERVISE_SUBCOMMAND, start_main};
use crate::supervisor::{WATCH_SUBCOMMAND, watch_main};
use crate::supervisor::{launch_main, socket_dir_descriptor, supervisor_main};

/// Runs a hidden subcommand if the process was started with one, and returns its exit code.
///
/// An executable that embeds an engine must call this function at the start of `main`, before
/// spawning threads, and exit if the result is `Some`.
pub fn companion_main() -> Option<ExitCode> {
    let arguments: Vec<OsString> = std::env::args_os().skip(1).collect();
    let (subcommand, rest) = arguments.split_first()?;
    match subcommand.to_str()? {
        LAUNCH_SUBCOMMAND => Some(without_descriptors(None, || launch_main(rest))),
        SUPERVISE_SUBCOMMAND => Some(supervisor_main(rest)),
        START_SUBCOMMAND => Some(without_descriptors(socket_dir_descriptor(), || {
            start_main(rest)
        })),
        WATCH_SUBCOMMAND => Some(watch_main(rest)),
        _ => None,
    }
}
