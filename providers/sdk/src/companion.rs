//! Entry points for the command guard and the process supervisor.
//!
//! Both must keep running when the engine is frozen or killed, so they run as separate processes.
//! The engine starts them by re-executing its own binary with a hidden subcommand.

use std::os::fd::RawFd;
use std::path::PathBuf;
use std::process::ExitCode;
use std::{fs, io};

use crate::os;

/// The executable that providers run to start helper processes: a guard for each command, and a
/// supervisor for each long-running process.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Companion {
    /// Path of a program that calls `companion_main` at the start of `main`.
    pub program: PathBuf,
}

impl Companion {
    /// Returns the running executable. The path stays valid even if an upgrade replaces the binary
    /// on disk.
    pub fn this_program() -> Self {
        Self {
            program: os::this_program(),
        }
    }
}

/// Environment variables that hold the engine's own credentials. Commands that run for a stack must
/// not inherit them.
const CREDENTIAL_VARIABLES: [&str; 5] = [
    "ANNEAL_TOKEN",
    "ANNEAL_TOKEN_COMMAND",
    "ANNEAL_TOKEN_FILE",
    "ANNEAL_TLS_CERT",
    "ANNEAL_TLS_KEY",
];

/// Closes every descriptor except the standard streams and `kept`. A helper process calls this function first,
/// so that a user's program cannot reach a file that the member inherited.
///
/// # Errors
///
/// Returns an error if the descriptors cannot be listed.
fn close_inherited_descriptors(kept: Option<RawFd>) -> io::Result<()> {
    let entries: io::Result<Vec<_>> = fs::read_dir(os::DESCRIPTORS_DIR)?
        .map(|entry| Ok(entry?.file_name()))
        .collect();
    let entries = entries?;
    let descriptors = entries
        .iter()
        .filter_map(|name| name.to_str()?.parse::<RawFd>().ok());
    for descriptor in descriptors.filter(|descriptor| *descriptor > 2 && Some(*descriptor) != kept)
    {
        // The descriptor that listed the directory is already closed.
        let _ = nix::unistd::close(descriptor);
    }
    Ok(())
}

/// Runs the entry point of a helper process without the descriptors that the process inherited.
pub fn without_descriptors(kept: Option<RawFd>, main: impl FnOnce() -> ExitCode) -> ExitCode {
    match close_inherited_descriptors(kept) {
        Ok(()) => main(),
        Err(error) => {
            eprintln!("cannot close the inherited file descriptors: {error}");
            ExitCode::FAILURE
        }
    }
}

/// Removes the engine's credentials from the environment of `command` and its descendants.
pub fn without_credentials(command: &mut tokio::process::Command) -> &mut tokio::process::Command {
    for name in CREDENTIAL_VARIABLES {
        command.env_remove(name);
    }
    command
}
