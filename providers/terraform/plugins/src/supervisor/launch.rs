//! Starts a supervisor as a daemon in its own session. A lock ensures a single supervisor per
//! directory.

use std::ffi::OsString;
use std::fs;
use std::io::{self, BufRead as _, BufReader};
use std::path::PathBuf;
use std::process::{Command, ExitCode, Stdio};
use std::time::{Duration, Instant};

use anneal_provider_core::HostLock;
use rustix::process::setsid;

use super::layout::{SupervisorDir, connect_supervisor};
use super::message::PluginSpec;
use super::serve::serve;
use crate::supervisor::SUPERVISE_SUBCOMMAND;

/// The line that a new supervisor prints once it is listening, or has found another supervisor
/// listening.
const READY: &str = "ready";
/// How long to wait for the lock. A supervisor that is shutting down stops its plugin and exits
/// within this time.
const LOCK_TIMEOUT: Duration = Duration::from_secs(15);
const LOCK_POLL_INTERVAL: Duration = Duration::from_millis(10);

/// Spawns a supervisor and exits once it is listening. Exiting detaches the supervisor from the
/// engine.
pub(crate) fn launch_main(arguments: &[OsString]) -> ExitCode {
    match launch(arguments) {
        Ok(status_line) if status_line == READY => ExitCode::SUCCESS,
        Ok(status_line) => {
            eprintln!("{status_line}");
            ExitCode::FAILURE
        }
        Err(error) => {
            eprintln!("{error}");
            ExitCode::FAILURE
        }
    }
}

fn launch(arguments: &[OsString]) -> io::Result<String> {
    let mut supervisor = Command::new("/proc/self/exe")
        .arg(SUPERVISE_SUBCOMMAND)
        .args(arguments)
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .stderr(Stdio::null())
        .current_dir("/")
        .spawn()?;
    let mut status_line = String::new();
    let stdout = supervisor.stdout.take().expect("stdout is piped");
    BufReader::new(stdout).read_line(&mut status_line)?;
    match status_line.trim_end() {
        "" => Err(io::Error::other(
            "the plugin supervisor exited during startup",
        )),
        status_line => Ok(status_line.to_owned()),
    }
}

/// Runs the supervisor process.
pub(crate) fn supervisor_main(arguments: &[OsString]) -> ExitCode {
    // Detach from the engine's session. Ignore the error, which occurs only if this process already
    // leads a process group or session.
    let _ = setsid();
    // The kernel must kill the plugin when this supervisor exits. However, Linux sends the
    // parent-death signal as soon as the spawning thread exits. A single-threaded runtime makes
    // that thread live as long as the process.
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build();
    match runtime.and_then(|runtime| runtime.block_on(supervise(arguments))) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            // Print the error to stdout instead of stderr, because the process that launched this
            // supervisor reads the startup status from stdout.
            println!("{error}");
            ExitCode::FAILURE
        }
    }
}

/// Removes the directories of killed supervisors. A supervisor that exits normally removes its own
/// directory.
fn remove_stale_dirs(place: &SupervisorDir) {
    let all = place.dir.parent().map(fs::read_dir);
    for entry in all.into_iter().flatten().flatten().flatten() {
        let other = SupervisorDir { dir: entry.path() };
        if other.dir == place.dir || HostLock::is_held(&other.lock()).unwrap_or(true) {
            continue;
        }
        // Hold the dead supervisor's lock while deleting its files. If a new supervisor starts in
        // this directory meanwhile, it waits for the lock and then recreates the directory.
        if let Ok(Some(lock)) = HostLock::try_take(&other.lock()) {
            let _ = fs::remove_file(other.socket());
            let _ = fs::remove_file(other.claim());
            let _ = fs::remove_dir_all(other.provider());
            drop(lock);
            let _ = fs::remove_dir(&other.dir);
        }
    }
}

async fn supervise(arguments: &[OsString]) -> io::Result<()> {
    let [dir, spec] = arguments else {
        return Err(io::Error::other(
            "internal error: the plugin supervisor was started without its arguments",
        ));
    };
    let spec: PluginSpec = serde_json::from_slice(spec.as_encoded_bytes())?;
    let place = SupervisorDir {
        dir: PathBuf::from(dir),
    };
    let deadline = Instant::now() + LOCK_TIMEOUT;
    let lock = loop {
        match HostLock::try_take(&place.lock()) {
            Ok(Some(lock)) => break lock,
            // Fail on any error except `NotFound`. That error means that an exiting supervisor has
            // just removed the lock's directory, so the loop tries again.
            Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
            Ok(None) | Err(_) => {}
        }
        if connect_supervisor(&place).await.is_ok() {
            println!("{READY}");
            return Ok(());
        }
        if Instant::now() >= deadline {
            let message = format!(
                "cannot reach the plugin supervisor: a process holds its lock file {} but does \
                 not accept connections",
                place.lock().display()
            );
            return Err(io::Error::other(message));
        }
        tokio::time::sleep(LOCK_POLL_INTERVAL).await;
    };
    remove_stale_dirs(&place);
    let served = serve(&place, spec, || println!("{READY}")).await;
    let _ = fs::remove_file(place.claim());
    drop(lock);
    // Remove this supervisor's directory if it is empty. The removal fails harmlessly if a new
    // supervisor is already using the directory.
    let _ = fs::remove_dir(&place.dir);
    served
}
