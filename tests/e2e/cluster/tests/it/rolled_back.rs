//! Tests that no acknowledged write is lost when a killed leader restarts from an outdated copy of
//! its data directory.

use std::{fs, path::Path, process::Command};

use anneal_test_harness::{Cluster, TEST_TIMEOUT, eventually};

fn copy(from: &Path, to: &Path) {
    let copied = Command::new("cp").arg("-a").args([from, to]).status();
    assert!(copied.expect("cp runs").success());
}

#[test]
fn leader_restarted_from_stale_directory_loses_no_writes() {
    let mut cluster = Cluster::start(3, &[]);
    let template = cluster.dir().join("empty.yaml");
    fs::write(
        &template,
        "heat_template_version: 2021-04-16\nresources: {}\n",
    )
    .expect("a template");
    let template = template.to_str().expect("a UTF-8 path").to_owned();
    let create = |cluster: &Cluster, name: &str| {
        cluster.anneal().submit(&[name, "-f", &template]);
    };

    create(&cluster, "before");
    let leader = cluster.leader();
    let lagging = (leader + 1) % 3;
    // Copy the leader's data directory, to restore it later as an outdated copy. The member has
    // already been elected and is idle. The copy therefore has the current Raft term, and lacks
    // only the entries written from now on.
    let old = cluster.dir().join("old");
    copy(cluster.members[leader].data_dir(), &old);
    cluster.members[lagging].kill();
    create(&cluster, "acknowledged");
    cluster.members[leader].kill();

    let directory = cluster.members[leader].data_dir().to_owned();
    fs::remove_dir_all(&directory).expect("the data directory can be removed");
    fs::rename(&old, &directory).expect("the copy replaces the data directory");
    cluster.members[leader].restart();
    // The member has lost log entries that it once had, and two outcomes are valid. If its peers
    // received its last messages before the kill, the member detects the loss and exits. Otherwise
    // the loss looks like a crash during a write, so the member rejoins and fetches the entries
    // from a peer.
    let rejoined = eventually("the member exits or rejoins", TEST_TIMEOUT, || {
        let member = &mut cluster.members[leader];
        match member.exit_status() {
            Some(status) => {
                let log = member.log();
                assert_eq!(status.code(), Some(1), "{log}");
                assert!(log.contains("anneal cluster remove"), "{log}");
                Ok(false)
            }
            None if member.log().contains("recovered log entries from a peer") => Ok(true),
            None => Err(member.log()),
        }
    });
    if rejoined {
        // Kill the member that is neither `leader` nor `lagging`. That member has the only other
        // copy of the acknowledged write, so the write survives only if the old leader has really
        // recovered it.
        cluster.members[3 - leader - lagging].kill();
    }

    cluster.members[lagging].restart();
    create(&cluster, "after");
    let stacks = cluster
        .anneal()
        .json(&["stack", "list"])
        .expect("a listing");
    let stacks = stacks.as_array().expect("an array");
    for name in ["before", "acknowledged", "after"] {
        assert!(stacks.iter().any(|stack| stack["name"] == name), "{name}");
    }
}
