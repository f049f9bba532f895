//! Runs the real binary, away from the settings of whoever runs the tests.

use std::path::{Path, PathBuf};
use std::process::{Command, Output};

use anneal_test_support::{Daemon, isolated_command};
use tempfile::NamedTempFile;

/// How a run ended.
#[derive(Debug)]
pub(crate) struct Ended {
    /// The exit code; -1 when a signal ended it.
    pub(crate) code: i32,
    /// All of standard output.
    pub(crate) stdout: String,
    /// All of standard error.
    pub(crate) stderr: String,
}

/// How it is told that a member runs at the default address, as one may where tests are run.
pub(crate) const OF_A_MEMBER: &str = "note: a member runs on this machine";

impl From<Output> for Ended {
    fn from(output: Output) -> Self {
        let stderr = String::from_utf8(output.stderr).expect("messages are UTF-8");
        let lines = stderr.split_inclusive('\n');
        Self {
            code: output.status.code().unwrap_or(-1),
            stdout: String::from_utf8(output.stdout).expect("answers are UTF-8"),
            stderr: lines
                .filter(|line| !line.starts_with(OF_A_MEMBER))
                .collect(),
        }
    }
}

/// The binary, ready to be given arguments.
pub(crate) fn command() -> Command {
    isolated_command(env!("CARGO_BIN_EXE_anneal"))
}

/// Runs it with these arguments.
pub(crate) fn anneal(arguments: &[&str]) -> Ended {
    let output = command().args(arguments).output();
    output.expect("the binary starts").into()
}

/// Runs it in a directory.
pub(crate) fn anneal_in(directory: &Path, arguments: &[&str]) -> Ended {
    let output = command().current_dir(directory).args(arguments).output();
    output.expect("the binary starts").into()
}

/// A member on a free port, with labels; it ends with the value.
pub(crate) struct Member {
    _process: Daemon,
    _log: NamedTempFile,
    pub(crate) address: String,
}

impl Member {
    /// Starts it in this directory.
    pub(crate) fn start(directory: &Path, labels: &[&str]) -> Self {
        let labels = labels.iter().flat_map(|label| ["--label", label]);
        let mut serve = command();
        serve.args(["serve", "--data-dir", "data"]).args(labels);
        Self::run(serve.current_dir(directory))
    }

    /// Starts it by this command, which says everything but where it listens.
    pub(crate) fn run(serve: &mut Command) -> Self {
        let log = NamedTempFile::new().expect("a log file");
        let mut process = Daemon::spawn(serve.args(["--listen", "127.0.0.1:0"]), log.path());
        Self {
            address: process.wait_until_serving(),
            _process: process,
            _log: log,
        }
    }

    /// Runs a command that asks it.
    pub(crate) fn ask(&self, arguments: &[&str]) -> Ended {
        anneal(&[&["--endpoints", &self.address], arguments].concat())
    }
}

/// Holds a text against the committed one; with `BLESS` set, writes it.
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
        "{} differs from line {} on:\n  committed: {}\n  now:       {}\nIf that is meant, write it anew with BLESS=1.",
        path.display(),
        line + 1,
        committed.lines().nth(line).unwrap_or("(its end)"),
        text.lines().nth(line).unwrap_or("(its end)")
    );
}
