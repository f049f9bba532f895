//! Dispatches the hidden modes in which the companion program runs a guard or a supervisor.

use std::ffi::OsString;
use std::process::ExitCode;

use crate::{guard, process};

/// Does the work of a hidden mode, if the program was started in one. A program that embeds an engine calls
/// it first thing in `main`, before it starts threads, and exits with the code if there is one.
pub fn companion_main() -> Option<ExitCode> {
    let arguments: Vec<OsString> = std::env::args_os().skip(1).collect();
    let (word, rest) = arguments.split_first()?;
    match word.to_str()? {
        guard::GUARD_WORD => Some(guard::guard_main()),
        guard::START_WORD => Some(guard::start_main(rest)),
        process::LAUNCH_WORD => Some(process::launch_main(rest)),
        process::SUPERVISE_WORD => Some(process::supervise_main(rest)),
        _ => None,
    }
}
