//! Switches to a namespace's user and environment just before a plugin is executed.
//!
//! Only the plugin switches. Its supervisor keeps running as the member's user, because the
//! supervisor must write call records to the host directory.

use std::fs::File;
use std::io;
use std::os::fd::IntoRawFd as _;
use std::os::unix::fs::lchown;
use std::path::Path;
use std::process::{Command, Stdio};

use anneal_provider_core::ProgramSandbox;
use anneal_provider_core::os::{set_thread_groups, set_thread_res_gid, set_thread_res_uid};
use rustix::io::{FdFlags, fcntl_setfd};
use rustix::process::{Gid, Uid};

/// The variable that names the directory for the plugin's socket.
pub(super) const SOCKET_DIR_VARIABLE: &str = "PLUGIN_UNIX_SOCKET_DIR";

/// Reads a [`ProgramSandbox`] from stdin, gives up all privileges, and returns the command for the
/// plugin. The process must have a single thread.
pub(super) fn enter(executable: &Path, directory: &Path) -> io::Result<Command> {
    // Replace the parser's error with a fixed message, because the original could quote a secret.
    let sandbox: ProgramSandbox = serde_json::from_reader(io::stdin().lock())
        .map_err(|_| io::Error::other("internal error: the sandbox settings are malformed"))?;
    sandbox.restrict_children()?;
    let (limits, _) = sandbox.enter_limits()?;
    let mut command = Command::new(executable);
    if let Some(user) = &sandbox.user {
        let sockets = std::env::var_os(SOCKET_DIR_VARIABLE).ok_or(io::ErrorKind::InvalidInput)?;
        lchown(
            Path::new(&sockets).join("."),
            Some(user.uid),
            Some(user.gid),
        )?;
        let file = File::open(executable)?;
        // Switch users now, before the parent-death signal is set, because switching clears that
        // setting. `Command::uid` would switch too late, and the plugin would outlive its
        // supervisor.
        let (uid, gid) = (Uid::from_raw(user.uid), Gid::from_raw(user.gid));
        set_thread_groups(&[])?;
        set_thread_res_gid(gid, gid, gid)?;
        set_thread_res_uid(uid, uid, uid)?;
        if !executable.exists() {
            // The new user cannot access the executable's path, which may be under root's home
            // directory, for example. Run the executable through the descriptor that was opened
            // before switching users.
            fcntl_setfd(&file, FdFlags::empty())?;
            command = Command::new(format!("/proc/self/fd/{}", file.into_raw_fd()));
        }
    }
    // Switching to a user who is at the process limit would make `exec` fail, so limit afterwards.
    limits.map_or(Ok(()), |limits| limits.apply())?;
    std::env::set_current_dir(directory).map_err(|error| {
        io::Error::other(format!("cannot enter {}: {error}", directory.display()))
    })?;
    sandbox.configure(&mut command);
    command
        .current_dir(".")
        .env("PWD", directory)
        .stdin(Stdio::null());
    Ok(command)
}
