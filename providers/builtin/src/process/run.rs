//! Starts and stops a process through its supervisor, and waits for the process to become healthy.

use std::io;
use std::process::{Output, Stdio};
use std::time::{Duration, Instant};

use rustix::process::Signal;
use tokio::io::AsyncWriteExt;
use tokio::process::Command;

use super::health::HealthCheck;
use super::health_history::HealthHistory;
use super::listener::{PortOwner, find_port_owner};
use super::origin::ProcessOrigin;
use super::record::{ProcessConfig, ProcessRecord, SupervisorInput, SupervisorState};
use super::{LAUNCH_SUBCOMMAND, PROCESS_LOG_TAIL_BYTES, ProcessSpec};
use anneal_provider_core::blocking::blocking;
use anneal_provider_core::call::CallContext;
use anneal_provider_core::companion::{Companion, without_credentials};
use anneal_provider_core::failure::{Failure, FailureClass};
use anneal_provider_core::process_id::{ProcessId, tagged_processes};
use anneal_provider_core::sandbox::{ProgramSandbox, Sandbox};
use anneal_provider_core::script::process_label;
use anneal_provider_core::wait::ensure_active;

/// Interval between reads of the process record.
const POLL_INTERVAL: Duration = Duration::from_millis(50);
const HEALTH_CHECK_INTERVAL: Duration = Duration::from_millis(250);
/// Interval between health checks while an unrelated process responds on the port. Longer than
/// `POLL_INTERVAL`, because identifying the listener requires scanning all processes.
const FOREIGN_LISTENER_INTERVAL: Duration = Duration::from_millis(500);
/// How long a process must stay up before its start counts as successful. Most broken processes
/// exit immediately.
const MIN_UPTIME: Duration = Duration::from_millis(300);
/// How long to wait for a process that has no health check to start running.
const LAUNCH_TIMEOUT: Duration = Duration::from_secs(10);
/// Additional time allowed for a supervisor to exit after the stop timeout of its process.
const STOP_GRACE: Duration = Duration::from_secs(5);

/// Starts a supervisor for `spec` and waits until the process is healthy.
pub(super) async fn start(
    companion: &Companion,
    ctx: &CallContext,
    record: &ProcessRecord,
    spec: &ProcessSpec,
) -> Result<SupervisorState, Failure> {
    let sandbox = Sandbox::current().program()?;
    let write_failed = |error: std::io::Error| {
        let message = format!("cannot write to {}: {error}", record.dir.display());
        Failure::nothing_done(FailureClass::Transient, message)
    };
    let history = match &spec.health {
        Some(health) => Some(HealthHistory::with_baseline(companion, ctx, spec, health).await),
        None => None,
    };
    record
        .write_config(&spec.order)
        .and_then(|()| record.write_origin(&ProcessOrigin::current()))
        .and_then(|()| record.clear_state())
        .and_then(|()| history.map_or(Ok(()), |history| record.write_health_history(&history)))
        .map_err(write_failed)?;
    // Encrypt the log if the previous process left it in plaintext. Ignore errors, because
    // encryption is attempted again the next time the process starts.
    let _ = record.log_file().seal_plaintext();
    // The log also has the output of earlier starts, perhaps of a command that was since corrected.
    let earlier_bytes = log_length(record);
    ensure_active(ctx)?;
    match launch(companion, ctx, record, &spec.order, sandbox).await {
        Ok(output) if output.status.success() => {}
        Ok(output) => {
            let message = format!(
                "cannot start a supervisor: {}",
                String::from_utf8_lossy(&output.stderr).trim_end()
            );
            return Err(Failure::nothing_done(FailureClass::Transient, message));
        }
        Err(error) => {
            let message = format!("cannot start a supervisor: {error}");
            return Err(Failure::nothing_done(FailureClass::Transient, message));
        }
    }
    match await_health(companion, ctx, record, spec).await? {
        Ok(state) => Ok(state),
        Err(reason) => {
            let log_tail = log_tail_since(record, earlier_bytes);
            stop(ctx, record, spec.order.stop_timeout).await?;
            let message = if log_tail.is_empty() {
                reason
            } else {
                format!("{reason}: {log_tail}")
            };
            Err(Failure::nothing_done(FailureClass::Transient, message))
        }
    }
}

/// Returns the offset of the log's end, or 0 if the log is missing or unreadable.
fn log_length(record: &ProcessRecord) -> u64 {
    let last = record.log_file().read_chunk(None, 1, false);
    last.ok().flatten().map_or(0, |chunk| chunk.end)
}

fn log_tail_since(record: &ProcessRecord, offset: u64) -> String {
    let log = record.log_file();
    match log.read_chunk(Some(offset), PROCESS_LOG_TAIL_BYTES, false) {
        Ok(Some(chunk)) if !chunk.has_more => chunk.text.trim_end().to_owned(),
        _ => log.tail(PROCESS_LOG_TAIL_BYTES),
    }
}

/// Launches a supervisor. The configuration is passed through a pipe, because the supervisor cannot
/// decrypt the copy on disk.
async fn launch(
    companion: &Companion,
    ctx: &CallContext,
    record: &ProcessRecord,
    config: &ProcessConfig,
    sandbox: ProgramSandbox,
) -> io::Result<Output> {
    let mut launched = Command::new(&companion.program);
    without_credentials(&mut launched)
        .arg(LAUNCH_SUBCOMMAND)
        .arg(&record.dir)
        .arg(ctx.ends_at().boot_ms.to_string())
        .arg(process_label(&config.environment))
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .process_group(0)
        .kill_on_drop(false);
    let mut launched = blocking(|| launched.spawn())?;
    let mut pipe = launched.stdin.take().expect("stdin is piped");
    let start = serde_json::to_vec(&SupervisorInput {
        order: config.clone(),
        log_key: record.log_file().key(),
        sandbox,
    })?;
    let send_input = async move {
        // Ignore write errors: if the input is incomplete, the supervisor fails to start and
        // reports the error itself. Closing the pipe marks the end of the input.
        let _ = pipe.write_all(&start).await;
        drop(pipe);
    };
    let (ended, ()) = tokio::join!(launched.wait_with_output(), send_input);
    ended
}

/// Waits until the process is healthy. The inner error explains why the process did not become
/// healthy. The outer error means that the call was cancelled or expired.
pub(super) async fn await_health(
    companion: &Companion,
    ctx: &CallContext,
    record: &ProcessRecord,
    spec: &ProcessSpec,
) -> Result<Result<SupervisorState, String>, Failure> {
    let started = Instant::now();
    let mut last_error = String::new();
    let mut history = spec
        .health
        .as_ref()
        .map(|health| load_health_history(record, health));
    loop {
        // Stop waiting if the call was cancelled or has expired. The process has already been
        // started, so report an unknown outcome instead of "no side effects".
        ensure_active(ctx)
            .map_err(|failure| Failure::unknown_outcome(failure.class, failure.message))?;
        let limit = spec
            .health
            .as_ref()
            .map_or(LAUNCH_TIMEOUT, |health| health.timeout);
        let state = record.state();
        if state.over {
            return Ok(Err(state
                .ended
                .unwrap_or_else(|| "the process exited".to_owned())));
        }
        let running = state.process.as_ref().filter(|process| process.is_alive());
        let tick = match (&spec.health, &mut history, running) {
            (Some(health), Some(history), Some(process)) => {
                let remaining = limit.saturating_sub(started.elapsed());
                match health.run(companion, ctx, spec, remaining).await {
                    // The process exited or restarted during the check. The success proves nothing
                    // about the current process, so check again.
                    Ok(_) if !is_unchanged(record, &state, process) => POLL_INTERVAL,
                    Ok(from) => {
                        let from = from.map_or(PortOwner::Unknown, |at| {
                            find_port_owner(at, process, &ctx.instance_id, record)
                        });
                        let timeout_elapsed =
                            started.elapsed() + FOREIGN_LISTENER_INTERVAL >= limit;
                        match history.accept_success(from, timeout_elapsed) {
                            Ok(()) if started.elapsed() >= MIN_UPTIME => {
                                // Persist that the health check passed. Ignore a write error: the
                                // next check then merely has to find out again which process owns
                                // the port.
                                let _ = record.write_health_history(history);
                                return Ok(Ok(state));
                            }
                            Ok(()) => POLL_INTERVAL,
                            Err(reason) => {
                                last_error = reason;
                                FOREIGN_LISTENER_INTERVAL
                            }
                        }
                    }
                    Err(failed_check) => {
                        history.record_failed_check();
                        last_error = failed_check.reason;
                        HEALTH_CHECK_INTERVAL
                    }
                }
            }
            (None, _, Some(_)) if started.elapsed() >= MIN_UPTIME => return Ok(Ok(state)),
            _ => POLL_INTERVAL,
        };
        if started.elapsed() >= limit {
            let cause = if last_error.is_empty() {
                state
                    .ended
                    .unwrap_or_else(|| "the process did not start".to_owned())
            } else {
                last_error
            };
            return Ok(Err(format!(
                "not healthy within {} seconds: {cause}",
                limit.as_secs_f64()
            )));
        }
        tokio::time::sleep(tick).await;
    }
}

/// Returns `true` if the process is still alive and did not restart during the health check.
pub(super) fn is_unchanged(
    record: &ProcessRecord,
    state: &SupervisorState,
    process: &ProcessId,
) -> bool {
    process.is_alive() && record.state() == *state
}

/// Returns the stored history of this health check, or a new history if the check has changed.
pub(super) fn load_health_history(record: &ProcessRecord, health: &HealthCheck) -> HealthHistory {
    let known = record
        .health_history()
        .filter(|history| history.is_for(health));
    known.unwrap_or_else(|| HealthHistory::new(health))
}

/// Asks the supervisor to restart the process, and waits until the new process is healthy.
pub(super) async fn restart(
    companion: &Companion,
    ctx: &CallContext,
    record: &ProcessRecord,
    spec: &ProcessSpec,
) -> Result<SupervisorState, Failure> {
    let before = record.state();
    let supervisor = before.supervisor.as_ref().filter(|_| !before.over);
    let sandbox = Sandbox::current();
    sandbox.user()?;
    let is_outdated = (ctx.seals.is_on() && !before.seals_output)
        || sandbox.namespace().is_some()
        || record.origin().namespace.is_some();
    if is_outdated && supervisor.is_some_and(ProcessId::is_alive) {
        // A running supervisor keeps the settings that it started with, so asking it to restart the
        // process is not enough. Replace the supervisor. The new supervisor uses the namespace's
        // current user and secrets, and supports an encrypted configuration and log.
        stop(ctx, record, spec.order.stop_timeout).await?;
        return start(companion, ctx, record, spec).await;
    }
    if !supervisor.is_some_and(|supervisor| supervisor.signal(Signal::USR1)) {
        let message = "the process is not running; run `anneal resource retry` to start it";
        return Err(Failure::refused(message));
    }
    loop {
        ensure_active(ctx)
            .map_err(|failure| Failure::unknown_outcome(failure.class, failure.message))?;
        let state = record.state();
        if state.over || (state.process.is_some() && state.process != before.process) {
            break;
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    let healthy = await_health(companion, ctx, record, spec).await?;
    healthy.map_err(|reason| {
        unknown_outcome_failure(format!("the process failed after the restart: {reason}"))
    })
}

/// Stops the process, its supervisor, and any other process whose environment is tagged with the
/// instance id.
pub(super) async fn stop(
    ctx: &CallContext,
    record: &ProcessRecord,
    stop_timeout: Duration,
) -> Result<(), Failure> {
    let is_supervised = || {
        record
            .is_supervised()
            .map_err(|error| unknown_outcome_failure(error.to_string()))
    };
    let started = Instant::now();
    let mut signalled = false;
    while is_supervised()? {
        ensure_active(ctx)
            .map_err(|failure| Failure::unknown_outcome(failure.class, failure.message))?;
        // Reread the supervisor's pid on every iteration, because a newly launched supervisor may
        // not have written its state file yet.
        let supervisor = record.state().supervisor;
        if let Some(supervisor) = supervisor.filter(|_| !signalled) {
            signalled = supervisor.signal(Signal::TERM);
        }
        if started.elapsed() >= stop_timeout + STOP_GRACE {
            let state = record.state();
            for process in [&state.supervisor, &state.process].into_iter().flatten() {
                process.signal(Signal::KILL);
            }
        }
        if started.elapsed() >= stop_timeout + 2 * STOP_GRACE {
            return Err(unknown_outcome_failure(
                "the supervisor did not exit after SIGKILL".to_owned(),
            ));
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    kill_strays(ctx, record).await
}

/// Kills processes that are tagged with the instance id but are no longer supervised, because they
/// left the process group or their supervisor was killed.
pub(super) async fn kill_strays(ctx: &CallContext, record: &ProcessRecord) -> Result<(), Failure> {
    let started = Instant::now();
    loop {
        let strays = tagged_processes(&ctx.instance_id, &record.dir);
        if strays.is_empty() {
            return Ok(());
        }
        for stray in &strays {
            stray.signal(Signal::KILL);
        }
        if started.elapsed() >= STOP_GRACE {
            let message = format!("process {} did not exit after SIGKILL", strays[0].pid);
            return Err(unknown_outcome_failure(message));
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

fn unknown_outcome_failure(message: String) -> Failure {
    Failure::unknown_outcome(FailureClass::Transient, message)
}
