//! A CI job: a fresh checkout, a token for the cluster, and its own cloud credentials.

use std::{
    collections::BTreeMap,
    fmt, fs,
    io::{Read as _, Seek as _},
    path::{Path, PathBuf},
    process::{Child, Command, Stdio},
    thread,
    time::{Duration, Instant},
};

use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;
use tempfile::TempDir;

use crate::repository::Root;

/// The time after which a command is killed. The limit only detects hangs, and must outlast the
/// takeover of a lost host.
const TIME_LIMIT: Duration = Duration::from_secs(300);
/// The precision with which the duration of a command is measured.
const EXIT_POLL: Duration = Duration::from_millis(5);
/// The variable that holds a job's cloud token.
pub(crate) const TOKEN_VARIABLE: &str = "REHEARSAL_TOKEN";
/// The beginning of every cloud token.
pub(crate) const TOKEN_PREFIX: &str = "cloud-token-";

/// A job in the directory of a root. Dropping the job removes its checkout.
#[derive(Debug)]
pub struct Job {
    pub(crate) anneal: PathBuf,
    pub(crate) root: Root,
    /// The whole environment, so that no credential of the user can be passed to the cluster.
    pub(crate) variables: BTreeMap<String, String>,
    pub(crate) checkout: TempDir,
}

/// A running command, which is killed when this value is dropped.
#[derive(Debug)]
pub struct Running {
    description: String,
    child: Child,
    started: Instant,
    out: fs::File,
    err: fs::File,
}

/// The result of a command.
#[derive(Debug)]
pub struct Finished {
    description: String,
    /// The exit code, or `None` if a signal or the time limit ended the command.
    pub code: Option<i32>,
    /// Standard output.
    pub out: String,
    /// Standard error.
    pub err: String,
    /// The time from the command's start to its exit.
    pub elapsed: Duration,
}

impl Job {
    /// Returns the job's root.
    pub fn root(&self) -> &Root {
        &self.root
    }

    /// Returns the root's directory in the job's checkout.
    pub fn directory(&self) -> PathBuf {
        self.checkout.path().join(self.root.directory())
    }

    /// Returns the cloud token, which identifies the job's calls at the gate.
    pub fn cloud_token(&self) -> String {
        self.variables[TOKEN_VARIABLE].clone()
    }

    /// Sets an environment variable for later commands.
    pub fn set_variable(&mut self, name: &str, value: &str) {
        self.variables.insert(name.to_owned(), value.to_owned());
    }

    /// Returns the top of the job's checkout.
    pub fn checkout(&self) -> &Path {
        self.checkout.path()
    }

    /// Runs `anneal` with `arguments` in `directory`, which is relative to the top of the checkout.
    pub fn run_in(&self, directory: &str, arguments: &[&str]) -> Finished {
        let description = format!("{directory}: anneal {}", arguments.join(" "));
        let mut command = self.command(&self.checkout().join(directory));
        Running::spawn(command.args(arguments), description).wait()
    }

    /// Runs `script` at the top of the checkout, as GitHub runs a step with `shell: bash`.
    pub fn run_script(&self, script: &str) -> Finished {
        let mut command = Command::new("bash");
        command.args(["--noprofile", "--norc", "-eo", "pipefail", "-c", script]);
        command.env_clear().envs(&self.variables);
        command.current_dir(self.checkout()).stdin(Stdio::null());
        Running::spawn(&mut command, script.to_owned()).wait()
    }

    /// Returns the value of an environment variable, and unsets the variable for later commands.
    pub fn take_variable(&mut self, name: &str) -> Option<String> {
        self.variables.remove(name)
    }

    /// Starts `anneal` with `arguments`.
    pub fn start(&self, arguments: &[&str]) -> Running {
        let description = format!("{}: anneal {}", self.root.name, arguments.join(" "));
        let mut command = self.command(&self.directory());
        Running::spawn(command.args(arguments), description)
    }

    /// Runs `anneal` with `arguments`.
    pub fn run(&self, arguments: &[&str]) -> Finished {
        self.start(arguments).wait()
    }

    /// Runs `anneal` with `arguments`, and asserts that the command succeeds.
    #[track_caller]
    pub fn ok(&self, arguments: &[&str]) -> Finished {
        self.run(arguments).succeeded()
    }

    /// Runs a command with `-o json`.
    ///
    /// # Errors
    ///
    /// Returns the command's result if the command fails, or prints no JSON.
    pub fn json(&self, arguments: &[&str]) -> Result<Value, Finished> {
        let finished = self.run(&[arguments, &["-o", "json"]].concat());
        match serde_json::from_str(&finished.out) {
            Ok(value) if finished.code == Some(0) => Ok(value),
            _ => Err(finished),
        }
    }

    /// Requests a review with `key`, as the job of a pull request does. Returns the review's id.
    ///
    /// # Errors
    ///
    /// Returns the result of the plan if the plan fails.
    pub fn request_review(&self, key: &str) -> Result<String, Finished> {
        let review = self.json(&["plan", "--request-review", "--review-key", key])?;
        Ok(review["id"]
            .as_str()
            .expect("a review has an id")
            .to_owned())
    }

    /// Approves a review, and applies its plan. Returns the result of the last command.
    pub fn merge(&self, review: &str) -> Finished {
        let approval = self.run(&["review", "approve", review, "--yes"]);
        if approval.code != Some(0) {
            return approval;
        }
        self.run(&["review", "apply", review])
    }

    /// Like [`Self::run_in`], but does not wait.
    pub(crate) fn start_in(&self, directory: &str, arguments: &[&str]) -> Running {
        self.start_program(&self.anneal, directory, arguments)
    }

    /// Like [`Self::start_in`], but starts any program.
    pub(crate) fn start_program(
        &self,
        program: &Path,
        directory: &str,
        arguments: &[&str],
    ) -> Running {
        let name = program.file_name().unwrap_or_default().display();
        let description = format!("{directory}: {name} {}", arguments.join(" "));
        let mut command = self.program(program, &self.checkout().join(directory));
        Running::spawn(command.args(arguments), description)
    }

    fn command(&self, directory: &Path) -> Command {
        self.program(&self.anneal, directory)
    }

    fn program(&self, program: &Path, directory: &Path) -> Command {
        let mut command = Command::new(program);
        command.env_clear().envs(&self.variables);
        command.current_dir(directory).stdin(Stdio::null());
        command
    }
}

impl Running {
    fn spawn(command: &mut Command, description: String) -> Self {
        // Unlike pipes, files need no reader while the command runs.
        let [out, err] = [(); 2].map(|()| tempfile::tempfile().expect("a temporary file"));
        command.stdout(out.try_clone().expect("the file is open"));
        command.stderr(err.try_clone().expect("the file is open"));
        Self {
            description,
            started: Instant::now(),
            child: command.spawn().expect("the program starts"),
            out,
            err,
        }
    }

    /// Returns whether the command has exited.
    pub fn has_exited(&mut self) -> bool {
        !matches!(self.child.try_wait(), Ok(None))
    }

    /// Returns whether [`Self::wait`] would kill the command now.
    pub(crate) fn is_overdue(&self) -> bool {
        self.started.elapsed() >= TIME_LIMIT
    }

    pub(crate) fn pid(&self) -> Pid {
        Pid::from_child(&self.child)
    }

    /// Sends a signal, unless the command has exited.
    pub fn signal(&mut self, signal: Signal) {
        if !self.has_exited() {
            kill_process(self.pid(), signal).expect("a child accepts signals");
        }
    }

    /// Waits for the command, and kills the command if it hangs.
    pub fn wait(self) -> Finished {
        self.wait_at_most(TIME_LIMIT)
    }

    /// Waits for the command, and kills the command once it has run for `limit`.
    pub fn wait_at_most(mut self, limit: Duration) -> Finished {
        while !self.has_exited() && self.started.elapsed() < limit {
            thread::sleep(EXIT_POLL);
        }
        let elapsed = self.started.elapsed();
        self.signal(Signal::KILL);
        Finished {
            description: self.description.clone(),
            code: self.child.wait().expect("the command has started").code(),
            out: read(&mut self.out),
            err: read(&mut self.err),
            elapsed,
        }
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        self.signal(Signal::KILL);
        let _ = self.child.wait();
    }
}

fn read(file: &mut fs::File) -> String {
    let mut bytes = Vec::new();
    let read = file.rewind().and_then(|()| file.read_to_end(&mut bytes));
    read.expect("the output is readable");
    String::from_utf8_lossy(&bytes).into_owned()
}

impl Finished {
    /// Asserts that the command has succeeded.
    #[track_caller]
    pub fn succeeded(self) -> Self {
        assert!(self.code == Some(0), "{self}");
        self
    }
}

impl fmt::Display for Finished {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.code {
            Some(code) => write!(f, "{} exited with {code}", self.description)?,
            None => write!(f, "{} was killed", self.description)?,
        }
        write!(f, " after {:.1?}:\n{}{}", self.elapsed, self.out, self.err)
    }
}
