//! The engine's end of the pipe: starts a guard, tells it of the growing lease, and reads its report.

use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;

use anneal_seal::WriteKey;
use rustix::process::Signal;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::process::{ChildStdin, Command};

use super::{GUARD_WORD, HowEnded, Left, OUTPUT_MAX_BYTES, Order, Renewal, Report};
use crate::call::CallContext;
use crate::companion::{Companion, without_credentials};
use crate::failure::{Failure, FailureClass};
use crate::process_id::started_by;
use crate::read_values::digest;
use crate::script::resource_of;
use crate::wait::ended;

/// A guard ends within a second of its pipe's closing; so long it is waited for after a cancellation.
const KILL_PATIENCE: Duration = Duration::from_secs(3);
/// What keeps making others is chased so many rounds, so far apart.
const KILL_ROUNDS: usize = 50;
const KILL_TICK: Duration = Duration::from_millis(20);
/// So long before the call's end its command is ended, so that the engine still hears how.
const REPORT_TIME: Duration = Duration::from_secs(1);
/// A report is one line of output, some error output, and JSON's escapes, of which none is longer than six bytes.
const REPORT_MAX_BYTES: u64 = 6 * (OUTPUT_MAX_BYTES as u64) + 64 * 1024;

/// A command to run under a guard.
pub(crate) struct Guarded {
    pub(crate) program: Vec<String>,
    pub(crate) environment: Vec<(String, String)>,
    pub(crate) working_directory: Option<PathBuf>,
    pub(crate) timeout: Option<Duration>,
    /// Whether it may change something, so that nothing else may act on the instance meanwhile.
    pub(crate) exclusive: bool,
    /// The file that keeps the end of what it prints.
    pub(crate) log: Option<PathBuf>,
    /// It is sealed with this.
    pub(crate) log_key: Option<WriteKey>,
}

/// How it ended. Its process group has ended with it.
#[derive(Debug)]
pub(crate) struct Ended {
    pub(crate) how: HowEnded,
    pub(crate) last_line: Option<String>,
    pub(crate) error_tail: String,
    /// What it had left in the background, and what ended with it.
    pub(crate) left: Vec<Left>,
}

/// Where the host-wide lock of an instance is.
fn lock_path(host_dir: &Path, instance_id: &str) -> PathBuf {
    host_dir
        .join("locks")
        .join(&digest(instance_id.as_bytes())[..32])
}

/// Runs a command to its end. If this call is dropped, or the engine dies or is frozen beyond its lease, the
/// command is killed within a second of that.
pub(crate) async fn run(
    companion: &Companion,
    ctx: &CallContext,
    command: Guarded,
) -> Result<Ended, Failure> {
    ended(ctx)?;
    let order = Order {
        lock: command
            .exclusive
            .then(|| lock_path(&ctx.host_dir, &ctx.instance_id)),
        lease_end: *ctx.lease.borrow(),
        not_after: ctx.not_after.before(REPORT_TIME),
        timeout_ms: command
            .timeout
            .map(|timeout| u64::try_from(timeout.as_millis()).unwrap_or(u64::MAX)),
        program: command.program,
        environment: command.environment,
        working_directory: command.working_directory,
        log: command.log,
        log_key: command.log_key,
    };
    let mut guard = Command::new(&companion.program);
    let mut guard = without_credentials(&mut guard)
        .arg0("anneal-guard")
        .arg(GUARD_WORD)
        .arg(resource_of(&order.environment))
        .process_group(0)
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()
        .map_err(|error| {
            let message = format!(
                "cannot start the guard {}: {error}",
                companion.program.display()
            );
            Failure::nothing_done(FailureClass::Transient, message)
        })?;
    let pipe = guard.stdin.take().expect("its input was asked to be piped");
    let output = guard
        .stdout
        .take()
        .expect("its output was asked to be piped");
    let mut report = Vec::new();
    let mut output = BufReader::new(output.take(REPORT_MAX_BYTES));
    tokio::select! {
        read = output.read_until(b'\n', &mut report) => {
            // What could not be read is no report, and that is said below.
            let _ = read;
        }
        never = keep_told(ctx, pipe, &order) => match never {},
        () = ctx.cancel.cancelled() => {
            // The pipe has closed with the branch above. What the guard still says comes too late to count.
            let has_ended = tokio::time::timeout(KILL_PATIENCE, guard.wait()).await.is_ok();
            let message = match has_ended {
                true => "cancelled; the command was killed",
                false => "cancelled, but the command runs on: it can't be ended from here",
            };
            return Err(Failure::no_verdict(FailureClass::Aborted, message));
        }
    }
    let report = serde_json::from_slice::<Report>(&report);
    if !matches!(report, Ok(Report::RunsOn { .. })) {
        // Its lock is free, and its group gone, when it has ended.
        let _ = guard.wait().await;
    }
    match report {
        Ok(report) => verdict(report),
        Err(_) => {
            if command.exclusive {
                end_orphans(ctx).await;
            }
            Err(Failure::no_verdict(
                FailureClass::Transient,
                "the command's guard was killed",
            ))
        }
    }
}

/// Ends what a killed guard can't end any more, but for what hides its tags. The command itself dies with its guard.
async fn end_orphans(ctx: &CallContext) {
    for _ in 0..KILL_ROUNDS {
        let orphans = started_by(&ctx.instance_id, ctx.fencing_token);
        if orphans.is_empty() {
            return;
        }
        for orphan in orphans {
            orphan.signal(Signal::KILL);
        }
        tokio::time::sleep(KILL_TICK).await;
    }
}

/// Writes the order, then every new lease end. Holds the pipe open for as long as it is not dropped.
async fn keep_told(
    ctx: &CallContext,
    mut pipe: ChildStdin,
    order: &Order,
) -> std::convert::Infallible {
    let mut lease = ctx.lease.clone();
    let mut line = serde_json::to_string(order).expect("an order has only text keys");
    loop {
        line.push('\n');
        // If the guard is gone, its missing report says so.
        let _ = pipe.write_all(line.as_bytes()).await;
        if lease.changed().await.is_err() {
            // The lease ends as last told.
            std::future::pending::<()>().await;
        }
        let renewal = Renewal {
            lease_end: *lease.borrow_and_update(),
        };
        line = serde_json::to_string(&renewal).expect("a renewal has only text keys");
    }
}

fn verdict(report: Report) -> Result<Ended, Failure> {
    let over = "the engine's lease ended";
    match report {
        Report::Ended {
            how,
            last_line,
            error_tail,
            left,
        } => Ok(Ended {
            how,
            last_line,
            error_tail,
            left,
        }),
        Report::NotStarted {
            busy: true,
            message,
        } => Err(Failure::nothing_done(FailureClass::Transient, message)),
        Report::NotStarted {
            busy: false,
            message,
        } => Err(Failure::refused(message)),
        Report::LeaseOver { before: true } => {
            Err(Failure::nothing_done(FailureClass::Aborted, over))
        }
        Report::LeaseOver { before: false } => Err(Failure::no_verdict(
            FailureClass::Aborted,
            format!("{over}; the command was killed"),
        )),
        Report::RunsOn { pid } => Err(Failure::no_verdict(
            FailureClass::Transient,
            format!(
                "its time is over, but process {pid} runs on: it is another user's, as under `sudo`, and can't be ended from here"
            ),
        )),
    }
}
