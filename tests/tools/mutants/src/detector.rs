//! Builds and runs the tests that must catch a mutant. Each run is limited by a timeout or by a
//! number of random simulation histories.

use std::{
    fmt,
    path::{Path, PathBuf},
    process::Stdio,
    str::FromStr,
    time::{Duration, Instant},
};

use rustix::process::{Pid, Signal, kill_process_group};
use tokio::{
    io::{AsyncRead, AsyncReadExt},
    process::{Child, Command},
};

/// Environment variable that sets the number of random histories in a simulation test.
const HISTORIES_VARIABLE: &str = "ANNEAL_SIM_SEEDS";
/// Timeout for a simulation test, including the time to report a failing history.
const SIMULATION_TIMEOUT: Duration = Duration::from_secs(900);
/// Maximum number of bytes of test output to keep. The end is truncated, because a failing
/// simulation prints the violated invariant first.
const MAX_OUTPUT_BYTES: usize = 4 << 20;

/// The tests that must catch a mutant: all tests in a Cargo target whose names contain `filter`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Detector {
    package: String,
    /// Name of an integration test target, or `lib`.
    target: String,
    filter: String,
}

impl FromStr for Detector {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let words: Vec<&str> = text.split_whitespace().collect();
        let [package, target, filter] = words[..] else {
            return Err(format!(
                "invalid test selector \"{text}\": expected PACKAGE TARGET TEST"
            ));
        };
        Ok(Self {
            package: package.to_owned(),
            target: target.to_owned(),
            filter: filter.to_owned(),
        })
    }
}

impl fmt::Display for Detector {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {} {}", self.package, self.target, self.filter)
    }
}

/// How long the tests may run before the injected bug counts as undetected.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum DetectionBudget {
    /// Number of random histories, instead of those that CI runs.
    Histories(u64),
    /// A timeout in seconds. The tests run with the seeds and sizes that they have in CI.
    Seconds(u64),
}

impl FromStr for DetectionBudget {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let invalid =
            || format!("invalid budget \"{text}\": expected \"N histories\" or \"N seconds\"");
        let (number, unit) = text.split_once(' ').ok_or_else(invalid)?;
        let number = number.parse().map_err(|_| invalid())?;
        match unit {
            "histories" => Ok(Self::Histories(number)),
            "seconds" => Ok(Self::Seconds(number)),
            _ => Err(invalid()),
        }
    }
}

impl fmt::Display for DetectionBudget {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Histories(count) => write!(f, "{count} histories"),
            Self::Seconds(count) => write!(f, "{count} s"),
        }
    }
}

/// The result of running the tests that should detect a mutant.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct DetectorOutcome {
    /// Failure message, or `None` if the tests passed.
    pub(super) failure: Option<String>,
    /// Number of random histories that ran, up to and including the failing history.
    pub(super) histories: Option<u64>,
    pub(super) elapsed: Duration,
}

/// A compiled test target.
pub(super) struct TestProgram {
    path: PathBuf,
    /// The working directory that the tests expect.
    package_dir: PathBuf,
}

impl Detector {
    /// Builds the tests in `tree`.
    pub(super) async fn build(
        &self,
        tree: &Path,
        target_dir: &Path,
    ) -> Result<TestProgram, String> {
        let mut command = Command::new("cargo");
        command.args(["test", "--locked", "--no-run", "--message-format=json"]);
        command.args([
            "--all-features",
            "-p",
            "anneal-test-features",
            "-p",
            &self.package,
        ]);
        match self.target.as_str() {
            "lib" => command.arg("--lib"),
            test => command.args(["--test", test]),
        };
        command.current_dir(tree);
        command.env("CARGO_INCREMENTAL", "1");
        command.env("CARGO_TARGET_DIR", target_dir);
        let (succeeded, stdout, errors) = run_with_timeout(command, Duration::MAX).await?;
        if !succeeded {
            return Err(format!(
                "failed to build {self}:\n{}\n{errors}",
                compiler_errors(&stdout)
            ));
        }
        executable(&stdout, &self.target)
            .ok_or_else(|| format!("{self}: cargo did not report a test executable"))
    }

    /// Runs the tests. A timeout counts as a test failure.
    pub(super) async fn run(
        &self,
        program: &TestProgram,
        budget: DetectionBudget,
    ) -> Result<DetectorOutcome, String> {
        let mut command = Command::new(&program.path);
        command.arg(&self.filter);
        // An end-to-end test builds the binaries that it runs.
        command.env("CARGO_INCREMENTAL", "1");
        command.env("ANNEAL_TEST_REPETITIONS", "short");
        command.env("ANNEAL_SIM_SHRINK", "0");
        command.env_remove(HISTORIES_VARIABLE);
        let timeout = match budget {
            DetectionBudget::Histories(count) => {
                command.env(HISTORIES_VARIABLE, count.to_string());
                SIMULATION_TIMEOUT
            }
            DetectionBudget::Seconds(seconds) => Duration::from_secs(seconds),
        };
        command.current_dir(&program.package_dir);
        let start = Instant::now();
        let (succeeded, stdout, errors) = run_with_timeout(command, timeout).await?;
        let elapsed = start.elapsed();
        let all = stdout + "\n" + &errors;
        if succeeded && !all.contains("test result: ok. ") {
            return Err(format!("{self} ran no tests:\n{all}"));
        }
        if succeeded && all.contains("test result: ok. 0 passed") {
            return Err(format!("{self}: no test matches the filter"));
        }
        let (found, histories) = match succeeded {
            true => (None, None),
            false if elapsed >= timeout => (Some(format!("timed out after {timeout:?}")), None),
            false => parse_failure(&all),
        };
        Ok(DetectorOutcome {
            failure: found,
            histories,
            elapsed,
        })
    }
}

/// Extracts the failure message and, for simulation tests, the number of histories from test
/// output.
fn parse_failure(all: &str) -> (Option<String>, Option<u64>) {
    let invariant = all.lines().find_map(|line| {
        let (_, line) = line.split_once("seed ")?;
        let (seed, invariant) = line
            .split_once(" breaks the law ")
            .or_else(|| line.split_once(" violates the invariant "))?;
        Some((seed.parse::<u64>().ok()?, invariant))
    });
    if let Some((seed, invariant)) = invariant {
        let invariant = invariant.trim_matches('"').to_owned();
        return (Some(invariant), Some(seed + 1));
    }
    let mut lines = all.lines();
    let panicked = lines.any(|line| line.contains("panicked at "));
    let message = lines.find(|line| panicked && !line.trim().is_empty());
    let test = all
        .lines()
        .find_map(|line| line.strip_prefix("test ")?.strip_suffix(" ... FAILED"));
    let message = match (test, message) {
        (Some(test), Some(message)) => format!("{test}: {}", message.trim()),
        (Some(one), None) | (None, Some(one)) => one.trim().to_owned(),
        (None, None) => "the tests failed without a message".to_owned(),
    };
    (Some(message), None)
}

fn compiler_errors(stdout: &str) -> String {
    let rendered = stdout.lines().filter_map(|line| {
        let message: serde_json::Value = serde_json::from_str(line).ok()?;
        let message = message.get("message")?;
        let error = message.get("level")?.as_str()? == "error";
        let rendered = message.get("rendered")?.as_str()?;
        error.then(|| rendered.to_owned())
    });
    rendered.collect::<Vec<_>>().join("\n")
}

fn executable(stdout: &str, target: &str) -> Option<TestProgram> {
    stdout.lines().find_map(|line| {
        let message: serde_json::Value = serde_json::from_str(line).ok()?;
        let built = message.get("target")?;
        let kind = built.get("kind")?.as_array()?.first()?.as_str()?;
        let named = match target {
            "lib" => kind == "lib",
            test => kind == "test" && built.get("name")?.as_str()? == test,
        };
        let executable = message.get("executable")?.as_str()?;
        let manifest = Path::new(message.get("manifest_path")?.as_str()?);
        let program = TestProgram {
            path: executable.into(),
            package_dir: manifest.parent()?.to_owned(),
        };
        named.then_some(program)
    })
}

/// Runs a command until exit or timeout, and returns `(succeeded, stdout, stderr)`.
async fn run_with_timeout(
    mut command: Command,
    timeout: Duration,
) -> Result<(bool, String, String), String> {
    let program = format!("{:?}", command.as_std().get_program());
    let failed = |error: std::io::Error| format!("{program}: {error}");
    command
        .process_group(0)
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped());
    let mut child = command.spawn().map_err(failed)?;
    let group = ProcessGroupGuard::new(&child);
    let (out, err) = (child.stdout.take(), child.stderr.take());
    let result = async {
        let (out, err, status) = tokio::join!(read_capped(out), read_capped(err), child.wait());
        Ok::<_, std::io::Error>((status?.success(), out?, err?))
    };
    let result = tokio::time::timeout(timeout, result).await;
    let result = match result {
        Ok(result) => result.map_err(failed),
        Err(_) => Ok((false, String::new(), String::new())),
    };
    drop(group);
    child.wait().await.map_err(failed)?;
    result
}

async fn read_capped(stream: Option<impl AsyncRead + Unpin>) -> std::io::Result<String> {
    let Some(mut stream) = stream else {
        return Ok(String::new());
    };
    let (mut all, mut piece) = (Vec::new(), vec![0; 64 << 10]);
    loop {
        let length = stream.read(&mut piece).await?;
        if length == 0 {
            return Ok(String::from_utf8_lossy(&all).into_owned());
        }
        let room = MAX_OUTPUT_BYTES.saturating_sub(all.len());
        all.extend(&piece[..length.min(room)]);
    }
}

/// Guard that kills a process group on drop.
struct ProcessGroupGuard(Option<Pid>);

impl ProcessGroupGuard {
    fn new(child: &Child) -> Self {
        let id = child.id().and_then(|id| i32::try_from(id).ok());
        Self(id.and_then(Pid::from_raw))
    }
}

impl Drop for ProcessGroupGuard {
    fn drop(&mut self) {
        if let Some(group) = self.0 {
            // An error means that all processes in the group have already exited.
            let _ = kill_process_group(group, Signal::KILL);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_violated_invariant_and_history_count() {
        let test_output = "noise\nseed 17 breaks the law \"no orphans\"\nkinds […]\n";
        assert_eq!(
            parse_failure(test_output),
            (Some("no orphans".into()), Some(18))
        );
    }

    #[test]
    fn parses_failed_test_name_and_panic_message() {
        let test_output = "test a::b ... FAILED\n\nthread 'a::b' panicked at x.rs:1:2:\nassertion failed: 1 == 2\n";
        let expected = "a::b: assertion failed: 1 == 2".to_owned();
        assert_eq!(parse_failure(test_output), (Some(expected), None));
    }

    #[tokio::test]
    async fn timeout_kills_whole_process_group() {
        let mut command = Command::new("sh");
        command.args(["-c", "sleep 3600 & sleep 3600"]);
        let start = Instant::now();
        let timeout = Duration::from_millis(100);
        let (succeeded, ..) = run_with_timeout(command, timeout)
            .await
            .expect("failed to start `sh`");
        assert!(!succeeded && start.elapsed() < anneal_test_support::TEST_TIMEOUT);
    }
}
