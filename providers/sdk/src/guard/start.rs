//! A shim through which the guard process starts a user's command. The shim asks the kernel for a
//! `SIGKILL` when the guard dies, checks the engine's lease, and then replaces itself with the
//! command through `exec`.

use std::ffi::OsString;
use std::os::unix::process::CommandExt;
use std::process::{Command, ExitCode};

use rustix::process::{Pid, Signal, getppid};

use crate::call::BootTime;
use crate::os::set_parent_process_death_signal;
use crate::sandbox::ProgramLimits;

/// The exit code that shells use for a command that cannot be executed.
pub(super) const CANNOT_RUN: u8 = 126;
/// The error that the `guard-start` wrapper prints if the engine's lease expired before the command
/// could start. The guard recognizes that case by this exact text.
pub(super) const LEASE_EXPIRED: &str = "the lease ended before the command began";

/// Builds the arguments for `guard-start`, a wrapper that executes `program` only if `lease_end`
/// has not passed. The wrapper shares stderr with `program`, so it prefixes its own errors with
/// `marker`.
pub fn start_arguments(
    lease_end: BootTime,
    marker: &str,
    limits: Option<ProgramLimits>,
    program: &[String],
) -> Vec<OsString> {
    let head = [
        super::START_SUBCOMMAND.to_owned(),
        std::process::id().to_string(),
        lease_end.boot_ms.to_string(),
        marker.to_owned(),
    ];
    let head = head.map(OsString::from).into_iter();
    let head = head.chain([ProgramLimits::to_argument(limits)]);
    head.chain(program.iter().map(OsString::from)).collect()
}

/// Entry point of the `guard-start` subcommand, which checks the lease and then calls `exec` on the
/// user's command. Returns only if that command cannot be started.
pub fn start_main(arguments: &[OsString]) -> ExitCode {
    let Err(message) = start(arguments);
    let marker = arguments.get(2).map(|marker| marker.to_string_lossy());
    eprintln!("{}{message}", marker.unwrap_or_default());
    ExitCode::from(CANNOT_RUN)
}

fn start(arguments: &[OsString]) -> Result<std::convert::Infallible, String> {
    let number = |index: usize| arguments.get(index)?.to_str()?.parse::<u64>().ok();
    let (Some(parent), Some(boot_ms), [_, _, _, limits, program, rest @ ..]) =
        (number(0), number(1), arguments)
    else {
        return Err("missing arguments".to_owned());
    };
    set_parent_process_death_signal(Some(Signal::KILL)).map_err(|error| error.to_string())?;
    // Check that the guard is still this process's parent. If the guard died before the call above,
    // the kernel will never send the parent-death signal.
    let parent_now = getppid().map(Pid::as_raw_pid);
    if parent_now.map(i64::from) != i64::try_from(parent).ok() {
        return Err("the process that supervises the command has exited".to_owned());
    }
    let limited = ProgramLimits::from_argument(limits)
        .and_then(|limits| limits.map_or(Ok(()), |limits| limits.apply()));
    limited.map_err(|error| format!("cannot apply the namespace's limits: {error}"))?;
    if (BootTime { boot_ms }).has_passed() {
        return Err(LEASE_EXPIRED.to_owned());
    }
    let error = Command::new(program).args(rest).exec();
    Err(format!("cannot run {}: {error}", program.to_string_lossy()))
}
