//! The benchmark environment: a fresh local cluster and a CLI to drive it.

use std::{
    fs, panic,
    path::Path,
    sync::atomic::{AtomicBool, Ordering},
    thread,
    time::{Duration, Instant},
};

use clap::{Args, builder::RangedU64ValueParser};
use serde_json::Value;

use anneal_test_harness::{Anneal, Build, Cluster, CommandOutput, Variables};

/// Minimum interval between polls. Each poll spawns a CLI process.
const MIN_POLL_INTERVAL: Duration = Duration::from_millis(5);
/// The poll interval is the elapsed time divided by this value, so long waits poll less often. This
/// keeps the overhead negligible and the timings accurate to 1%.
const POLL_INTERVAL_DIVISOR: u32 = 100;

static INTERRUPTED: AtomicBool = AtomicBool::new(false);

/// Requests that the running benchmark abort. The benchmark does so at its next CLI call, and then
/// stops the cluster members and removes their directories.
pub fn interrupt() {
    INTERRUPTED.store(true, Ordering::Relaxed);
}

/// Returns an argument parser that accepts only positive counts.
pub(super) fn at_least_one() -> RangedU64ValueParser<usize> {
    RangedU64ValueParser::new().range(1..)
}

/// Cluster size and timeout options shared by several benchmarks.
#[derive(Args, Clone, Debug)]
pub(super) struct ClusterFlags {
    /// Number of cluster members
    #[arg(long, default_value_t = 3)]
    members: usize,
    /// Timeout for each measurement, in seconds
    #[arg(long, default_value_t = 1_800)]
    time_limit: u64,
}

impl ClusterFlags {
    /// Creates options for a cluster of `members` members, with a per-measurement timeout in
    /// seconds.
    pub(super) fn new(members: usize, timeout_seconds: u64) -> Self {
        Self {
            members,
            time_limit: timeout_seconds,
        }
    }

    pub(super) fn count(&self) -> usize {
        self.members
    }
}

/// A running cluster and a CLI connected to all its members. Dropping the testbed stops the members
/// and removes their directories.
pub(super) struct Testbed {
    pub(super) cluster: Cluster,
    anneal: Anneal,
    /// Maximum duration of a single measurement.
    pub(super) timeout: Duration,
}

impl Testbed {
    pub(super) fn start(members: &ClusterFlags) -> Result<Self, String> {
        Self::with_size(members.members, members.time_limit)
    }

    /// Starts a cluster of `members` members, with the given timeout for each measurement.
    pub(super) fn with_size(members: usize, timeout_seconds: u64) -> Result<Self, String> {
        Self::with_variables(
            Variables::new(),
            &ClusterFlags::new(members, timeout_seconds),
        )
    }

    /// Starts a cluster whose members have the given OpenStack environment variables.
    pub(super) fn with_variables(
        openstack: Variables,
        members: &ClusterFlags,
    ) -> Result<Self, String> {
        Self::launch(members, |size| Cluster::start_with(openstack, size, &[]))
    }

    /// Starts a cluster with additional flags for `anneal serve`. Both the members and the CLI have
    /// the environment `variables`.
    pub(super) fn with_flags(
        variables: Variables,
        members: &ClusterFlags,
        flags: &[&str],
    ) -> Result<Self, String> {
        let start = |size| Cluster::start_with(variables.clone(), size, flags);
        let mut testbed = Self::launch(members, start)?;
        testbed.anneal = testbed.anneal.with_variables(variables);
        Ok(testbed)
    }

    /// Starts a cluster with TLS and an encryption key.
    pub(super) fn secure(members: &ClusterFlags) -> Result<Self, String> {
        Self::launch(members, |size| {
            Cluster::start_secure(Variables::new(), size, &[])
        })
    }

    /// Starts a cluster whose members and CLI are both from `build`.
    pub(super) fn of_build(build: &Build, members: &ClusterFlags) -> Result<Self, String> {
        Self::launch(members, |size| {
            Cluster::start_as(build.clone(), None, false, Variables::new(), size, &[])
        })
    }

    fn launch(
        members: &ClusterFlags,
        start: impl FnOnce(usize) -> Cluster,
    ) -> Result<Self, String> {
        check_interrupted()?;
        let ClusterFlags {
            members,
            time_limit: timeout_seconds,
        } = *members;
        let cluster = catch_panic(|| start(members))
            .map_err(|error| format!("failed to start {members} members: {error}"))?;
        Ok(Self {
            anneal: cluster.anneal().with_binary(&cluster.build.binary),
            cluster,
            timeout: Duration::from_secs(timeout_seconds),
        })
    }

    /// Returns the cluster's temporary directory.
    pub(super) fn dir(&self) -> &Path {
        self.cluster.dir()
    }

    /// Writes a template or patch to the file `name` in the CLI's working directory.
    pub(super) fn write_file(&self, name: &str, text: &str) -> Result<(), String> {
        let path = self.cluster.dir().join(name);
        fs::write(&path, text).map_err(|error| format!("{}: {error}", path.display()))
    }

    /// Runs a CLI command and returns its duration.
    pub(super) fn timed(&self, args: &[&str]) -> Result<Duration, String> {
        let start = Instant::now();
        self.run(&self.anneal, args)?;
        Ok(start.elapsed())
    }

    /// Runs a CLI command with `--wait` and returns its duration.
    pub(super) fn timed_with_wait(&self, args: &[&str]) -> Result<Duration, String> {
        let wait = format!("--wait={}s", self.timeout.as_secs());
        self.timed(&[args, &[&wait]].concat())
    }

    /// Submits the template `file` to `stack`, and returns the time until the change is committed.
    pub(super) fn timed_commit(&self, stack: &str, file: &str) -> Result<Duration, String> {
        check_interrupted()?;
        let start = Instant::now();
        let submitted = self.anneal.try_submit(&[stack, "-f", file]);
        submitted.map_err(|error| format!("anneal up {stack} -f {file}: {}", error.trim()))?;
        Ok(start.elapsed())
    }

    /// Runs a CLI command and returns its standard output.
    pub(super) fn text(&self, args: &[&str]) -> Result<String, String> {
        Ok(self.run(&self.anneal, args)?.out)
    }

    pub(super) fn json(&self, args: &[&str]) -> Result<Value, String> {
        self.run_json(&self.anneal, args)
    }

    /// Runs a CLI command against the member at `position` only, and returns the JSON output.
    pub(super) fn json_from(&self, position: usize, args: &[&str]) -> Result<Value, String> {
        self.run_json(&self.member(position), args)
    }

    fn member(&self, position: usize) -> Anneal {
        Anneal::against(self.cluster.members[position].address(), self.cluster.dir())
    }

    fn run_json(&self, anneal: &Anneal, args: &[&str]) -> Result<Value, String> {
        let output = self.run(anneal, &[args, &["-o", "json"]].concat())?;
        serde_json::from_str(&output.out)
            .map_err(|error| format!("anneal {}: {error}", args.join(" ")))
    }

    fn run(&self, anneal: &Anneal, args: &[&str]) -> Result<CommandOutput, String> {
        check_interrupted()?;
        let output = anneal.run(args);
        match output.code {
            0 => Ok(output),
            code => Err(format!(
                "anneal {}: exit {code}: {}",
                args.join(" "),
                output.err.trim()
            )),
        }
    }

    /// Polls `probe` until it returns a value. Also returns the time from `start` to the beginning
    /// of the successful poll.
    pub(super) fn poll_until<T>(
        &self,
        condition: &str,
        start: Instant,
        mut probe: impl FnMut() -> Result<Option<T>, String>,
    ) -> Result<(T, Duration), String> {
        loop {
            check_interrupted()?;
            // Take the time before polling so that the poll's own latency is not measured.
            let polled_at = start.elapsed();
            if let Some(output) = probe()? {
                return Ok((output, polled_at));
            }
            if start.elapsed() > self.timeout {
                return Err(format!(
                    "timed out after {} s waiting until {condition}",
                    self.timeout.as_secs()
                ));
            }
            thread::park_timeout(MIN_POLL_INTERVAL.max(start.elapsed() / POLL_INTERVAL_DIVISOR));
        }
    }

    /// Waits for a stack to converge and returns the time since `start`.
    pub(super) fn wait_converged(&self, stack: &str, start: Instant) -> Result<Duration, String> {
        let ((), elapsed) = self.poll_until(&format!("{stack} converges"), start, || {
            let shown = self.json(&["stack", "show", stack])?;
            match shown["status"].as_str() {
                Some("converged") => Ok(Some(())),
                Some("failed") => Err(format!("{stack} failed: {}", shown["reason"])),
                _ => Ok(None),
            }
        })?;
        Ok(elapsed)
    }

    /// Waits for a stack to be deleted and returns the time since `start`.
    pub(super) fn wait_deleted(&self, stack: &str, start: Instant) -> Result<Duration, String> {
        let ((), elapsed) = self.poll_until(&format!("{stack} is deleted"), start, || {
            let listed = self.json(&["stack", "list"])?;
            let stacks = listed
                .as_array()
                .ok_or("`stack list` did not return a JSON array")?;
            Ok(stacks.iter().all(|it| it["name"] != stack).then_some(()))
        })?;
        Ok(elapsed)
    }
}

/// Returns the arguments that create or update `stack` from the template `file`. The command
/// computes no plan and reads no existing object, so that only the change is measured.
pub(super) fn up<'a>(stack: &'a str, file: &'a str) -> [&'a str; 5] {
    ["up", stack, "-f", file, "--no-refresh"]
}

/// Returns `true` if [`interrupt`] has been called.
pub(super) fn is_interrupted() -> bool {
    INTERRUPTED.load(Ordering::Relaxed)
}

pub(super) fn check_interrupted() -> Result<(), String> {
    if is_interrupted() {
        Err("interrupted".to_owned())
    } else {
        Ok(())
    }
}

/// Runs `f` and converts a harness panic into an error, so that the user sees a message instead of
/// a backtrace.
pub(super) fn catch_panic<T>(f: impl FnOnce() -> T) -> Result<T, String> {
    let hook = panic::take_hook();
    panic::set_hook(Box::new(|_| {}));
    let result = panic::catch_unwind(panic::AssertUnwindSafe(f));
    panic::set_hook(hook);
    result.map_err(|panic| match panic.downcast::<String>() {
        Ok(text) => *text,
        Err(panic) => panic.downcast_ref::<&str>().map_or_else(
            || "panicked with a non-string payload".to_owned(),
            |&text| text.to_owned(),
        ),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn catch_panic_returns_panic_message() {
        assert_eq!(catch_panic(|| 3), Ok(3));
        assert_eq!(
            catch_panic(|| panic!("no {}", "port")),
            Err::<(), _>("no port".to_owned())
        );
    }
}
