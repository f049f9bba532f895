//! The engine's side of the guard protocol: spawns a guard, forwards lease renewals and reads the
//! report.

use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;

use anneal_seal::WriteKey;
use rustix::process::Signal;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::process::{ChildStdin, Command};

use super::{
    BackgroundProcess, GUARD_SUBCOMMAND, GuardReport, GuardRequest, LeaseRenewal, OUTPUT_MAX_BYTES,
    Termination,
};
use crate::blocking::blocking;
use crate::call::CallContext;
use crate::companion::{Companion, without_credentials};
use crate::failure::{Failure, FailureClass};
use crate::process_id::started_by;
use crate::read_values::digest;
use crate::sandbox::Sandbox;
use crate::script::process_label;
use crate::wait::ensure_active;

/// Time to wait for the guard to exit after a cancellation. A guard normally exits within a second
/// after its stdin closes.
const GUARD_EXIT_TIMEOUT: Duration = Duration::from_secs(3);
/// Maximum number of kill passes, `KILL_INTERVAL` apart, for processes that keep forking.
const KILL_ROUNDS: usize = 50;
const KILL_INTERVAL: Duration = Duration::from_millis(20);
/// The guard kills the command this long before the call's deadline, so that the report still
/// reaches the engine in time.
const REPORT_MARGIN: Duration = Duration::from_secs(1);
/// Maximum size of the JSON report of a command's result. JSON escaping can make the command's last
/// output line six times as long. The extra 64 KiB leave room for the tail of stderr.
const REPORT_MAX_BYTES: u64 = 6 * (OUTPUT_MAX_BYTES as u64) + 64 * 1024;

/// A command to run under a guard: a separate process that kills the command if the engine dies or
/// its lease expires.
pub struct GuardedCommand {
    /// The program and its arguments.
    pub program: Vec<String>,
    /// Variables to add to the engine's environment.
    pub environment: Vec<(String, String)>,
    /// Defaults to the working directory of the engine.
    pub working_directory: Option<PathBuf>,
    /// The command is killed after this time.
    pub timeout: Option<Duration>,
    /// Whether the command takes a host-wide lock on its resource instance, so that no other
    /// exclusive command for that instance runs at the same time. Required for commands with side
    /// effects.
    pub exclusive: bool,
    /// Where to write the command's output, if anywhere.
    pub log: Option<LogTarget>,
    /// A file that the guard creates if the command exits with an error, before releasing the
    /// instance lock. The file shows the failure even if the engine never receives the guard's report.
    pub failure_marker: Option<PathBuf>,
}

/// Where the guard writes a command's output.
pub struct LogTarget {
    /// The path of the log file.
    pub path: PathBuf,
    /// The key that encrypts the log.
    pub key: Option<WriteKey>,
    /// Strings to mask in the log, and in [`CommandExit::error_tail`].
    pub secrets: Vec<String>,
}

/// The result of a guarded command. The command's process group has also terminated.
#[derive(Debug)]
pub struct CommandExit {
    /// How the command ended.
    pub termination: Termination,
    /// The last line of standard output, which holds the command's result.
    pub last_line: Option<String>,
    /// The last part of standard error.
    pub error_tail: String,
    /// Background processes that were killed when the command exited.
    pub background: Vec<BackgroundProcess>,
}

/// Returns the path of the host-wide lock for an instance.
fn lock_path(host_dir: &Path, instance_id: &str) -> PathBuf {
    host_dir
        .join("locks")
        .join(&digest(instance_id.as_bytes())[..32])
}

/// Runs a command to completion under a guard. The command is killed within a second if this future
/// is dropped, the engine dies, or the lease of a frozen engine expires.
pub async fn run(
    companion: &Companion,
    ctx: &CallContext,
    command: GuardedCommand,
) -> Result<CommandExit, Failure> {
    ensure_active(ctx)?;
    let (log, log_key, mut secrets) = match command.log {
        Some(LogTarget { path, key, secrets }) => (Some(path), key, secrets),
        None => Default::default(),
    };
    // The sandbox's variables also include public ones, such as `PATH` and the run's branch.
    secrets.extend(Sandbox::current().secret_set().iter().cloned());
    let request = GuardRequest {
        lock: command
            .exclusive
            .then(|| lock_path(&ctx.host_dir, &ctx.instance_id)),
        lease_end: *ctx.lease.borrow(),
        not_after: ctx.not_after.before(REPORT_MARGIN),
        timeout_ms: command
            .timeout
            .map(|timeout| u64::try_from(timeout.as_millis()).unwrap_or(u64::MAX)),
        program: command.program,
        environment: command.environment,
        working_directory: command.working_directory,
        log,
        log_key,
        secrets,
        failure_marker: command.failure_marker,
        sandbox: Sandbox::current().program()?,
    };
    let mut guard = Command::new(&companion.program);
    // The guard needs its own process group. For a command that runs as a namespace's Unix user,
    // the guard gets a new group by calling `setsid`. Do not create the group here in that case,
    // because `setsid` fails for a group leader.
    if request.sandbox.user.is_none() {
        guard.process_group(0);
    }
    without_credentials(&mut guard)
        .arg0("anneal-guard")
        .arg(GUARD_SUBCOMMAND)
        .arg(process_label(&request.environment))
        .stdin(Stdio::piped())
        .stdout(Stdio::piped());
    let spawn = || match &request.sandbox.limits {
        Some(limits) => limits.start_helper(|| guard.spawn()),
        None => guard.spawn(),
    };
    let mut guard = blocking(spawn).map_err(|error| {
        let message = format!(
            "cannot start the command supervisor {}: {error}",
            companion.program.display()
        );
        Failure::nothing_done(FailureClass::Transient, message)
    })?;
    let pipe = guard.stdin.take().expect("stdin is piped");
    let output = guard.stdout.take().expect("stdout is piped");
    let mut report = Vec::new();
    let mut output = BufReader::new(output.take(REPORT_MAX_BYTES));
    tokio::select! {
            read = output.read_until(b'\n', &mut report) => {
                // A read error leaves the report incomplete, which is handled as a parse error below.
                let _ = read;
            }
            never = send_request_and_renewals(ctx, pipe, &request) => match never {},
            () = ctx.cancel.cancelled() => {
                // `select!` has dropped `send_request_and_renewals`, which closed the guard's stdin.
                // The guard reacts by killing the command. Wait for the guard to exit, and ignore its
                // report.
                let exited = tokio::time::timeout(GUARD_EXIT_TIMEOUT, guard.wait()).await.is_ok();
                let message = if exited {
    "cancelled; the command was killed"
    } else {
    "cancelled, but the command could not be killed and is still running"
    };
                return Err(Failure::unknown_outcome(FailureClass::Aborted, message));
            }
        }
    let report = serde_json::from_slice::<GuardReport>(&report);
    if !matches!(report, Ok(GuardReport::RunsOn { .. })) {
        // Wait for the guard to exit, so that the lock is released and the process group is gone.
        let _ = guard.wait().await;
    }
    match report {
        Ok(report) => into_result(report),
        Err(_) => {
            if command.exclusive {
                kill_orphans(ctx).await;
            }
            Err(Failure::unknown_outcome(
                FailureClass::Transient,
                "the process that supervises the command was killed",
            ))
        }
    }
}

/// Kills the processes left behind when a guard is killed. The command dies with its guard, but its
/// descendants must be found by marker variables in their environment. Processes that cleared those
/// variables are missed.
async fn kill_orphans(ctx: &CallContext) {
    for _ in 0..KILL_ROUNDS {
        let orphans = started_by(&ctx.instance_id, ctx.fencing_token);
        if orphans.is_empty() {
            return;
        }
        for orphan in orphans {
            orphan.signal(Signal::KILL);
        }
        tokio::time::sleep(KILL_INTERVAL).await;
    }
}

/// Writes the request, then each lease renewal. Keeps the pipe open until the future is dropped.
async fn send_request_and_renewals(
    ctx: &CallContext,
    mut pipe: ChildStdin,
    request: &GuardRequest,
) -> std::convert::Infallible {
    let mut lease = ctx.lease.clone();
    let mut line =
        serde_json::to_string(request).expect("a guard request always serializes to JSON");
    loop {
        line.push('\n');
        // A write error means that the guard has exited, which the caller detects from the missing
        // report.
        let _ = pipe.write_all(line.as_bytes()).await;
        if lease.changed().await.is_err() {
            // The lease will not be renewed again. Wait forever instead of returning, so that the
            // pipe stays open and the guard lets the command run until the last reported expiry.
            std::future::pending::<()>().await;
        }
        let renewal = LeaseRenewal {
            lease_end: *lease.borrow_and_update(),
        };
        line = serde_json::to_string(&renewal).expect("a lease renewal always serializes to JSON");
    }
}

fn into_result(report: GuardReport) -> Result<CommandExit, Failure> {
    let expired = "the engine's lease ended";
    match report {
        GuardReport::Ended {
            how,
            last_line,
            error_tail,
            left,
        } => Ok(CommandExit {
            termination: how,
            last_line,
            error_tail,
            background: left,
        }),
        GuardReport::NotStarted {
            busy: true,
            message,
        } => Err(Failure::nothing_done(FailureClass::Transient, message)),
        GuardReport::NotStarted {
            busy: false,
            message,
        } => Err(Failure::refused(message)),
        GuardReport::LeaseOver { before: true } => {
            Err(Failure::nothing_done(FailureClass::Aborted, expired))
        }
        GuardReport::LeaseOver { before: false } => Err(Failure::unknown_outcome(
            FailureClass::Aborted,
            format!("{expired}; the command was killed"),
        )),
        GuardReport::RunsOn { pid } => Err(Failure::unknown_outcome(
            FailureClass::Transient,
            format!(
                "the command timed out, but process {pid} is still running and cannot be \
                 killed because it belongs to another user (for example, after `sudo`)"
            ),
        )),
    }
}
