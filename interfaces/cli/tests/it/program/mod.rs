//! Helpers that run the `anneal` binary, isolated from the developer's own settings.

pub(crate) mod commands;
pub(crate) mod pty;

use std::path::{Path, PathBuf};
use std::process::{Command, Output};

use anneal_test_support::{Daemon, client, isolated_command};
use tempfile::NamedTempFile;

/// Exit code and captured output of a finished command.
#[derive(Debug)]
pub(crate) struct CliOutput {
    /// The exit code, or -1 if the process was terminated by a signal.
    pub(crate) code: i32,
    pub(crate) stdout: String,
    /// Standard error, without lines that start with `LOCAL_MEMBER_NOTE`.
    pub(crate) stderr: String,
}

/// Prefix of the note that a member is listening on the default address. The note is filtered out
/// because a developer may be running such a member during the tests.
pub(crate) const LOCAL_MEMBER_NOTE: &str = "note: a member is running on this machine";

impl From<Output> for CliOutput {
    fn from(output: Output) -> Self {
        let stderr = String::from_utf8(output.stderr).expect("stderr is UTF-8");
        let lines = stderr.split_inclusive('\n');
        Self {
            code: output.status.code().unwrap_or(-1),
            stdout: String::from_utf8(output.stdout).expect("stdout is UTF-8"),
            stderr: lines
                .filter(|line| !line.starts_with(LOCAL_MEMBER_NOTE))
                .collect(),
        }
    }
}

/// Returns an isolated `Command` for the `anneal` binary, or for the client in `make client-test`.
pub(crate) fn command() -> Command {
    let mut command = client().map_or_else(server_command, isolated_command);
    // An apply leaves a record in its working directory, which must not be the checkout.
    command.current_dir(env!("CARGO_TARGET_TMPDIR"));
    command
}

/// Like [`command`], but never selects the client.
pub(crate) fn server_command() -> Command {
    isolated_command(env!("CARGO_BIN_EXE_anneal"))
}

/// Runs `anneal` to completion.
pub(crate) fn anneal(arguments: &[&str]) -> CliOutput {
    let output = command().args(arguments).output();
    output.expect("the binary starts").into()
}

/// Runs `anneal` to completion in `directory`.
pub(crate) fn anneal_in(directory: &Path, arguments: &[&str]) -> CliOutput {
    let output = command().current_dir(directory).args(arguments).output();
    output.expect("the binary starts").into()
}

/// A member process on a free port. The process is killed on drop.
pub(crate) struct Member {
    _process: Daemon,
    _log: NamedTempFile,
    pub(crate) address: String,
}

impl Member {
    /// Starts a member in `directory` with the given engine labels.
    pub(crate) fn start(directory: &Path, labels: &[&str]) -> Self {
        let labels = labels.iter().flat_map(|label| ["--label", label]);
        let mut serve = server_command();
        serve.args(["serve", "--data-dir", "data"]).args(labels);
        Self::spawn(serve.current_dir(directory))
    }

    /// Spawns the `serve` command with a `--listen` flag for a free port, and waits until the
    /// member is serving.
    pub(crate) fn spawn(serve: &mut Command) -> Self {
        let log = NamedTempFile::new().expect("a log file");
        let mut process = Daemon::spawn(serve.args(["--listen", "127.0.0.1:0"]), log.path());
        Self {
            address: process.wait_until_serving(),
            _process: process,
            _log: log,
        }
    }

    /// Runs a client command against this member.
    pub(crate) fn run_client(&self, arguments: &[&str]) -> CliOutput {
        anneal(&[&["--endpoints", &self.address], arguments].concat())
    }
}

/// Asserts that `text` matches the golden file `name`. If `BLESS` is set, overwrites the file
/// instead.
pub(crate) fn compare_with_golden(name: &str, text: &str) {
    let path: PathBuf = [env!("CARGO_MANIFEST_DIR"), "tests", "golden", name]
        .iter()
        .collect();
    if std::env::var_os("BLESS").is_some() {
        std::fs::write(&path, text).expect("the golden file can be written");
        return;
    }
    let committed = std::fs::read_to_string(&path).unwrap_or_default();
    if committed == text {
        return;
    }
    let line = committed
        .lines()
        .zip(text.lines())
        .position(|(old, new)| old != new)
        .unwrap_or_else(|| committed.lines().count().min(text.lines().count()));
    panic!(
        "{} differs at line {}:\n  committed: {}\n  actual:    {}\nIf the change is \
         intended, rerun with BLESS=1 to update the file.",
        path.display(),
        line + 1,
        committed.lines().nth(line).unwrap_or("(end of file)"),
        text.lines().nth(line).unwrap_or("(end of file)")
    );
}
