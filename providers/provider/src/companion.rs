//! The program that carries the guard of commands and the supervisor of processes.
//!
//! Both must outlive a frozen or killed engine, so they are processes of their own: this program again,
//! in a hidden mode.

use std::path::PathBuf;

/// Where the guard and the supervisor are to be started from.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Companion {
    /// A program that calls [`companion_main`](crate::companion_main) first thing.
    pub program: PathBuf,
}

impl Companion {
    /// This very program, also after its file was replaced by a newer one.
    pub fn this_program() -> Self {
        Self {
            program: PathBuf::from("/proc/self/exe"),
        }
    }
}

/// By which the engine itself would show others who it is. What runs for a stack is somebody else.
const CREDENTIALS: [&str; 4] = [
    "ANNEAL_TOKEN",
    "ANNEAL_TOKEN_FILE",
    "ANNEAL_TLS_CERT",
    "ANNEAL_TLS_KEY",
];

/// Keeps the engine's own credentials from a process and all that it starts.
pub fn without_credentials(command: &mut tokio::process::Command) -> &mut tokio::process::Command {
    for name in CREDENTIALS {
        command.env_remove(name);
    }
    command
}
