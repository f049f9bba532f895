//! Tests for crashes in the log writer and for log corruption.
//!
//! After a restart, the member must either have every acknowledged write or report the loss and
//! refuse to start.

use std::{os::unix::process::ExitStatusExt, path::Path, process::Stdio, time::Duration};

use anneal_test_harness::{
    Anneal, CommandOutput, Damage, Launch, MemberProcess, TEST_TIMEOUT, Wal, eventually,
    failpoints, poll,
};
use rustix::process::Signal;
use tempfile::TempDir;

/// Failpoints on the write path of the log.
const LOG_POINTS: [&str; 4] = [
    "log_before_write",
    "log_before_flush",
    "log_before_watermark",
    "log_before_answer",
];

/// Number of write batches that the Raft log completes before the failpoint crashes the member.
/// Large enough that some changes are acknowledged before the crash.
const GROUPS: u32 = 40;

/// Number of changes to submit. The failpoint crashes the member after `GROUPS` log writes, and
/// this many changes always need more writes than that.
const CHANGES: usize = 200;

/// Time for a client to read the response of a member that has since died. Without a response, the
/// client would keep trying to reconnect for much longer.
const CLIENT_GRACE: Duration = Duration::from_secs(2);

/// A single-member cluster and the names of the stacks whose creation was acknowledged.
struct CrashScenario {
    dir: TempDir,
    member: MemberProcess,
    acknowledged: Vec<String>,
}

impl CrashScenario {
    fn start(points: &str) -> Self {
        Self::start_with_flags(points, &[])
    }

    fn start_with_flags(points: &str, flags: &[&str]) -> Self {
        let dir = TempDir::with_prefix("anneal-test-").expect("a temporary directory");
        std::fs::write(dir.path().join("empty.yaml"), TEMPLATE).expect("a template");
        let launch = Launch::new(dir.path().join("member")).with_flags(flags);
        Self {
            dir,
            member: MemberProcess::start_with_failpoints(launch, points),
            acknowledged: Vec::new(),
        }
    }

    fn anneal(&self) -> Anneal {
        Anneal::against(self.member.address(), self.dir.path())
    }

    /// Returns the client's error unless the create is acknowledged.
    fn create(&mut self, name: &str) -> Result<(), String> {
        let create = [name, "-f", "empty.yaml", "--yes", "--timeout", "5s"];
        let mut command = self.anneal().submit_command(&create);
        let client = command.stdout(Stdio::null()).stderr(Stdio::piped()).spawn();
        let mut client = client.expect("the binary starts");
        let mut has_ended = || client.try_wait().expect("a child").is_some();
        let _ = poll(TEST_TIMEOUT, || has_ended() || self.member.has_exited());
        let _ = poll(CLIENT_GRACE, has_ended);
        client.kill().expect("a child");
        let output = CommandOutput::from(client.wait_with_output().expect("a child"));
        output.is_committed().then_some(()).ok_or(output.err)
    }

    /// Creates up to `limit` uniquely named stacks in sequence, and stops early if the member
    /// exits.
    fn create_stacks(&mut self, prefix: &str, limit: usize) {
        eventually("the member responds", TEST_TIMEOUT, || {
            match self.create("first") {
                Err(error) if !self.member.has_exited() => Err(error),
                _ => Ok(()),
            }
        });
        for n in 0..limit {
            let name = format!("{prefix}{n}");
            if self.create(&name).is_ok() {
                self.acknowledged.push(name);
            } else if self.member.has_exited() {
                return;
            }
        }
    }

    fn assert_killed_by_failpoint(&mut self) {
        let status = eventually("the member dies", TEST_TIMEOUT, || {
            self.member
                .exit_status()
                .ok_or_else(|| "still running".to_owned())
        });
        assert_eq!(status.signal(), Some(Signal::KILL.as_raw()), "{status}");
        assert!(
            !self.acknowledged.is_empty(),
            "the member crashed before acknowledging a write"
        );
    }

    /// Restarts the member and asserts that every acknowledged stack exists.
    fn assert_restarts_without_loss(&mut self) {
        self.member.restart();
        let listed = eventually("the member serves again", TEST_TIMEOUT, || {
            self.anneal().json(&["stack", "list"])
        });
        let listed = listed.to_string();
        for name in &self.acknowledged {
            assert!(
                listed.contains(&format!("\"{name}\"")),
                "{name} of {listed}"
            );
        }
    }

    /// Restarts the member and asserts that it exits, telling the operator to remove it from the
    /// cluster.
    fn assert_refuses_to_start(&mut self) {
        self.member.restart();
        let status = eventually("the member exits", TEST_TIMEOUT, || {
            self.member
                .exit_status()
                .ok_or_else(|| "still running".to_owned())
        });
        let log = self.member.log();
        assert_eq!(status.code(), Some(1), "{log}");
        assert!(log.contains("remove this one from the cluster"), "{log}");
    }

    fn data_dir(&self) -> &Path {
        self.member.data_dir()
    }
}

/// An empty template, which converges without an engine.
const TEMPLATE: &str = "heat_template_version: 2021-04-16\nresources: {}\n";

fn crash_at(point: &str) -> CrashScenario {
    failpoints().expect("anneal is built with the `failpoints` feature, as in `make test`");
    let mut scenario = CrashScenario::start(&format!("{point}={GROUPS}*off->return(die)"));
    scenario.create_stacks("s", CHANGES);
    scenario.assert_killed_by_failpoint();
    scenario
}

#[test]
fn crash_in_log_writer_loses_no_acknowledged_write() {
    for point in LOG_POINTS {
        let mut scenario = crash_at(point);
        scenario.assert_restarts_without_loss();
        let before = scenario.acknowledged.len();
        scenario.create_stacks("after", 3);
        assert_eq!(scenario.acknowledged.len(), before + 3, "{point}");
    }
}

#[test]
fn torn_unflushed_write_is_discarded() {
    let mut scenario = crash_at("log_before_flush");
    let torn = Wal::newest_of(scenario.data_dir()).and_then(|wal| wal.tear_last());
    torn.expect("a log to tear");
    scenario.assert_restarts_without_loss();
}

#[test]
fn corruption_in_flushed_log_prevents_startup() {
    for damage in [Damage::Flipped, Damage::Endless, Damage::CutOff] {
        let mut scenario = CrashScenario::start("");
        scenario.create_stacks("s", 5);
        scenario.member.kill();
        let damaged = Wal::newest_of(scenario.data_dir()).and_then(|mut wal| wal.damage(damage));
        damaged.expect("a log to damage");
        scenario.assert_refuses_to_start();
    }
}

#[test]
fn partially_removed_checkpoint_does_not_prevent_startup() {
    let short_log = ["--log-checkpoint-entries=20", "--log-keep-entries=5"];
    let mut scenario =
        CrashScenario::start_with_flags("checkpoint_half_removed=return(die)", &short_log);
    scenario.create_stacks("s", CHANGES);
    scenario.assert_killed_by_failpoint();
    scenario.assert_restarts_without_loss();
}
