//! Stress test for concurrent log purging, applying and checkpoint installation.
//!
//! Three members accept proposals at the maximum rate and purge their logs as early as possible,
//! while one member repeatedly restarts behind the start of the log. This workload has crashed
//! openraft before (<https://github.com/databendlabs/openraft/issues/2116>).
//!
//! Runs for a few seconds by default. For a longer run, set `ANNEAL_STORM_SECONDS=150` or use `make
//! storm STORM=150`.

use std::{
    path::Path,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
    time::{Duration, Instant},
};

use anneal_node::{Member, replica::LogLimits, replica::ProposeError};
use anneal_test_support::{TEST_TIMEOUT, eventually_async, free_address, repetitions};
use tokio::task::JoinSet;

use crate::cluster::{FIRST_FAKE_MEMBER, config, register, start, until_leading, until_voters};

/// Number of concurrent proposals.
const PROPOSERS: u64 = 256;

/// Number of entries to commit while a member is stopped. The log retains fewer entries than this,
/// so the member must catch up from a checkpoint.
const MISSED_ENTRIES: u64 = 4 * CHECKPOINT_ENTRIES;

/// Number of log entries between checkpoints. After each checkpoint, the log is purged down to
/// `CHECKPOINT_ENTRIES / 10` entries.
const CHECKPOINT_ENTRIES: u64 = 300;

/// Maximum number of restarts while waiting for a checkpoint to be installed.
const MAX_RESTARTS: u64 = 20;

fn limits() -> LogLimits {
    LogLimits {
        checkpoint_bytes: u64::MAX,
        checkpoint_entries: CHECKPOINT_ENTRIES,
        keep_entries: CHECKPOINT_ENTRIES / 10,
        keep_bytes: u64::MAX,
    }
}

async fn member(directory: &Path, listen: &str, join: &[&str]) -> Member {
    let mut config = config(directory, join);
    config.listen = Some(listen.to_owned());
    config.replica.limits = limits();
    start(config).await
}

/// Proposes commands until `stop` is set, counting the accepted proposals.
async fn propose_until_stopped(
    proposer: u64,
    members: [Arc<Member>; 2],
    stop: Arc<AtomicBool>,
    accepted: Arc<AtomicU64>,
) {
    let (mut value, mut target) = (0_u64, 0);
    while !stop.load(Ordering::Relaxed) {
        value += 1;
        let command = register(proposer, &value.to_string());
        match members[target].replica().propose(command).await {
            Ok(_) => {
                accepted.fetch_add(1, Ordering::Relaxed);
            }
            Err(ProposeError::Stopped(reason)) => panic!("the leader has died: {reason}"),
            // Leadership has moved, or an election is in progress.
            Err(_) => {
                target = 1 - target;
                tokio::time::sleep(Duration::from_millis(20)).await;
            }
        }
    }
}

/// Returns whether both members have the same engine registrations. Each of the `PROPOSERS` tasks
/// registers its own fake engine.
fn have_same_state(one: &Member, other: &Member) -> bool {
    let of = |member: &Member| {
        member.replica().read(|state| {
            let rows = (0..PROPOSERS).map(|proposer| {
                let found = state.engine(FIRST_FAKE_MEMBER + proposer);
                found.map(|found| (found.engine, found.row.address.clone()))
            });
            rows.collect::<Vec<_>>()
        })
    };
    of(one) == of(other)
}

#[tokio::test(flavor = "multi_thread")]
async fn members_survive_concurrent_purge_apply_and_install() {
    let seconds = std::env::var("ANNEAL_STORM_SECONDS");
    let seconds = seconds.map_or(repetitions(3, 10), |value| value.parse().expect("seconds"));
    let directories: Vec<_> = (0..3).map(|_| tempfile::tempdir().unwrap()).collect();
    let first = Arc::new(member(directories[0].path(), &free_address(), &[]).await);
    until_leading(first.replica()).await;
    let address = first.address().to_owned();
    let second = Arc::new(member(directories[1].path(), &free_address(), &[&address]).await);
    let mut third = member(directories[2].path(), &free_address(), &[&address]).await;
    until_voters(first.replica(), 3).await;

    let (stop, accepted) = (
        Arc::new(AtomicBool::new(false)),
        Arc::new(AtomicU64::new(0)),
    );
    let mut proposers = JoinSet::new();
    for proposer in 0..PROPOSERS {
        let members = [Arc::clone(&first), Arc::clone(&second)];
        proposers.spawn(propose_until_stopped(
            proposer,
            members,
            Arc::clone(&stop),
            Arc::clone(&accepted),
        ));
    }
    let began = Instant::now();
    let (mut restarts, mut installed) = (0, 0);
    // A slow machine may need longer than `seconds` to install the first checkpoint.
    while began.elapsed() < Duration::from_secs(seconds)
        || (installed == 0 && restarts < MAX_RESTARTS)
    {
        let address = third.address().to_owned();
        third.shutdown().await.unwrap();
        let missed_from = accepted.load(Ordering::Relaxed);
        eventually_async("the remaining members make progress", async || {
            (accepted.load(Ordering::Relaxed) >= missed_from + MISSED_ENTRIES).then_some(())
        })
        .await;
        let behind = first.replica().cluster().purged_index;
        third = member(directories[2].path(), &address, &[]).await;
        restarts += 1;
        let caught_up =
            eventually_async("the restarted member catches up under load", async || {
                for member in [&*first, &*second, &third] {
                    let failed = tokio::time::timeout(Duration::ZERO, member.failed()).await;
                    assert!(failed.is_err(), "a member has died: {failed:?}");
                }
                let cluster = third.replica().cluster();
                (cluster.applied_index > behind).then_some(cluster.checkpoint_index >= behind)
            })
            .await;
        installed += u64::from(caught_up);
    }
    stop.store(true, Ordering::Relaxed);
    let ended = async {
        while proposers
            .join_next()
            .await
            .is_some_and(|ended| ended.is_ok())
        {}
    };
    tokio::time::timeout(TEST_TIMEOUT, ended)
        .await
        .expect("the proposers should stop");
    assert!(proposers.is_empty(), "a proposer has panicked");
    let rate = accepted.load(Ordering::Relaxed) / began.elapsed().as_secs().max(1);
    println!("{rate} entries/s; {restarts} restarts, {installed} checkpoint installs");
    assert!(installed > 0, "no checkpoint was installed");
    eventually_async("all members have the same state", async || {
        (have_same_state(&first, &second) && have_same_state(&first, &third)).then_some(())
    })
    .await;
    third.shutdown().await.unwrap();
    for member in [second, first] {
        let member = Arc::into_inner(member).expect("no other reference should remain");
        member.shutdown().await.unwrap();
    }
}
