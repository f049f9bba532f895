//! Errors from starting a provider plugin.

use std::path::Path;

use prost::Enumeration;

/// The kind of start failure.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord, Enumeration)]
#[repr(i32)]
pub enum StartProblem {
    /// The supervisor could not be started or reached. A retry may succeed.
    Supervisor = 0,
    /// The executable does not exist.
    NoExecutable = 1,
    /// The executable was built for a different platform.
    WrongMachine = 2,
    /// The operating system refused to run the executable.
    NotRun = 3,
    /// The executable ran but is not a provider plugin.
    NoProvider = 4,
    /// The plugin uses an unsupported protocol version or transport.
    OtherProtocol = 5,
    /// The plugin exited during startup.
    Crashed = 6,
    /// The plugin did not complete its handshake in time.
    Silent = 7,
    /// The restarted plugin rejected a configuration that the previous process had accepted.
    Configuration = 8,
}

/// A failure to start a provider plugin. The message names the provider and suggests a fix.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct StartError {
    /// The kind of failure.
    pub problem: StartProblem,
    /// The user-facing message.
    pub message: String,
}

impl StartError {
    pub(crate) fn new(problem: StartProblem, message: impl Into<String>) -> Self {
        let message = message.into();
        Self { problem, message }
    }

    /// Builds the error for an `exec` call that failed with `errno`.
    pub(super) fn exec_failed(name: &str, executable: &Path, errno: i32) -> Self {
        let file = executable.display();
        let error = std::io::Error::from_raw_os_error(errno);
        let (problem, message) = match rustix::io::Errno::from_raw_os_error(errno) {
            rustix::io::Errno::NOENT if !executable.exists() => (
                StartProblem::NoExecutable,
                format!("provider {name}: {file} does not exist. Reinstall the provider"),
            ),
            // `exec` reported `ENOENT` although the executable exists, so the missing file is its
            // dynamic loader or script interpreter.
            rustix::io::Errno::NOENT => (
                StartProblem::WrongMachine,
                format!(
                    "provider {name}: {file} needs a loader or interpreter that this system \
                     lacks. Install the build for this system"
                ),
            ),
            rustix::io::Errno::NOEXEC => (
                StartProblem::WrongMachine,
                format!(
                    "provider {name}: {file} is not an executable for this architecture \
                     ({}). Install the matching build",
                    std::env::consts::ARCH
                ),
            ),
            _ => (
                StartProblem::NotRun,
                format!(
                    "provider {name}: cannot run {file}: {error}. Check that the engine's \
                     user has execute permission and that the file system is not mounted \
                     `noexec`"
                ),
            ),
        };
        Self::new(problem, message)
    }
}
