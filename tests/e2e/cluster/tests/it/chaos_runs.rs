//! Short chaos runs with fixed seeds. Each run injects faults and checks that no object is lost,
//! duplicated, leaked or deleted without consent. `make test-long` uses more stacks and longer
//! faults, and `make chaos` runs for as long as you ask.

use std::{path::Path, time::Duration};

use anneal_test_chaos::chaos::{Report, Settings, Stop, run};
use anneal_test_harness::{provider, repetitions, skip};
use rustix::process::geteuid;
use tokio::sync::Semaphore;

/// Limits the number of concurrent runs under `cargo test`. A debug-build cluster under load uses
/// most of a core. With more runs than cores, leases keep expiring and the runs take longer than
/// they would in sequence.
static CONCURRENT_RUNS: Semaphore = Semaphore::const_new(2);

/// Number of writes per client in each phase of a fault: when the fault starts, while it lasts, and
/// during recovery.
const WRITES_PER_STEP: u32 = 1;

/// Runs a chaos test that injects each of `faults` once. The faults in `as_root` are added if the
/// test runs as root.
async fn short_run(
    seed: u64,
    (members, learners): (usize, usize),
    faults: &[&str],
    as_root: &[&str],
) -> Report {
    let _permit = CONCURRENT_RUNS
        .acquire()
        .await
        .expect("the semaphore stays open");
    // Only these faults need namespaces and mounts, which root in a container may not create.
    let uses_root = geteuid().is_root() && !as_root.is_empty();
    let faults = [faults, if uses_root { as_root } else { &[] }].concat();
    let stacks = repetitions(4, 8);
    let failpoints = faults.iter().any(|word| word.starts_with("die_at_"));
    let settings = Settings {
        seed,
        // Every fault is injected at least once, regardless of the duration.
        duration: Duration::from_secs(1),
        members,
        learners,
        stacks,
        writes_per_step: (!failpoints).then_some(WRITES_PER_STEP),
        max_hold: repetitions(Some(Duration::from_millis(500)), None),
        lease_ms: 2_000,
        partitions: uses_root,
        failpoints,
        disks: uses_root,
        released: None,
        openstack: None,
        only: faults.iter().map(|&word| word.to_owned()).collect(),
        careless: false,
        cloud: Path::new(env!("CARGO_BIN_EXE_cloud")).to_owned(),
        provider: provider().to_owned(),
        keep: None,
        verbose: true,
    };
    let kinds = settings.kinds().expect("the fault names are valid");
    let report = run(settings, Stop::never())
        .await
        .expect("the harness runs to completion");
    println!("{report}");
    assert!(report.is_pass(), "{report}");
    assert_eq!(report.ruling.unarchived_eras, 0, "{report}");
    for kind in kinds {
        assert!(
            report.faults.contains_key(kind.name()),
            "{kind:?} did not happen\n{report}"
        );
    }
    let all = report.all_operations();
    // Even a slow machine reaches this count, because the run waits for 24 acknowledged writes.
    assert!(all.ok > 20, "too few successful operations\n{report}");
    assert!(report.ruling.linear > stacks, "{report}");
    let deletions = &report.ruling.deletions;
    assert!(deletions.contains_key("requested"), "{report}");
    assert_eq!(
        report.leaked_processes, [""; 0],
        "processes are left behind"
    );
    // Check that no member process remains, not even as a zombie. This thread spawned the members,
    // so `/proc` lists them as its children.
    let children = std::fs::read_to_string("/proc/thread-self/children").unwrap_or_default();
    assert_eq!(children, "", "child processes are left behind");
    report
}

/// Reports a run that could not inject all of its faults as skipped.
fn skip_unless_root() {
    if !geteuid().is_root() {
        skip("network and disk faults need root; the other faults caused no violation");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn failover_loses_and_duplicates_nothing() {
    short_run(16, (3, 0), &["kill_leader"], &[]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn kills_freezes_and_rotations_lose_and_duplicate_nothing() {
    let faults = [
        "kill_leader",
        "kill_follower",
        "kill_quorum",
        "freeze_leader",
        "restart",
        "hand",
        "remove_leader",
        "new_certificate",
        "new_encryption_key",
        "false_not_found",
        "mass_not_found",
        "always_replace",
    ];
    let report = short_run(11, (3, 0), &faults, &["cut_off_leader", "flap"]).await;
    assert_eq!(report.witness_holds.get("replace"), Some(&2), "{report}");
    assert!(report.witness_holds.contains_key("recreate"), "{report}");
    assert!(report.ruling.deletions.contains_key("approved"), "{report}");
    skip_unless_root();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn role_changes_and_partitions_lose_nothing() {
    let faults = [
        "kill_all",
        "kill_learner",
        "freeze_follower",
        "lose_directory",
        "transfer_leader",
        "promote_learner",
        "demote_leader",
    ];
    let as_root = ["leader_in_minority", "leader_without_clients"];
    short_run(12, (5, 1), &faults, &as_root).await;
    skip_unless_root();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn resizing_and_replacing_members_loses_nothing() {
    let faults = ["grow_and_shrink", "replace_member", "drain"];
    short_run(14, (1, 0), &faults, &[]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn recovery_keeps_all_state_of_survivor_or_backup() {
    short_run(15, (3, 0), &["lose_quorum", "restore"], &[]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "fills and corrupts disks, which is slow on some machines; `make chaos POINTS=yes DISKS=yes` \
 covers the same faults"]
async fn failpoints_and_disk_faults_lose_nothing() {
    let faults = [
        "die_at_log_before_flush",
        "die_at_vote_saved",
        "die_at_apply_mid_group",
        "die_at_checkpoint_named",
        "die_at_install_named",
        "die_at_report_decided",
        "die_at_call_ended",
    ];
    let as_root = [
        "hanging_disk_leader",
        "torn_log",
        "damaged_log",
        "full_disk",
    ];
    short_run(13, (3, 0), &faults, &as_root).await;
    skip_unless_root();
}
