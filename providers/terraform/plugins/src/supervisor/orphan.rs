//! Kills a plugin when the process that started it exits. Plugins ignore Ctrl-C, and would
//! otherwise run forever.
//!
//! Linux does this with the parent-death signal. On other systems, a watcher process polls.

use std::ffi::OsString;
use std::os::unix::process::CommandExt as _;
use std::process::{Command, ExitCode, Stdio};
use std::thread;
use std::time::Duration;

use anneal_provider_core::Companion;
use anneal_provider_core::os::set_parent_process_death_signal;
use rustix::io::Errno;
use rustix::process::{Pid, Signal, getpid, getppid, kill_process, test_kill_process};

use super::WATCH_SUBCOMMAND;

/// Interval between the watcher's checks, and so the time by which a plugin may outlive its owner.
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// Arranges for this process to be killed when its parent `owner` exits, also after an `exec`.
/// Returns `false` if that is impossible.
pub(super) fn die_with(owner: Pid) -> bool {
    let is_arranged = match set_parent_process_death_signal(Some(Signal::KILL)) {
        Err(Errno::NOSYS) => start_watcher(owner),
        result => result.is_ok(),
    };
    // The kernel sends no signal if the owner has exited already.
    is_arranged && getppid() == Some(owner)
}

fn start_watcher(owner: Pid) -> bool {
    Command::new(Companion::this_program().program)
        .arg(WATCH_SUBCOMMAND)
        .args([owner, getpid()].map(|pid| pid.as_raw_pid().to_string()))
        // The Ctrl-C that ends the owner must not reach the watcher.
        .process_group(0)
        .stdin(Stdio::null())
        .stdout(Stdio::null())
        .stderr(Stdio::null())
        .spawn()
        .is_ok()
}

/// Runs the watcher, whose arguments are the pids of the owner and the plugin. The watcher is a
/// child of the plugin, so a change of its parent shows that the plugin has exited.
pub(crate) fn watch_main(arguments: &[OsString]) -> ExitCode {
    let pid = |index: usize| Pid::from_raw(arguments.get(index)?.to_str()?.parse().ok()?);
    let (Some(owner), Some(plugin)) = (pid(0), pid(1)) else {
        return ExitCode::FAILURE;
    };
    while getppid() == Some(plugin) {
        if test_kill_process(owner) == Err(Errno::SRCH) {
            // The plugin may have exited just now.
            let _ = kill_process(plugin, Signal::KILL);
        }
        thread::sleep(POLL_INTERVAL);
    }
    ExitCode::SUCCESS
}
