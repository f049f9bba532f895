//! Crash recovery tests. After a kill, a full disk or log corruption, a member either has every
//! acknowledged entry or refuses to start with an error.

use std::{
    collections::BTreeMap,
    fs::{self, File, OpenOptions},
    io::{BufRead, BufReader, Write},
    os::unix::fs::FileExt,
    path::{Path, PathBuf},
    process::{Child, Command, Stdio},
    time::Instant,
};

use crate::cluster::{
    FIRST_FAKE_MEMBER, config, propose, register, small_log, start, until_leading, until_voters,
};
use anneal_node::{Member, replica::Replica};
use anneal_provider::Registry;
use anneal_statemachine::{outcome::Outcome, view::EngineView};
use anneal_test_support::{TEST_TIMEOUT, eventually_async};
use rustix::process::{Pid, Signal, kill_process};

/// Environment variable that passes the data directory to the child process.
const DIRECTORY_VAR: &str = "ANNEAL_TEST_MEMBER_DIRECTORY";
/// Environment variable that makes the child process take frequent checkpoints.
const CHECKPOINTS_VAR: &str = "ANNEAL_TEST_MEMBER_CHECKPOINTS";
/// Number of fake engines that the commands register.
const ENGINES: u64 = 40;
/// Number of times that the child process is killed.
const ROUNDS: u64 = 6;

/// Entry point of the child process, which proposes commands until killed and prints each
/// acknowledged value.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "entry point of a child process"]
async fn member_process() {
    let directory = std::env::var(DIRECTORY_VAR).expect("the parent test sets the variable");
    let mut config = config(Path::new(&directory), &[]);
    if std::env::var(CHECKPOINTS_VAR).is_ok() {
        config.replica.limits = small_log();
    }
    let member = start(config).await;
    until_leading(member.replica()).await;
    let work = async {
        let begin = newest_value(member.replica()) + 1;
        for value in begin..=u64::MAX {
            let command = register(value % ENGINES, &value.to_string());
            if !matches!(
                member.replica().propose(command).await,
                Ok(Outcome::Registered(_))
            ) {
                // The failure is fatal. The other `select!` branch prints the reason.
                std::future::pending::<()>().await;
            }
            println!("acknowledged {value}");
        }
    };
    tokio::select! {
        () = work => {}
        reason = member.failed() => {
            eprintln!("this member has failed: {reason}");
            std::process::exit(3);
        }
    }
}

fn values(replica: &Replica) -> BTreeMap<u64, u64> {
    replica.read(|state| {
        let value = |engine: EngineView<'_>| {
            let value = engine
                .row
                .address
                .parse()
                .expect("the addresses here are numbers");
            (engine.engine.member - FIRST_FAKE_MEMBER, value)
        };
        let fake = |engine: &EngineView<'_>| engine.engine.member >= FIRST_FAKE_MEMBER;
        state.engines().filter(fake).map(value).collect()
    })
}

fn newest_value(replica: &Replica) -> u64 {
    values(replica).into_values().max().unwrap_or(0)
}

/// A child process that is killed on drop, even if the test panics.
struct KillOnDrop(Child);

impl Drop for KillOnDrop {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

fn spawn(directory: &Path, limit_blocks: Option<u64>) -> KillOnDrop {
    let this = std::env::current_exe().unwrap();
    let limit = limit_blocks.map_or("unlimited".into(), |blocks| blocks.to_string());
    let script = format!(
        "trap '' XFSZ; ulimit -f {limit}; exec \"$0\" restart::member_process \
         --exact --ignored --nocapture"
    );
    let mut command = Command::new("sh");
    if limit_blocks.is_none() {
        command.env(CHECKPOINTS_VAR, "");
    }
    let child = command
        .args(["-c", &script, this.to_str().unwrap()])
        .env(DIRECTORY_VAR, directory)
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    KillOnDrop(child)
}

/// Collects the acknowledged values until the process exits. Kills the process after `kill_after`
/// values, if set.
fn acknowledged(process: &mut KillOnDrop, kill_after: Option<usize>) -> Vec<u64> {
    let lines = BufReader::new(process.0.stdout.take().unwrap()).lines();
    let mut values = Vec::new();
    for line in lines {
        let line = line.unwrap();
        // The test harness may print a prefix on the same line.
        let Some((_, value)) = line.rsplit_once("acknowledged ") else {
            continue;
        };
        values.push(value.parse().unwrap());
        if kill_after == Some(values.len()) {
            let pid = Pid::from_child(&process.0);
            kill_process(pid, Signal::KILL).unwrap();
        }
    }
    process.0.wait().unwrap();
    values
}

/// Asserts that no acknowledged write was lost. `last` is the last acknowledged value. The replica
/// may also hold `last + 1`, which may have been in flight when the process was killed.
fn assert_recovered(replica: &Replica, last: u64) {
    let newest = newest_value(replica);
    assert!(
        newest == last || newest == last + 1,
        "acknowledged {last}, found {newest}"
    );
    let expected = |engine| (1..=newest).rev().find(|value| value % ENGINES == engine);
    let found = values(replica);
    for engine in 0..ENGINES {
        assert_eq!(
            found.get(&engine).copied(),
            expected(engine),
            "engine {engine}"
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn repeated_kills_lose_no_acknowledged_entry() {
    let directory = tempfile::tempdir().unwrap();
    let mut last = 0;
    for round in 0..ROUNDS {
        // Vary the kill point to hit writes, gaps between writes, and checkpoints.
        let after = usize::try_from(20 + 37 * round).unwrap();
        let mut process = spawn(directory.path(), None);
        let values = acknowledged(&mut process, Some(after));
        assert!(
            values.len() >= after,
            "the process exited before the kill: {values:?}"
        );
        assert!(
            values[0] == last + 1 || values[0] == last + 2,
            "{} after {last}",
            values[0]
        );
        last = *values.last().unwrap();
    }
    let member = start(config(directory.path(), &[])).await;
    until_leading(member.replica()).await;
    assert_recovered(member.replica(), last);

    // A new member that replicates from the recovered member must reach an identical state.
    let other = tempfile::tempdir().unwrap();
    let address = member.address().to_owned();
    let second = start(config(other.path(), &[&address])).await;
    until_voters(member.replica(), 2).await;
    let replicated = |member: &Member| {
        let replica = member.replica();
        replica.read(|state| format!("{:?}", state.replicated()))
    };
    // The leader can still append entries of its own, so a single comparison could race with one.
    eventually_async("both members have the same state", async || {
        let states = [replicated(&member), replicated(&second)];
        (states[0] == states[1])
            .then_some(())
            .ok_or(states.join("\n"))
    })
    .await;
    second.shutdown().await.unwrap();
    member.shutdown().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn full_disk_exits_with_clear_error_and_loses_no_data() {
    let directory = tempfile::tempdir().unwrap();
    let mut process = spawn(directory.path(), Some(2048));
    let began = Instant::now();
    let values = acknowledged(&mut process, None);
    let mut output = String::new();
    let mut stderr = process.0.stderr.take().unwrap();
    std::io::Read::read_to_string(&mut stderr, &mut output).unwrap();
    assert!(output.contains("this member has failed: "), "{output}");
    assert!(output.contains("File too large"), "{output}");
    assert!(began.elapsed() < TEST_TIMEOUT);
    let last = values
        .last()
        .copied()
        .expect("some commands should succeed before the disk fills");

    let member = start(config(directory.path(), &[])).await;
    until_leading(member.replica()).await;
    assert_recovered(member.replica(), last);
    member.shutdown().await.unwrap();
}

/// Commits 30 commands in `directory` and returns the path of the RocksDB write-ahead log that
/// holds them.
async fn populate_log(directory: &Path) -> PathBuf {
    let member = start(config(directory, &[])).await;
    until_leading(member.replica()).await;
    for value in 1..=30 {
        propose(&[&member], register(value % ENGINES, &value.to_string())).await;
    }
    member.shutdown().await.unwrap();
    let logs = fs::read_dir(directory.join("raft")).unwrap();
    let logs = logs.map(|entry| entry.unwrap().path());
    let logs = logs.filter(|path| path.extension().is_some_and(|extension| extension == "log"));
    logs.max_by_key(|path| fs::metadata(path).unwrap().len())
        .expect("RocksDB keeps a log")
}

async fn start_error(directory: &Path) -> String {
    let started = crate::cluster::try_start(config(directory, &[]), Registry::empty()).await;
    started
        .err()
        .expect("the start should fail on a corrupt log")
        .to_string()
}

#[tokio::test(flavor = "multi_thread")]
async fn torn_write_is_discarded() {
    let directory = tempfile::tempdir().unwrap();
    let log = populate_log(directory.path()).await;
    // Simulate a torn write: the header of a 4096-byte record, followed by only a few bytes.
    let mut torn = OpenOptions::new().append(true).open(&log).unwrap();
    torn.write_all(&[1, 2, 3, 4, 0, 16, 1, 7, 7, 7, 7, 7])
        .unwrap();
    let member = start(config(directory.path(), &[])).await;
    until_leading(member.replica()).await;
    assert_recovered(member.replica(), 30);
    member.shutdown().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn truncation_of_acknowledged_entries_is_detected() {
    let directory = tempfile::tempdir().unwrap();
    let log = populate_log(directory.path()).await;
    let file = OpenOptions::new().write(true).open(&log).unwrap();
    let length = file.metadata().unwrap().len();
    file.set_len(length * 2 / 3).unwrap();
    let error = start_error(directory.path()).await;
    assert!(
        error.contains("this member has acknowledged entries up to"),
        "{error}"
    );
    assert!(
        error.contains("remove this one from the cluster"),
        "{error}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn bit_flip_in_log_is_detected() {
    let directory = tempfile::tempdir().unwrap();
    let log = populate_log(directory.path()).await;
    let file = File::options().read(true).write(true).open(&log).unwrap();
    let middle = file.metadata().unwrap().len() / 2;
    let mut byte = [0];
    file.read_exact_at(&mut byte, middle).unwrap();
    file.write_all_at(&[byte[0] ^ 1], middle).unwrap();
    let error = start_error(directory.path()).await;
    assert!(error.contains("is corrupt"), "{error}");
}

#[tokio::test(flavor = "multi_thread")]
async fn lost_state_is_rebuilt_from_checkpoint_and_log() {
    let directory = tempfile::tempdir().unwrap();
    let mut small = config(directory.path(), &[]);
    small.replica.limits = small_log();
    let member = start(small).await;
    until_leading(member.replica()).await;
    for value in 1..=150 {
        propose(&[&member], register(value % ENGINES, &value.to_string())).await;
    }
    eventually_async("the log is purged", async || {
        (member.replica().cluster().purged_index > 50).then_some(())
    })
    .await;
    member.shutdown().await.unwrap();
    fs::remove_dir_all(directory.path().join("state")).unwrap();
    let member = start(config(directory.path(), &[])).await;
    until_leading(member.replica()).await;
    assert_recovered(member.replica(), 150);
    member.shutdown().await.unwrap();
    // Without the checkpoint, the purged entries cannot be recovered.
    fs::remove_dir_all(directory.path().join("state")).unwrap();
    fs::remove_dir_all(directory.path().join("checkpoints")).unwrap();
    let error = start_error(directory.path()).await;
    assert!(
        error.contains("the stored state ends at entry 0"),
        "{error}"
    );
}
