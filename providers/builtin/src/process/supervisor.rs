//! The supervisor is a small process that starts a child, restarts it according to the restart
//! policy, and stops it on `SIGTERM`. A supervisor outlives the engine that started it.
//!
//! The configuration arrives on stdin and is kept in memory, because the copy on disk may be
//! encrypted.

use std::ffi::OsString;
use std::io::{self, Read};
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode, ExitStatus, Stdio};
use std::thread;
use std::time::{Duration, Instant, SystemTime};

use anneal_mask::StreamMask;
use rustix::io::Errno;
use rustix::process::{Pid, Signal, WaitId, WaitIdOptions, kill_process_group, setsid, waitid};
use tokio::process::Child;
use tokio::signal::unix::{Signal as Signals, SignalKind, signal};
use tokio::sync::oneshot;

use super::record::{
    ProcessConfig, ProcessRecord, RestartPolicy, SupervisorInput, SupervisorState,
};
use anneal_provider_core::call::BootTime;
use anneal_provider_core::guard::start_arguments;
use anneal_provider_core::host_lock::HostLock;
use anneal_provider_core::log_file::{LogWriter, for_each_chunk};
use anneal_provider_core::process_id::{
    INSTANCE_VARIABLE, ProcessId, RECORD_VARIABLE, record_name, runs_in_group,
};
use anneal_provider_core::sandbox::ProgramSandbox;
use anneal_provider_core::script::hide_script;

/// The hidden subcommand that spawns a detached supervisor and exits.
pub(crate) const LAUNCH_SUBCOMMAND: &str = "launch";
/// The hidden subcommand that runs the supervisor.
pub(crate) const SUPERVISE_SUBCOMMAND: &str = "supervise";

/// How long a new supervisor waits to lock its `ProcessRecord`. Engines take that lock briefly to
/// check for a running supervisor.
const LOCK_TIMEOUT: Duration = Duration::from_secs(1);
/// Time allowed for a new supervisor to take its lock.
const LAUNCH_TIMEOUT: Duration = Duration::from_secs(5);
const LAUNCH_POLL_INTERVAL: Duration = Duration::from_millis(5);
/// Initial restart backoff. Doubles with each consecutive restart.
const RESTART_WAIT_MIN: Duration = Duration::from_millis(500);
const RESTART_WAIT_MAX: Duration = Duration::from_secs(30);
/// Uptime after which the restart backoff is reset.
const BACKOFF_RESET_UPTIME: Duration = Duration::from_secs(10);
/// Initial interval for polling whether a process group has exited. The interval doubles, because
/// each poll scans all processes.
const GROUP_POLL_MIN: Duration = Duration::from_millis(5);
const GROUP_POLL_MAX: Duration = Duration::from_millis(200);
/// Size above which the process's log is truncated.
const LOG_MAX_BYTES: u64 = 8 * 1024 * 1024;
/// Time to wait for the output pipe to close after the process group is killed. Only a process that
/// left the group can keep the pipe open longer.
const OUTPUT_DRAIN_TIMEOUT: Duration = Duration::from_millis(500);

/// Spawns a detached supervisor. Exits once the supervisor has locked its `ProcessRecord`, which
/// shows that the supervisor is running.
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
        .ok_or_else(|| io::Error::other("missing arguments"))?;
    let record = ProcessRecord::at(PathBuf::from(dir));
    let mut supervisor = Command::new("/proc/self/exe")
        .arg(SUPERVISE_SUBCOMMAND)
        .args(arguments)
        .env_remove(INSTANCE_VARIABLE)
        .stdin(Stdio::inherit())
        .stdout(Stdio::null())
        .stderr(Stdio::null())
        .current_dir("/")
        .spawn()?;
    let until = Instant::now() + LAUNCH_TIMEOUT;
    while !record.is_supervised()? {
        // The supervisor may have started and finished between two polls of its lock. Before
        // reporting a failure, check whether its state file records a finished run (`over`).
        if supervisor.try_wait()?.is_some() || Instant::now() >= until {
            return if record.state().over {
                Ok(())
            } else {
                Err(io::Error::other(
                    "Anneal's process supervisor did not start",
                ))
            };
        }
        thread::sleep(LAUNCH_POLL_INTERVAL);
    }
    Ok(())
}

/// Entry point of the supervisor process.
pub(crate) fn supervise_main(arguments: &[OsString]) -> ExitCode {
    let (Some(dir), Some(boot_ms)) = (
        arguments.first().map(PathBuf::from),
        arguments
            .get(1)
            .and_then(|text| text.to_str()?.parse().ok()),
    ) else {
        return ExitCode::FAILURE;
    };
    // Detach from the engine's session. Ignore the error, which occurs only if this process already
    // leads a session or process group.
    let _ = setsid();
    let record = ProcessRecord::at(dir);
    // Read the input before taking the lock. Otherwise an engine that hangs while writing the input
    // would lock all other engines out of the instance.
    let given = read_input(&record);
    let Ok(Some(_lock)) = HostLock::take_within(&record.lock_path(), LOCK_TIMEOUT) else {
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
            // Write the error to the state file, where the engine that started this supervisor
            // looks for it. If the write fails, the engine still notices the exit, because the
            // supervisor's lock is released.
            let _ = record.write_state(&SupervisorState {
                ended: Some(error.to_string()),
                over: true,
                ..SupervisorState::default()
            });
            ExitCode::FAILURE
        }
    }
}

/// Reads the supervisor's input from stdin. Falls back to the configuration on disk, because
/// engines from the first release send no input.
fn read_input(record: &ProcessRecord) -> io::Result<SupervisorInput> {
    let mut start = Vec::new();
    io::stdin().read_to_end(&mut start)?;
    // If stdin is empty, fall back to the configuration on disk. Never do so for a sandboxed
    // namespace. The file does not say which Unix user to switch to, so the process would run as
    // Anneal's own user.
    if start.is_empty() && record.origin().namespace.is_none() {
        let config = record.config()?;
        let config =
            config.ok_or_else(|| io::Error::other("no process configuration was provided"))?;
        let log_key = None;
        return Ok(SupervisorInput {
            order: config,
            log_key,
            sandbox: ProgramSandbox::default(),
        });
    }
    serde_json::from_slice(&start).map_err(|_| {
        io::Error::other("the engine exited before sending the complete process configuration")
    })
}

async fn supervise(
    record: &ProcessRecord,
    input: &SupervisorInput,
    lease_end: BootTime,
) -> io::Result<()> {
    let SupervisorInput {
        order: config,
        log_key,
        sandbox,
    } = input;
    sandbox.restrict_children()?;
    let log = LogWriter::open(&record.log_path(), log_key.as_ref(), LOG_MAX_BYTES);
    let mut requests = RequestSignals::listen()?;
    let own = i32::try_from(std::process::id())
        .ok()
        .and_then(ProcessId::of);
    let mut state = SupervisorState {
        supervisor: own,
        keeps_order: true,
        seals_output: log_key.is_some(),
        ..SupervisorState::default()
    };
    // The first start happens on behalf of the engine, so it must occur before the engine's lease
    // expires. Restarts are independent of the engine and have no deadline.
    let mut start_until = lease_end;
    let mut wait = RESTART_WAIT_MIN;
    // Reread the settings on each use, because an update may change them while the process runs.
    let settings = || record.settings().unwrap_or_else(|| config.settings());
    loop {
        let started = Instant::now();
        let mut process = RunningProcess::start(record, config, sandbox, &log, start_until)?;
        start_until = BootTime::NEVER;
        let pid = process.process.id().and_then(|pid| i32::try_from(pid).ok());
        state.process = pid.and_then(ProcessId::of);
        state.started_at = humantime::format_rfc3339_millis(SystemTime::now()).to_string();
        record.write_state(&state)?;
        let group = pid.and_then(Pid::from_raw);

        let mut ended = watch_exit(group);
        let request = tokio::select! {
            _ = &mut ended => None,
            request = requests.next() => Some(request),
        };
        if let Some(request) = request {
            let timeout = settings().stop_timeout;
            stop(&mut process, &mut ended, group, timeout).await;
            if request == SupervisorRequest::Stop {
                return write_final_state(record, &log, state, "stopped".to_owned());
            }
            state.process = None;
            state.ended = Some("stopped for a restart".to_owned());
            record.write_state(&state)?;
            wait = RESTART_WAIT_MIN;
            continue;
        }
        kill_group(group);
        let status = process.wait().await?;
        let description = format!(
            "process {} {}",
            pid.unwrap_or_default(),
            describe_exit(status)
        );
        let restart = settings().restart;
        if restart == RestartPolicy::Never
            || (restart == RestartPolicy::OnFailure && status.success())
        {
            return write_final_state(record, &log, state, description);
        }
        state.process = None;
        state.ended = Some(description);
        record.write_state(&state)?;
        wait = if started.elapsed() >= BACKOFF_RESET_UPTIME {
            RESTART_WAIT_MIN
        } else {
            wait
        };
        // Wait out the backoff. A request ends the wait early: `Stop` exits, and `Restart` starts
        // the process at once.
        if let Ok(SupervisorRequest::Stop) = tokio::time::timeout(wait, requests.next()).await {
            return write_final_state(record, &log, state, "stopped".to_owned());
        }
        wait = (wait * 2).min(RESTART_WAIT_MAX);
    }
}

/// A request that an engine sends to the supervisor as a Unix signal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum SupervisorRequest {
    Stop,
    Restart,
}

/// Listeners for `SIGTERM` (stop) and `SIGUSR1` (restart).
struct RequestSignals {
    stop: Signals,
    restart: Signals,
}

impl RequestSignals {
    fn listen() -> io::Result<Self> {
        Ok(Self {
            stop: signal(SignalKind::terminate())?,
            restart: signal(SignalKind::user_defined1())?,
        })
    }

    async fn next(&mut self) -> SupervisorRequest {
        tokio::select! {
            biased;
            _ = self.stop.recv() => SupervisorRequest::Stop,
            _ = self.restart.recv() => SupervisorRequest::Restart,
        }
    }
}

fn write_final_state(
    record: &ProcessRecord,
    log: &LogWriter,
    mut state: SupervisorState,
    description: String,
) -> io::Result<()> {
    log.finish();
    state.process = None;
    state.ended = Some(description);
    state.over = true;
    record.write_state(&state)
}

/// The supervisor's running child process.
struct RunningProcess {
    process: Child,
    /// Completes when all output of the process has been written to the log.
    output_drained: oneshot::Receiver<()>,
}

impl RunningProcess {
    fn start(
        record: &ProcessRecord,
        config: &ProcessConfig,
        sandbox: &ProgramSandbox,
        log: &LogWriter,
        start_until: BootTime,
    ) -> io::Result<Self> {
        let (output, printed) = sandbox.output_pipe()?;
        let program = hide_script(&config.program, &config.environment);
        let mut command = tokio::process::Command::new("/proc/self/exe");
        sandbox.configure(command.as_std_mut());
        command
            .arg0("anneal-start")
            .envs(config.environment.iter().map(|(name, value)| (name, value)))
            .envs(program.variables)
            .env(INSTANCE_VARIABLE, &config.instance_id)
            .env(
                RECORD_VARIABLE,
                record_name(&record.dir).unwrap_or_default(),
            )
            .current_dir(
                config
                    .working_directory
                    .as_deref()
                    .unwrap_or(Path::new("/")),
            )
            .process_group(0)
            .stdin(Stdio::null())
            .stdout(printed.try_clone()?)
            .stderr(printed);
        let process = sandbox.spawn_limited(|limits| {
            let arguments = start_arguments(start_until, "", limits, &program.arguments);
            command.args(arguments).spawn()
        });
        let process = process.map_err(|error| {
            io::Error::new(
                error.kind(),
                format!("cannot run {}: {error}", config.program[0]),
            )
        })?;
        let (sender, output_drained) = oneshot::channel();
        let log = log.clone();
        let mut mask = StreamMask::new(sandbox.secrets.values().collect());
        thread::spawn(move || {
            for_each_chunk(output, |bytes| log.append(&mask.push(bytes)));
            log.append(&mask.finish());
            // Signal that all output has been logged. Ignore the error if the receiver has stopped
            // waiting.
            let _ = sender.send(());
        });
        Ok(Self {
            process,
            output_drained,
        })
    }

    /// Waits for the process to exit and for its output to be logged.
    async fn wait(&mut self) -> io::Result<ExitStatus> {
        let status = self.process.wait().await;
        // Wait briefly for the remaining output to reach the log. After a timeout, the logging
        // thread keeps copying output for as long as the supervisor runs.
        let _ = tokio::time::timeout(OUTPUT_DRAIN_TIMEOUT, &mut self.output_drained).await;
        status
    }
}

/// Returns a receiver that completes when the process exits. Does not reap the process, so that the
/// process group id cannot be reused before the group is killed.
fn watch_exit(process: Option<Pid>) -> oneshot::Receiver<()> {
    let (sender, ended) = oneshot::channel();
    // Use a detached thread, so that the blocking wait does not keep the supervisor from exiting.
    thread::spawn(move || {
        let options = WaitIdOptions::EXITED | WaitIdOptions::NOWAIT;
        if let Some(process) = process {
            while let Err(Errno::INTR) = waitid(WaitId::Pid(process), options) {}
        }
        // Sending fails only if the supervisor is already exiting.
        let _ = sender.send(());
    });
    ended
}

async fn stop(
    process: &mut RunningProcess,
    ended: &mut oneshot::Receiver<()>,
    group: Option<Pid>,
    timeout: Duration,
) {
    if let Some(group) = group {
        // Ignore the error, because all processes in the group may have exited already.
        let _ = kill_process_group(group, Signal::TERM);
    }
    let started = Instant::now();
    // After the timeout, the whole group is killed below.
    let _ = tokio::time::timeout(timeout, ended).await;
    // Wait for the rest of the process group too. If the main process is a shell, it exits
    // immediately on `SIGTERM`, while its children may need the full timeout to shut down.
    let mut tick = GROUP_POLL_MIN;
    while started.elapsed() < timeout && group.is_some_and(runs_in_group) {
        tokio::time::sleep(tick).await;
        tick = (tick * 2).min(GROUP_POLL_MAX);
    }
    kill_group(group);
    let _ = process.wait().await;
}

fn kill_group(group: Option<Pid>) {
    if let Some(group) = group {
        // Fails if the group is already empty.
        let _ = kill_process_group(group, Signal::KILL);
    }
}

fn describe_exit(status: ExitStatus) -> String {
    use std::os::unix::process::ExitStatusExt;
    match (status.code(), status.signal()) {
        (Some(code), _) => format!("ended with exit code {code}"),
        (None, signal) => format!("was killed by signal {}", signal.unwrap_or_default()),
    }
}
