//! The hidden modes of the program that hosts providers: what must outlive an engine is a process of its own, which is this
//! program again.

use std::ffi::OsString;
use std::process::ExitCode;

use crate::keeper::{KEEP_WORD, LAUNCH_WORD, START_WORD, start_main};
use crate::keeper::{keep_main, launch_main};

/// Does the work of a hidden mode, if the program was started in one. A program that embeds an engine calls it first thing in
/// `main`, before it starts threads, and exits with the code if there is one.
pub fn companion_main() -> Option<ExitCode> {
    let arguments: Vec<OsString> = std::env::args_os().skip(1).collect();
    let (word, rest) = arguments.split_first()?;
    match word.to_str()? {
        LAUNCH_WORD => Some(launch_main(rest)),
        KEEP_WORD => Some(keep_main(rest)),
        START_WORD => Some(start_main(rest)),
        _ => None,
    }
}
