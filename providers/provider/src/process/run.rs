//! Starting, awaiting and stopping a process through its supervisor.

use std::io;
use std::process::{Output, Stdio};
use std::time::{Duration, Instant};

use rustix::process::Signal;
use tokio::io::AsyncWriteExt;
use tokio::process::Command;

use super::health::Health;
use super::listener::{Listener, listener};
use super::record::{Order, Record, Start, State};
use super::trial::Trial;
use super::{LAUNCH_WORD, PROCESS_LOG_TAIL_BYTES, Told};
use crate::call::CallContext;
use crate::companion::{Companion, without_credentials};
use crate::failure::{Failure, FailureClass};
use crate::process_id::{ProcessId, tagged};
use crate::script::resource_of;
use crate::wait::ended;

/// How often the record and the health are looked at.
const TICK: Duration = Duration::from_millis(50);
const PROBE_TICK: Duration = Duration::from_millis(250);
/// The same while another answers in its place: who that is costs a look at all processes.
const OTHERS_TICK: Duration = Duration::from_millis(500);
/// A process must run so long, healthy or not: most that can't do their work end at once.
const SETTLE: Duration = Duration::from_millis(300);
/// A supervisor writes its first state within this.
const LAUNCH_TIMEOUT: Duration = Duration::from_secs(10);
/// A supervisor ends so soon after its process.
const STOP_GRACE: Duration = Duration::from_secs(5);

/// Starts a supervisor for what was told, and waits until the process is healthy.
pub(super) async fn start(
    companion: &Companion,
    ctx: &CallContext,
    record: &Record,
    told: &Told,
) -> Result<State, Failure> {
    let cannot = |error: std::io::Error| {
        let message = format!("cannot write to {}: {error}", record.dir.display());
        Failure::nothing_done(FailureClass::Transient, message)
    };
    let trial = match &told.health {
        Some(health) => Some(Trial::begin(companion, ctx, told, health).await),
        None => None,
    };
    record
        .write_order(&told.order)
        .and_then(|()| record.clear_state())
        .and_then(|()| trial.map_or(Ok(()), |trial| record.write_trial(&trial)))
        .map_err(cannot)?;
    // What the process before it has printed while there was no key. What can't be sealed now is when it is started again.
    let _ = record.printed().seal_earlier();
    ended(ctx)?;
    match launch(companion, ctx, record, &told.order).await {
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
    match await_health(companion, ctx, record, told).await? {
        Ok(state) => Ok(state),
        Err(why) => {
            let printed = record.printed().tail(PROCESS_LOG_TAIL_BYTES);
            stop(ctx, record, told.order.stop_timeout).await?;
            let message = if printed.is_empty() {
                why
            } else {
                format!("{why}: {printed}")
            };
            Err(Failure::nothing_done(FailureClass::Transient, message))
        }
    }
}

/// Starts a supervisor, which gets its order by a pipe: it has no key for the one on disk.
async fn launch(
    companion: &Companion,
    ctx: &CallContext,
    record: &Record,
    order: &Order,
) -> io::Result<Output> {
    let mut launched = Command::new(&companion.program);
    let mut launched = without_credentials(&mut launched)
        .arg(LAUNCH_WORD)
        .arg(&record.dir)
        .arg(ctx.ends_at().boot_ms.to_string())
        .arg(resource_of(&order.environment))
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .process_group(0)
        .kill_on_drop(false)
        .spawn()?;
    let mut pipe = launched
        .stdin
        .take()
        .expect("its input was asked to be piped");
    let start = serde_json::to_vec(&Start {
        order: order.clone(),
        log_key: record.printed().key(),
    })?;
    let give = async move {
        // Whoever does not take all of it does not start either, and says so. The pipe closes with this.
        let _ = pipe.write_all(&start).await;
        drop(pipe);
    };
    let (ended, ()) = tokio::join!(launched.wait_with_output(), give);
    ended
}

/// Waits until the process is healthy. The inner error says why it will not be; the outer one, that nobody
/// may wait any longer.
pub(super) async fn await_health(
    companion: &Companion,
    ctx: &CallContext,
    record: &Record,
    told: &Told,
) -> Result<Result<State, String>, Failure> {
    let began = Instant::now();
    let mut asked = String::new();
    let mut trial = told.health.as_ref().map(|health| trial_of(record, health));
    loop {
        // It runs, so that nobody waits for it any more is no verdict.
        ended(ctx).map_err(|failure| Failure::no_verdict(failure.class, failure.message))?;
        let limit = told
            .health
            .as_ref()
            .map_or(LAUNCH_TIMEOUT, |health| health.timeout);
        let state = record.state();
        if state.over {
            return Ok(Err(state.ended.unwrap_or_else(|| "it ended".to_owned())));
        }
        let running = state.process.as_ref().filter(|process| process.is_alive());
        let tick = match (&told.health, &mut trial, running) {
            (Some(health), Some(trial), Some(process)) => {
                let left = limit.saturating_sub(began.elapsed());
                match health.ask(companion, ctx, told, left).await {
                    // It may be the last word of one that has just ended.
                    Ok(_) if !is_still(record, &state, process) => TICK,
                    Ok(from) => {
                        let from = from.map_or(Listener::NotKnown, |at| {
                            listener(at, process, &ctx.instance_id, record)
                        });
                        let ran_all_its_time = began.elapsed() + OTHERS_TICK >= limit;
                        match trial.judge(from, ran_all_its_time) {
                            Ok(()) if began.elapsed() >= SETTLE => {
                                // What can't be written now is found out again.
                                let _ = record.write_trial(trial);
                                return Ok(Ok(state));
                            }
                            Ok(()) => TICK,
                            Err(why) => {
                                asked = why;
                                OTHERS_TICK
                            }
                        }
                    }
                    Err(no) => {
                        trial.said_no();
                        asked = no.why;
                        PROBE_TICK
                    }
                }
            }
            (None, _, Some(_)) if began.elapsed() >= SETTLE => return Ok(Ok(state)),
            _ => TICK,
        };
        if began.elapsed() >= limit {
            let how = if asked.is_empty() {
                state.ended.unwrap_or_else(|| "it did not start".to_owned())
            } else {
                asked
            };
            return Ok(Err(format!(
                "not healthy within {} seconds: {how}",
                limit.as_secs_f64()
            )));
        }
        tokio::time::sleep(tick).await;
    }
}

/// Whether the process that was asked about is there, and was all the time.
pub(super) fn is_still(record: &Record, state: &State, process: &ProcessId) -> bool {
    process.is_alive() && record.state() == *state
}

/// What is known of the answers to a check.
pub(super) fn trial_of(record: &Record, health: &Health) -> Trial {
    let known = record.trial().filter(|trial| trial.is_of(health));
    known.unwrap_or_else(|| Trial::new(health))
}

/// Has the supervisor stop the process and start it again, and waits until that is healthy.
pub(super) async fn restart(
    companion: &Companion,
    ctx: &CallContext,
    record: &Record,
    told: &Told,
) -> Result<State, Failure> {
    let before = record.state();
    let supervisor = before.supervisor.as_ref().filter(|_| !before.over);
    if ctx.seals.is_on() && supervisor.is_some_and(ProcessId::is_alive) && !before.seals_output {
        // Under another supervisor its order can be sealed, and what it prints.
        stop(ctx, record, told.order.stop_timeout).await?;
        return start(companion, ctx, record, told).await;
    }
    if !supervisor.is_some_and(|supervisor| supervisor.signal(Signal::USR1)) {
        let message = "it does not run: `anneal resource retry` has it started";
        return Err(Failure::refused(message));
    }
    loop {
        ended(ctx).map_err(|failure| Failure::no_verdict(failure.class, failure.message))?;
        let state = record.state();
        if state.over || (state.process.is_some() && state.process != before.process) {
            break;
        }
        tokio::time::sleep(TICK).await;
    }
    let healthy = await_health(companion, ctx, record, told).await?;
    healthy.map_err(|why| undecided(format!("it was started again, and is {why}")))
}

/// Stops the process and its supervisor, and whatever else carries the instance's tag.
pub(super) async fn stop(
    ctx: &CallContext,
    record: &Record,
    stop_timeout: Duration,
) -> Result<(), Failure> {
    let is_supervised = || {
        record
            .is_supervised()
            .map_err(|error| undecided(error.to_string()))
    };
    let began = Instant::now();
    let mut asked = false;
    while is_supervised()? {
        ended(ctx).map_err(|failure| Failure::no_verdict(failure.class, failure.message))?;
        // One that has just been launched has not written its state yet.
        let supervisor = record.state().supervisor;
        if let Some(supervisor) = supervisor.filter(|_| !asked) {
            asked = supervisor.signal(Signal::TERM);
        }
        if began.elapsed() >= stop_timeout + STOP_GRACE {
            let state = record.state();
            for process in [&state.supervisor, &state.process].into_iter().flatten() {
                process.signal(Signal::KILL);
            }
        }
        if began.elapsed() >= stop_timeout + 2 * STOP_GRACE {
            return Err(undecided("its supervisor does not end".to_owned()));
        }
        tokio::time::sleep(TICK).await;
    }
    end_strays(ctx, record).await
}

/// Ends whatever carries the instance's tag and has no supervisor: what left the process's group, and what a killed
/// supervisor left behind.
pub(super) async fn end_strays(ctx: &CallContext, record: &Record) -> Result<(), Failure> {
    let began = Instant::now();
    loop {
        let strays = tagged(&ctx.instance_id, &record.dir);
        if strays.is_empty() {
            return Ok(());
        }
        for stray in &strays {
            stray.signal(Signal::KILL);
        }
        if began.elapsed() >= STOP_GRACE {
            let message = format!("process {} does not end", strays[0].pid);
            return Err(undecided(message));
        }
        tokio::time::sleep(TICK).await;
    }
}

fn undecided(message: String) -> Failure {
    Failure::no_verdict(FailureClass::Transient, message)
}
