//! The guard: a small process that runs a command on behalf of an engine.
//!
//! The guard holds a host-wide lock on the instance and checks the lease just before starting the
//! command. It kills the command's process group when the command exits or times out, when the pipe
//! to the engine closes, or when the last reported lease expires. This works even if the engine is
//! frozen. The guard knows nothing about resources.
//!
//! The engine writes a `GuardRequest` to the guard's stdin as a line of JSON, followed by a
//! `LeaseRenewal` for each lease extension. The guard writes a single `GuardReport` to stdout
//! and exits.

mod engine_side;
mod output;
mod start;
mod watch;

use std::path::PathBuf;

use anneal_seal::WriteKey;
use serde::{Deserialize, Serialize};

use crate::call::BootTime;
use crate::sandbox::ProgramSandbox;

pub use engine_side::{CommandExit, GuardedCommand, LogTarget, run};
pub use start::{start_arguments, start_main};
pub use watch::guard_main;

/// The hidden subcommand that starts a guard: a process that runs a command and kills it if the
/// engine dies or its lease expires.
pub const GUARD_SUBCOMMAND: &str = "guard";
/// The hidden subcommand that checks the lease and then executes the command.
pub const START_SUBCOMMAND: &str = "guard-start";
/// Number of bytes kept from the end of a command's stdout, and likewise of its stderr. A command
/// reports attributes as JSON on its last output line, which is ignored if it exceeds this size.
pub(crate) const OUTPUT_MAX_BYTES: usize = 1024 * 1024;
/// Number of trailing stderr bytes included in the failure message.
pub(crate) const ERROR_TAIL_BYTES: usize = 2 * 1024;
/// Size above which an instance's command log is truncated.
pub(crate) const LOG_MAX_BYTES: u64 = 1024 * 1024;

/// The command that the guard should run, with its deadlines and log settings.
#[derive(Debug, Serialize, Deserialize)]
struct GuardRequest {
    /// A file to lock while the command runs, so that commands for the same resource instance
    /// cannot overlap. `None` for background reads and health checks.
    lock: Option<PathBuf>,
    lease_end: BootTime,
    not_after: BootTime,
    timeout_ms: Option<u64>,
    program: Vec<String>,
    environment: Vec<(String, String)>,
    working_directory: Option<PathBuf>,
    /// The log file for the command's output.
    #[serde(default)]
    log: Option<PathBuf>,
    /// The key that encrypts the log.
    #[serde(default)]
    log_key: Option<WriteKey>,
    /// Strings to mask in the command's output, besides the secrets of `sandbox`.
    #[serde(default)]
    secrets: Vec<String>,
    /// A file to create if the command exits with an error.
    #[serde(default)]
    failure_marker: Option<PathBuf>,
    #[serde(default)]
    sandbox: ProgramSandbox,
}

/// A background process that outlived the command and was killed by the guard.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackgroundProcess {
    /// The process id.
    pub pid: i32,
    /// The process name from `/proc`. The arguments are omitted because they may contain secrets.
    pub name: String,
}

/// A message from the engine to the guard, with the new expiry time of the engine's lease. The
/// guard kills its command if that time passes.
#[derive(Debug, Serialize, Deserialize)]
struct LeaseRenewal {
    lease_end: BootTime,
}

/// The outcome of a command, which the guard process writes to its stdout for the engine.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
enum GuardReport {
    /// The command did not start. `busy` is set if another command for the same instance still
    /// holds the instance lock.
    NotStarted { busy: bool, message: String },
    /// The engine's lease expired. `before` is `true` if that happened before the command could
    /// start, and `false` if the guard killed the running command.
    LeaseOver { before: bool },
    /// The command has terminated, and the guard has killed the rest of its process group.
    Ended {
        how: Termination,
        last_line: Option<String>,
        error_tail: String,
        #[serde(default)]
        left: Vec<BackgroundProcess>,
    },
    /// The guard cannot kill the process, because it belongs to another user. The instance stays
    /// locked until the process exits.
    RunsOn { pid: i32 },
}

/// The way in which a command terminated.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Termination {
    /// The command exited with this code.
    Exited(i32),
    /// The command was killed by this signal.
    Signalled(i32),
    /// The command exceeded its timeout and was killed.
    TimedOut {
        /// The time for which the command ran.
        after_ms: u64,
    },
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::hostile::corrupted;

    fn sample_request() -> GuardRequest {
        GuardRequest {
            lock: Some("/run/lock".into()),
            lease_end: BootTime { boot_ms: 5_000 },
            not_after: BootTime::NEVER,
            timeout_ms: Some(u64::MAX),
            program: vec!["sh".to_owned(), "-c".to_owned(), "é".to_owned()],
            environment: vec![("A".to_owned(), "b".to_owned())],
            working_directory: None,
            log: Some("/run/log".into()),
            log_key: None,
            secrets: vec!["swordfish".to_owned()],
            failure_marker: Some("/run/failed".into()),
            sandbox: ProgramSandbox::default(),
        }
    }

    fn sample_reports() -> Vec<GuardReport> {
        vec![
            GuardReport::NotStarted {
                busy: true,
                message: "é".to_owned(),
            },
            GuardReport::LeaseOver { before: false },
            GuardReport::Ended {
                how: Termination::Exited(i32::MIN),
                last_line: Some("{\"a\": 1}".to_owned()),
                error_tail: "\u{0}".to_owned(),
                left: vec![BackgroundProcess {
                    pid: 7,
                    name: "é".to_owned(),
                }],
            },
        ]
    }

    fn to_json(value: &impl Serialize) -> Vec<u8> {
        serde_json::to_vec(value).unwrap()
    }

    proptest! {
        #[test]
        fn corrupted_requests_are_rejected_or_round_trip(bytes in corrupted(to_json(&sample_request()))) {
            if let Ok(order) = serde_json::from_slice::<GuardRequest>(&bytes) {
                let again: GuardRequest = serde_json::from_slice(&to_json(&order)).unwrap();
                prop_assert_eq!(format!("{order:?}"), format!("{again:?}"));
            }
            let _ = serde_json::from_slice::<LeaseRenewal>(&bytes);
        }

        #[test]
        fn corrupted_reports_are_rejected_or_round_trip(
            bytes in prop::sample::select(sample_reports()).prop_flat_map(|report| corrupted(to_json(&report))),
        ) {
            if let Ok(report) = serde_json::from_slice::<GuardReport>(&bytes) {
                prop_assert_eq!(serde_json::from_slice::<GuardReport>(&to_json(&report)).unwrap(), report);
            }
        }
    }
}
