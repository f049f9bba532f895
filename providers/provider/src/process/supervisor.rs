//! The supervisor: a small process that starts another one, starts it again as it was told, and stops it
//! when it is itself asked to end. It outlives the engine that started it.
//!
//! Its order comes through its standard input and stays in its memory: on disk an engine may have sealed it.

use std::ffi::OsString;
use std::io::{self, Read};
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode, ExitStatus, Stdio};
use std::thread;
use std::time::{Duration, Instant, SystemTime};

use rustix::io::Errno;
use rustix::process::{Pid, Signal, WaitId, WaitIdOptions, kill_process_group, setsid, waitid};
use tokio::process::Child;
use tokio::signal::unix::{Signal as Signals, SignalKind, signal};
use tokio::sync::oneshot;

use super::record::{Order, Record, Restart, Start, State};
use crate::call::BootTime;
use crate::guard::start_arguments;
use crate::host_lock::HostLock;
use crate::printed::{Keeper, each_read};
use crate::process_id::{
    INSTANCE_VARIABLE, ProcessId, RECORD_VARIABLE, record_name, runs_in_group,
};
use crate::script::out_of_sight;

/// The hidden first argument that makes this program start a supervisor and end.
pub(crate) const LAUNCH_WORD: &str = "launch";
/// The hidden first argument that makes this program a supervisor.
pub(crate) const SUPERVISE_WORD: &str = "supervise";

/// So long a supervisor tries to get its lock, which others hold for a moment when they look.
const LOCK_PATIENCE: Duration = Duration::from_secs(1);
/// A supervisor has its lock within this.
const LAUNCH_PATIENCE: Duration = Duration::from_secs(5);
const LAUNCH_TICK: Duration = Duration::from_millis(5);
/// The wait before a restart, doubled with every restart in a row.
const RESTART_WAIT_MIN: Duration = Duration::from_millis(500);
const RESTART_WAIT_MAX: Duration = Duration::from_secs(30);
/// A process that ran so long was not restarted in a row.
const RAN_LONG: Duration = Duration::from_secs(10);
/// How often it is asked whether all of a group has ended, which costs a look at all processes.
const GROUP_TICK_MIN: Duration = Duration::from_millis(5);
const GROUP_TICK_MAX: Duration = Duration::from_millis(200);
/// A log that is larger loses all but its end.
const LOG_MAX_BYTES: u64 = 8 * 1024 * 1024;
/// After a process and its group have ended, only one that left the group can still hold the output open; it is not waited for.
const OUTPUT_PATIENCE: Duration = Duration::from_millis(500);

/// Starts a supervisor that is nobody's child, and ends as soon as it has its lock.
pub(crate) fn launch_main(arguments: &[OsString]) -> ExitCode {
    match launch(arguments) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("{error}");
            ExitCode::FAILURE
        }
    }
}

fn launch(arguments: &[OsString]) -> io::Result<()> {
    let dir = arguments
        .first()
        .ok_or_else(|| io::Error::other("launched without its arguments"))?;
    let record = Record::at(PathBuf::from(dir));
    let mut supervisor = Command::new("/proc/self/exe")
        .arg(SUPERVISE_WORD)
        .args(arguments)
        .env_remove(INSTANCE_VARIABLE)
        .stdin(Stdio::inherit())
        .stdout(Stdio::null())
        .stderr(Stdio::null())
        .current_dir("/")
        .spawn()?;
    let until = Instant::now() + LAUNCH_PATIENCE;
    while !record.is_supervised()? {
        // One that has ended again has said why in the state, if it could start at all.
        if supervisor.try_wait()?.is_some() || Instant::now() >= until {
            return if record.state().over {
                Ok(())
            } else {
                Err(io::Error::other("the supervisor did not start"))
            };
        }
        thread::sleep(LAUNCH_TICK);
    }
    Ok(())
}

/// The supervisor's main function.
pub(crate) fn supervise_main(arguments: &[OsString]) -> ExitCode {
    let (Some(dir), Some(boot_ms)) = (
        arguments.first().map(PathBuf::from),
        arguments
            .get(1)
            .and_then(|text| text.to_str()?.parse().ok()),
    ) else {
        return ExitCode::FAILURE;
    };
    // Fails only for one that leads a session already.
    let _ = setsid();
    let record = Record::at(dir);
    // Before it has its lock: an engine that is frozen within its order would keep all others from the instance.
    let given = given(&record);
    let Ok(Some(_lock)) = HostLock::take_within(&record.lock(), LOCK_PATIENCE) else {
        return ExitCode::FAILURE;
    };
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build();
    let ended = runtime
        .and_then(|runtime| runtime.block_on(supervise(&record, &given?, BootTime { boot_ms })));
    match ended {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            // An engine that waits for the start reads this; if it can't be written, it sees the lock free.
            let _ = record.write_state(&State {
                ended: Some(error.to_string()),
                over: true,
                ..State::default()
            });
            ExitCode::FAILURE
        }
    }
}

/// What an engine has given. One of the first release gives nothing, and leaves the order on disk.
fn given(record: &Record) -> io::Result<Start> {
    let mut start = Vec::new();
    io::stdin().read_to_end(&mut start)?;
    if start.is_empty() {
        let order = record.order()?;
        let order = order.ok_or_else(|| io::Error::other("there is no order"))?;
        let log_key = None;
        return Ok(Start { order, log_key });
    }
    serde_json::from_slice(&start)
        .map_err(|_| io::Error::other("the engine has ended before its order was whole"))
}

async fn supervise(record: &Record, given: &Start, lease_end: BootTime) -> io::Result<()> {
    let Start { order, log_key } = given;
    let keeper = Keeper::of(&record.log(), log_key.as_ref(), LOG_MAX_BYTES);
    let mut asked = Asked::listen()?;
    let own = i32::try_from(std::process::id())
        .ok()
        .and_then(ProcessId::of);
    let mut state = State {
        supervisor: own,
        keeps_order: true,
        seals_output: log_key.is_some(),
        ..State::default()
    };
    // Only the first start is the engine's deed; a restart is what the resource is.
    let mut start_until = lease_end;
    let mut wait = RESTART_WAIT_MIN;
    // They may be changed while the process runs.
    let terms = || record.terms().unwrap_or_else(|| order.terms());
    loop {
        let started = Instant::now();
        let mut process = Running::start(record, order, &keeper, start_until)?;
        start_until = BootTime::NEVER;
        let pid = process.process.id().and_then(|pid| i32::try_from(pid).ok());
        state.process = pid.and_then(ProcessId::of);
        state.started_at = humantime::format_rfc3339_millis(SystemTime::now()).to_string();
        record.write_state(&state)?;
        let group = pid.and_then(Pid::from_raw);

        let mut ended = end_of(group);
        let wish = tokio::select! {
            _ = &mut ended => None,
            wish = asked.next() => Some(wish),
        };
        if let Some(wish) = wish {
            let timeout = terms().stop_timeout;
            stop(&mut process, &mut ended, group, timeout).await;
            if wish == Wish::End {
                return give_up(record, &keeper, state, "stopped".to_owned());
            }
            state.process = None;
            state.ended = Some("stopped to be started again".to_owned());
            record.write_state(&state)?;
            wait = RESTART_WAIT_MIN;
            continue;
        }
        end_group(group);
        let status = process.end().await?;
        let how = format!("process {} {}", pid.unwrap_or_default(), told(status));
        let restart = terms().restart;
        if restart == Restart::Never || (restart == Restart::OnFailure && status.success()) {
            return give_up(record, &keeper, state, how);
        }
        state.process = None;
        state.ended = Some(how);
        record.write_state(&state)?;
        wait = if started.elapsed() >= RAN_LONG {
            RESTART_WAIT_MIN
        } else {
            wait
        };
        // Whoever asks for a restart need not wait for it.
        if let Ok(Wish::End) = tokio::time::timeout(wait, asked.next()).await {
            return give_up(record, &keeper, state, "stopped".to_owned());
        }
        wait = (wait * 2).min(RESTART_WAIT_MAX);
    }
}

/// What is asked of a supervisor.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Wish {
    End,
    Restart,
}

/// The signals that ask for it.
struct Asked {
    end: Signals,
    restart: Signals,
}

impl Asked {
    fn listen() -> io::Result<Self> {
        Ok(Self {
            end: signal(SignalKind::terminate())?,
            restart: signal(SignalKind::user_defined1())?,
        })
    }

    async fn next(&mut self) -> Wish {
        tokio::select! {
            biased;
            _ = self.end.recv() => Wish::End,
            _ = self.restart.recv() => Wish::Restart,
        }
    }
}

fn give_up(record: &Record, keeper: &Keeper, mut state: State, how: String) -> io::Result<()> {
    keeper.finish();
    state.process = None;
    state.ended = Some(how);
    state.over = true;
    record.write_state(&state)
}

/// A process that was started.
struct Running {
    process: Child,
    /// Told when all that it has printed is kept.
    kept: oneshot::Receiver<()>,
}

impl Running {
    fn start(
        record: &Record,
        order: &Order,
        keeper: &Keeper,
        start_until: BootTime,
    ) -> io::Result<Self> {
        let (output, printed) = io::pipe()?;
        let program = out_of_sight(&order.program, &order.environment);
        let mut command = tokio::process::Command::new("/proc/self/exe");
        command
            .arg0("anneal-start")
            .args(start_arguments(start_until, "", &program.arguments))
            .envs(order.environment.iter().map(|(name, value)| (name, value)))
            .envs(program.variables)
            .env(INSTANCE_VARIABLE, &order.instance_id)
            .env(
                RECORD_VARIABLE,
                record_name(&record.dir).unwrap_or_default(),
            )
            .current_dir(order.working_directory.as_deref().unwrap_or(Path::new("/")))
            .process_group(0)
            .stdin(Stdio::null())
            .stdout(printed.try_clone()?)
            .stderr(printed);
        let process = command.spawn().map_err(|error| {
            io::Error::new(
                error.kind(),
                format!("cannot run {}: {error}", order.program[0]),
            )
        })?;
        let (tell, kept) = oneshot::channel();
        let keeper = keeper.clone();
        thread::spawn(move || {
            each_read(output, |bytes| keeper.add(bytes));
            // Fails only if nobody waits for it any more.
            let _ = tell.send(());
        });
        Ok(Self { process, kept })
    }

    /// Its end, once what it has printed is kept.
    async fn end(&mut self) -> io::Result<ExitStatus> {
        let status = self.process.wait().await;
        // What comes later is kept for as long as this supervisor lives.
        let _ = tokio::time::timeout(OUTPUT_PATIENCE, &mut self.kept).await;
        status
    }
}

/// Tells when a process has ended, without reaping it: so long its number, which is its group's too, can't become
/// another's, and the group can be ended.
fn end_of(process: Option<Pid>) -> oneshot::Receiver<()> {
    let (tell, ended) = oneshot::channel();
    // A thread of its own: the supervisor must be able to end before it.
    thread::spawn(move || {
        let options = WaitIdOptions::EXITED | WaitIdOptions::NOWAIT;
        if let Some(process) = process {
            while let Err(Errno::INTR) = waitid(WaitId::Pid(process), options) {}
        }
        // Fails only if the supervisor is ending anyway.
        let _ = tell.send(());
    });
    ended
}

async fn stop(
    process: &mut Running,
    ended: &mut oneshot::Receiver<()>,
    group: Option<Pid>,
    timeout: Duration,
) {
    if let Some(group) = group {
        // Fails if all of it has ended by itself.
        let _ = kill_process_group(group, Signal::TERM);
    }
    let began = Instant::now();
    // What has not ended by then is ended below, with what else is in the group.
    let _ = tokio::time::timeout(timeout, ended).await;
    // A shell ends at once, and the program that it has waited for may need its time.
    let mut tick = GROUP_TICK_MIN;
    while began.elapsed() < timeout && group.is_some_and(runs_in_group) {
        tokio::time::sleep(tick).await;
        tick = (tick * 2).min(GROUP_TICK_MAX);
    }
    end_group(group);
    let _ = process.end().await;
}

fn end_group(group: Option<Pid>) {
    if let Some(group) = group {
        // Fails when nobody is left in it.
        let _ = kill_process_group(group, Signal::KILL);
    }
}

fn told(status: ExitStatus) -> String {
    use std::os::unix::process::ExitStatusExt;
    match (status.code(), status.signal()) {
        (Some(code), _) => format!("ended with exit code {code}"),
        (None, signal) => format!("was killed by signal {}", signal.unwrap_or_default()),
    }
}
