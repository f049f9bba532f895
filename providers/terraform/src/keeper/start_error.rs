//! Why a provider can't be used.

use std::path::Path;

use prost::Enumeration;

/// The kinds of reasons.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord, Enumeration)]
#[repr(i32)]
pub enum StartProblem {
    /// Its keeper can't be started or reached. Another try may help.
    Keeper = 0,
    /// There is no such program.
    NoExecutable = 1,
    /// The system can't run it, as it is for another kind of machine.
    WrongMachine = 2,
    /// The system does not run it.
    NotRun = 3,
    /// It runs, but is no provider.
    NoProvider = 4,
    /// It speaks no version of the protocol that this host speaks.
    OtherProtocol = 5,
    /// It ended before it was ready.
    Crashed = 6,
    /// It is not ready after a long time.
    Silent = 7,
    /// It was started again, and does not accept the configuration that it had.
    Configuration = 8,
}

/// A provider that did not start. Its text names the provider, and what a person can do.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct StartError {
    /// The kind of reason.
    pub problem: StartProblem,
    /// For people.
    pub message: String,
}

impl StartError {
    pub(crate) fn new(problem: StartProblem, message: impl Into<String>) -> Self {
        let message = message.into();
        Self { problem, message }
    }

    /// A program that the system did not run, with the number of its error.
    pub(super) fn not_run(name: &str, executable: &Path, errno: i32) -> Self {
        let file = executable.display();
        let error = std::io::Error::from_raw_os_error(errno);
        let (problem, message) = match rustix::io::Errno::from_raw_os_error(errno) {
            rustix::io::Errno::NOENT if !executable.exists() => (
                StartProblem::NoExecutable,
                format!("provider {name}: there is no {file}. Install the provider again"),
            ),
            // The file is there, so what is missing is the loader that it names.
            rustix::io::Errno::NOENT => (
                StartProblem::WrongMachine,
                format!(
                    "provider {name}: {file} needs a loader or interpreter that this system has not. Install the build \
                     for this system"
                ),
            ),
            rustix::io::Errno::NOEXEC => (
                StartProblem::WrongMachine,
                format!(
                    "provider {name}: {file} is no program for this machine ({}). Install the build for it",
                    std::env::consts::ARCH
                ),
            ),
            _ => (
                StartProblem::NotRun,
                format!(
                    "provider {name}: cannot run {file}: {error}. Make it executable for the engine's user, on a file \
                     system that permits it"
                ),
            ),
        };
        Self::new(problem, message)
    }
}
