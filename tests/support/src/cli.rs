//! Runs the `anneal` command as a user would.

use std::{
    path::{Path, PathBuf},
    process::{Command, Output, Stdio},
};

use serde_json::Value;

use crate::{Variables, binary, client};

/// Environment variables that would change which cluster the command contacts or how it formats
/// output.
const USER_SETTINGS: [&str; 14] = [
    "ANNEAL_CONFIG",
    "ANNEAL_ENDPOINTS",
    "ANNEAL_STATE_DIR",
    "ANNEAL_NAMESPACE",
    "ANNEAL_LOG",
    "ANNEAL_BY",
    "ANNEAL_MAX_RESOURCES",
    "ANNEAL_MAX_NESTING",
    "ANNEAL_PROGRESS_INTERVAL",
    "ANNEAL_TLS_CA",
    "ANNEAL_TLS_CERT",
    "ANNEAL_TLS_KEY",
    "COLUMNS",
    "RUST_BACKTRACE",
];

/// Returns a command for `program` that inherits neither standard input nor the user's Anneal
/// environment variables.
pub fn isolated_command(program: impl AsRef<Path>) -> Command {
    let mut command = Command::new(program.as_ref());
    command.stdin(Stdio::null());
    for variable in USER_SETTINGS {
        command.env_remove(variable);
    }
    // Progress lines would make the output depend on the load of the machine.
    command.env("ANNEAL_PROGRESS_INTERVAL", "0");
    command
}

/// Runs `anneal` commands with a fixed working directory and fixed endpoints.
#[derive(Clone, Debug)]
pub struct Anneal {
    /// The CLI to run instead of the current build.
    binary: Option<PathBuf>,
    dir: PathBuf,
    endpoints: Option<String>,
    /// Additional environment variables, such as credentials.
    variables: Variables,
}

/// Output and exit code of a command.
#[derive(Debug)]
pub struct CommandOutput {
    /// The exit code, or -1 if the process was terminated by a signal.
    pub code: i32,
    /// Standard output.
    pub out: String,
    /// Standard error.
    pub err: String,
}

impl CommandOutput {
    /// Returns whether a command that changes a stack has committed its change.
    ///
    /// `--wait=0` usually times out (4), but a stack can converge (0), fail (3) or receive a newer
    /// revision (5) first.
    pub fn is_committed(&self) -> bool {
        matches!(self.code, 0 | 3..=5)
    }

    fn describe(&self) -> String {
        format!("exit {}: {}{}", self.code, self.out, self.err)
    }
}

impl From<Output> for CommandOutput {
    fn from(output: Output) -> Self {
        Self {
            code: output.status.code().unwrap_or(-1),
            out: String::from_utf8_lossy(&output.stdout).into_owned(),
            err: String::from_utf8_lossy(&output.stderr).into_owned(),
        }
    }
}

impl Anneal {
    /// Creates a runner that uses the local state in `dir` instead of a remote cluster.
    pub fn in_dir(dir: &Path) -> Self {
        Self {
            binary: None,
            dir: dir.to_owned(),
            endpoints: None,
            variables: Variables::new(),
        }
    }

    /// Creates a runner that connects to `endpoints` (comma-separated `HOST:PORT`) and runs in
    /// `dir`.
    pub fn against(endpoints: &str, dir: &Path) -> Self {
        Self {
            binary: client(),
            dir: dir.to_owned(),
            endpoints: Some(endpoints.to_owned()),
            variables: Variables::new(),
        }
    }

    /// Sets additional environment variables, such as credentials.
    #[must_use]
    pub fn with_variables(mut self, variables: Variables) -> Self {
        self.variables = variables;
        self
    }

    /// Selects the CLI of another build.
    #[must_use]
    pub fn with_binary(mut self, binary: &Path) -> Self {
        self.binary = Some(binary.to_owned());
        self
    }

    /// Builds the command without running it.
    pub fn command(&self, args: &[&str]) -> Command {
        let mut command = isolated_command(self.binary.as_deref().unwrap_or_else(|| binary()));
        command
            .args(args)
            .current_dir(&self.dir)
            .env("NO_COLOR", "1")
            .envs(self.variables.iter().cloned());
        if let Some(endpoints) = &self.endpoints {
            command.env("ANNEAL_ENDPOINTS", endpoints);
        }
        command
    }

    /// Runs the command to completion.
    pub fn run(&self, args: &[&str]) -> CommandOutput {
        let output = self.command(args).output();
        output.expect("the binary starts").into()
    }

    /// Builds an `anneal up` with `args` that exits as soon as its change is committed.
    pub fn submit_command(&self, args: &[&str]) -> Command {
        self.command(&[&["up", "--no-refresh", "--wait=0"], args].concat())
    }

    /// Submits a template without waiting for the stack. On failure, the error holds the command's
    /// output.
    pub fn try_submit(&self, args: &[&str]) -> Result<CommandOutput, String> {
        let output = self.submit_command(args).output();
        let output = CommandOutput::from(output.expect("the binary starts"));
        if !output.is_committed() {
            return Err(output.describe());
        }
        Ok(output)
    }

    /// Submits a template without waiting for the stack, and asserts that the change is committed.
    #[track_caller]
    pub fn submit(&self, args: &[&str]) -> CommandOutput {
        match self.try_submit(args) {
            Ok(output) => output,
            Err(error) => panic!("anneal up {}\n{error}", args.join(" ")),
        }
    }

    /// Runs the command and asserts that it succeeds.
    pub fn ok(&self, args: &[&str]) -> CommandOutput {
        let output = self.run(args);
        assert_eq!(
            output.code,
            0,
            "anneal {}\n{}{}",
            args.join(" "),
            output.out,
            output.err
        );
        output
    }

    /// Runs the command with `-o json`. On failure, the error holds the command's output.
    pub fn json(&self, args: &[&str]) -> Result<Value, String> {
        let output = self.run(&[args, &["-o", "json"]].concat());
        if output.code != 0 {
            return Err(output.describe());
        }
        serde_json::from_str(&output.out).map_err(|e| format!("{e} in {}", output.out))
    }
}
