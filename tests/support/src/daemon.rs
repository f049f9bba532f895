//! A background process that logs to a file and never outlives its test.

use std::{
    fs::{self, OpenOptions},
    os::unix::process::CommandExt as _,
    path::{Path, PathBuf},
    process::{Child, Command, ExitStatus, Stdio},
    time::Duration,
};

use rustix::process::{Pid, Signal, kill_process};

use crate::{TEST_TIMEOUT, eventually};

/// A running process that is killed when this value is dropped or the spawning thread exits.
#[derive(Debug)]
pub struct Daemon {
    child: Child,
    log: PathBuf,
    /// Length of the log file in bytes when this process started. Anything before this offset is
    /// from earlier processes.
    log_start: usize,
    /// Whether [`Daemon::signal`] sent a terminating signal.
    termination_requested: bool,
}

impl Daemon {
    /// Spawns `command` with its arguments, environment and working directory, and appends its
    /// standard output and standard error to `log`.
    pub fn spawn(command: &Command, log: &Path) -> Self {
        let file = OpenOptions::new().create(true).append(true).open(log);
        let file = file.unwrap_or_else(|error| panic!("{}: {error}", log.display()));
        let log_start = file.metadata().expect("the log is open").len();
        // `setpriv` execs the program, so the pid stays the same. A separate process group keeps
        // Ctrl-C in the terminal from reaching the program.
        let mut wrapper = Command::new("setpriv");
        wrapper
            .args(["--pdeathsig", "KILL"])
            .arg(command.get_program())
            .args(command.get_args())
            .process_group(0)
            .stdin(Stdio::null())
            .stdout(file.try_clone().expect("the log is open"))
            .stderr(file);
        for (name, value) in command.get_envs() {
            match value {
                Some(value) => wrapper.env(name, value),
                None => wrapper.env_remove(name),
            };
        }
        if let Some(directory) = command.get_current_dir() {
            wrapper.current_dir(directory);
        }
        Self {
            child: wrapper.spawn().expect("setpriv starts"),
            log: log.to_owned(),
            log_start: usize::try_from(log_start).expect("the log fits in memory"),
            termination_requested: false,
        }
    }

    /// Waits until `anneal serve` reports its address, and returns that address as `HOST:PORT`.
    pub fn wait_until_serving(&mut self) -> String {
        eventually("the member reports its address", TEST_TIMEOUT, || {
            let (exit, log) = (self.exit_status(), self.current_log());
            assert_eq!(exit, None, "the member exited during startup:\n{log}");
            let rest = log.split_once("anneal serves on ").map(|(_, rest)| rest);
            match rest.and_then(|rest| rest.split_once(',')) {
                Some((address, _)) => Ok(address.to_owned()),
                None => Err(log),
            }
        })
    }

    /// Returns the process id.
    pub fn pid(&self) -> u32 {
        self.child.id()
    }

    /// Sends a signal, unless the process has exited.
    pub fn signal(&mut self, signal: Signal) {
        self.termination_requested |= [Signal::KILL, Signal::TERM, Signal::INT].contains(&signal);
        if !self.has_exited() {
            kill_process(Pid::from_child(&self.child), signal).expect("a child accepts signals");
        }
    }

    /// Sends `SIGKILL` and waits for the process to exit.
    pub fn kill(&mut self) {
        self.signal(Signal::KILL);
        self.child.wait().expect("a killed child exits");
    }

    /// Sends `SIGTERM` and waits for the process to exit.
    pub fn terminate(&mut self, timeout: Duration) -> ExitStatus {
        self.signal(Signal::TERM);
        eventually("the process exits after SIGTERM", timeout, || {
            self.exit_status().ok_or_else(|| "still running".to_owned())
        })
    }

    /// Returns the exit status, if the process has exited.
    pub fn exit_status(&mut self) -> Option<ExitStatus> {
        self.child.try_wait().ok().flatten()
    }

    /// Returns whether the process has exited.
    pub fn has_exited(&mut self) -> bool {
        !matches!(self.child.try_wait(), Ok(None))
    }

    /// Returns whether the test sent a terminating signal, which distinguishes a shutdown from a
    /// crash.
    pub fn termination_requested(&self) -> bool {
        self.termination_requested
    }

    /// Returns whether `SIGSTOP` has taken effect.
    pub fn is_stopped(&self) -> bool {
        self.stat().is_some_and(|fields| fields[0] == "T")
    }

    /// Returns the whole log, including the output of earlier processes.
    pub fn log(&self) -> String {
        fs::read_to_string(&self.log).expect("the log is readable")
    }

    /// Returns the part of the log that this process wrote, without the output of earlier
    /// processes.
    pub fn current_log(&self) -> String {
        self.log().split_off(self.log_start)
    }

    /// Returns the peak resident memory (`VmHWM`) in KiB, if the process is running.
    pub fn peak_memory_kib(&self) -> Option<u64> {
        let status = self.proc_file("status")?;
        let line = status.lines().find(|line| line.starts_with("VmHWM:"))?;
        line.split_whitespace().nth(1)?.parse().ok()
    }

    /// Returns user and system CPU time in ticks of 10 ms, if the process is running.
    pub fn cpu_ticks(&self) -> Option<u64> {
        let fields = self.stat()?;
        Some(fields.get(11)?.parse::<u64>().ok()? + fields.get(12)?.parse::<u64>().ok()?)
    }

    /// Returns the bytes written to storage, if the process is running and the kernel counts them.
    pub fn bytes_written(&self) -> Option<u64> {
        let io = self.proc_file("io")?;
        io.lines()
            .find_map(|line| line.strip_prefix("write_bytes: ")?.parse().ok())
    }

    fn proc_file(&self, name: &str) -> Option<String> {
        fs::read_to_string(format!("/proc/{}/{name}", self.pid())).ok()
    }

    /// Returns the fields of `/proc/PID/stat` that follow the command name.
    fn stat(&self) -> Option<Vec<String>> {
        let stat = self.proc_file("stat")?;
        let (_, fields) = stat.rsplit_once(')')?;
        Some(fields.split_whitespace().map(str::to_owned).collect())
    }
}

impl Drop for Daemon {
    fn drop(&mut self) {
        self.signal(Signal::KILL);
        let _ = self.child.wait();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn daemon_gets_its_environment_and_directory_and_is_killed_on_drop() {
        let directory = tempfile::tempdir().unwrap();
        let script = directory.path().join("serve");
        let text = "#!/bin/sh\necho \"anneal serves on $HOST$(cat port),\"; exec sleep 1000\n";
        crate::write_executable(&script, text);
        fs::write(directory.path().join("port"), ":7").unwrap();
        let mut command = Command::new(script);
        command.env("HOST", "here").current_dir(directory.path());

        let mut daemon = Daemon::spawn(&command, &directory.path().join("log"));
        assert_eq!(daemon.wait_until_serving(), "here:7");
        let process = PathBuf::from(format!("/proc/{}", daemon.pid()));
        assert!(process.exists());
        drop(daemon);
        assert!(!process.exists());
    }
}
