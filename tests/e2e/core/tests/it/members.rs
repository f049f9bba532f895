//! Tests for cluster membership changes through the CLI.

use anneal_test_harness::{Cluster, Launch, MemberProcess, TEST_TIMEOUT, eventually};
use serde_json::Value;

fn roles(cluster: &Cluster) -> Vec<(u64, String)> {
    let listing = cluster.list_members().expect("a listing");
    listing
        .iter()
        .map(|m| {
            (
                m["id"].as_u64().unwrap_or(0),
                m["role"].as_str().unwrap_or("").to_owned(),
            )
        })
        .collect()
}

fn id_of(cluster: &Cluster, position: usize) -> String {
    let listing = cluster.list_members().expect("a listing");
    let found = listing
        .iter()
        .find(|m| m["address"] == cluster.members[position].address());
    found
        .and_then(|m| m["id"].as_u64())
        .expect("a listed member")
        .to_string()
}

#[test]
fn leadership_transfer_and_membership_changes_are_applied_and_audited() {
    let mut cluster = Cluster::start(3, &[]);
    let anneal = cluster.anneal();

    let before = cluster.leader();
    anneal.ok(&["cluster", "transfer-leader"]);
    eventually("another member leads", TEST_TIMEOUT, || {
        match cluster.leader() {
            now if now != before => Ok(()),
            same => Err(format!("still {same}")),
        }
    });

    cluster.add(&["--learner"]);
    eventually("the learner is listed", TEST_TIMEOUT, || {
        match roles(&cluster) {
            roles if roles.iter().any(|(_, role)| role == "learner") => Ok(()),
            roles => Err(format!("{roles:?}")),
        }
    });
    let learner = id_of(&cluster, 3);
    anneal.ok(&["cluster", "promote", &learner]);
    cluster.wait_for_voters(4);
    anneal.ok(&["cluster", "promote", &learner]);
    anneal.ok(&["cluster", "demote", &learner]);
    cluster.wait_for_voters(3);

    let leader = cluster.leader();
    let removed = id_of(&cluster, leader);
    anneal.ok(&["cluster", "remove", &removed]);
    cluster.members[leader].kill();
    cluster.members.remove(leader);
    cluster.wait_for_voters(2);
    assert_eq!(roles(&cluster).len(), 3);

    let entries = cluster
        .anneal()
        .json(&["cluster", "audit"])
        .expect("a record");
    let entries = entries.as_array().expect("a list");
    let text = |entry: &Value, key: &str| entry[key].as_str().unwrap_or_default().to_owned();
    let audit_author = |action: &str, about: &str| {
        let found = entries.iter().find(|entry| {
            text(entry, "action") == action && text(entry, "about").starts_with(about)
        });
        text(
            found.unwrap_or_else(|| panic!("{action} {about}: {entries:?}")),
            "by",
        )
    };
    let learner = format!("member {learner} at 127.0.0.1:");
    assert_eq!(
        audit_author("join", &learner),
        learner[..learner.len() - 14]
    );
    for (action, about) in [
        ("promote", &learner),
        ("demote", &learner),
        ("remove", &format!("member {removed} at 127.0.0.1:")),
    ] {
        let by = audit_author(action, about);
        assert!(by.ends_with("from 127.0.0.1"), "{action} by {by}");
    }
    let removals = entries.iter().filter(|entry| entry["action"] == "remove");
    assert_eq!(removals.count(), 1, "{entries:?}");

    let unknown = cluster.anneal().run(&["cluster", "remove", "999999"]);
    assert_eq!(unknown.code, 1, "{}{}", unknown.out, unknown.err);
}

#[test]
fn removed_member_exits_with_explanation_even_after_restart() {
    let mut cluster = Cluster::start(3, &[]);
    let leader = cluster.leader();
    let follower = (leader + 1) % 3;
    // Test the removal of both roles. A leader hands over leadership before it is removed. A
    // follower is removed without being notified.
    let removed = [follower, leader];
    for member in removed {
        let id = id_of(&cluster, member);
        cluster.anneal().ok(&["cluster", "remove", &id]);
    }
    for is_restart in [false, true] {
        for member in removed {
            if is_restart {
                cluster.members[member].restart();
            }
        }
        for member in removed {
            let member = &mut cluster.members[member];
            eventually("the removed member exits", TEST_TIMEOUT, || {
                if member.has_exited() {
                    Ok(())
                } else {
                    Err(member.log())
                }
            });
            assert_eq!(
                member.exit_status().and_then(|status| status.code()),
                Some(7)
            );
            let log = member.current_log();
            assert!(log.contains("was removed from its cluster"), "{log}");
            assert!(log.contains("empty data directory and --join"), "{log}");
            assert_eq!(log.contains("anneal serves on"), !is_restart, "{log}");
        }
    }
    cluster.wait_for_voters(1);
}

#[test]
fn member_removed_while_down_does_not_register_engine() {
    let mut cluster = Cluster::start(3, &[]);
    let removed = (cluster.leader() + 1) % 3;
    let id = id_of(&cluster, removed);
    cluster.members[removed].kill();
    cluster.anneal().ok(&["cluster", "remove", &id]);
    let has_engine = |cluster: &Cluster| {
        let engines = cluster.anneal().json(&["engine", "list"]);
        let engines = engines.expect("engines");
        let mut engines = engines.as_array().into_iter().flatten();
        engines.any(|it| it["member_id"].as_u64() == id.parse().ok() && it["lease"] != "expired")
    };
    eventually("the engine's lease expires", TEST_TIMEOUT, || {
        if has_engine(&cluster) {
            Err("the lease is still live".to_owned())
        } else {
            Ok(())
        }
    });
    cluster.members[removed].restart();
    eventually("the removed member exits", TEST_TIMEOUT, || {
        assert!(!has_engine(&cluster));
        let member = &mut cluster.members[removed];
        member
            .has_exited()
            .then_some(())
            .ok_or_else(|| member.log())
    });
}

#[test]
fn removal_that_would_lose_quorum_is_rejected() {
    let mut cluster = Cluster::start(3, &[]);
    let leader = cluster.leader();
    let (down, healthy) = match leader {
        0 => (1, 2),
        1 => (0, 2),
        _ => (0, 1),
    };
    let healthy = id_of(&cluster, healthy);
    cluster.members[down].kill();
    let rejected = cluster.anneal().run(&["cluster", "remove", &healthy]);
    assert_eq!(rejected.code, 1, "{}{}", rejected.out, rejected.err);
    assert!(rejected.err.contains("quorum"), "{}", rejected.err);
    cluster.members[down].restart();
    cluster.wait_for_voters(3);
}

#[test]
fn without_quorum_requests_time_out_but_local_reads_succeed() {
    let mut cluster = Cluster::start(3, &[]);
    std::fs::write(
        cluster.dir().join("empty.yaml"),
        "heat_template_version: 2021-04-16\nresources: {}\n",
    )
    .expect("a template");
    cluster.members[0].kill();
    cluster.members[1].kill();
    let rejected = cluster.anneal().run(&["--timeout", "5s", "stack", "list"]);
    assert_eq!(rejected.code, 1, "{}{}", rejected.out, rejected.err);
    assert!(
        rejected.err.contains("unavailable") || rejected.err.contains("leader"),
        "{}",
        rejected.err
    );
    let alarms = cluster.anneal().run(&["cluster", "alarms", "--local"]);
    assert_eq!(alarms.code, 0, "{}{}", alarms.out, alarms.err);
    assert!(!alarms.out.contains("no alarms\n"), "{}", alarms.out);
    assert!(alarms.err.contains("are unreachable"), "{}", alarms.err);
    let local = cluster.anneal().run(&["stack", "list", "--local"]);
    assert_eq!(
        local.code, 0,
        "a local read needs no quorum: {}{}",
        local.out, local.err
    );
}

#[test]
fn data_directory_belongs_to_one_process_and_cluster() {
    let cluster = Cluster::start(1, &[]);
    let other = Cluster::start(1, &[]);
    let launch = |data_dir: std::path::PathBuf, join: Vec<String>| Launch {
        join,
        ..Launch::new(data_dir)
    };

    let mut second = MemberProcess::start(launch(cluster.dir().join("member-0"), vec![]));
    eventually(
        "a second process on the same directory exits",
        TEST_TIMEOUT,
        || {
            if second.has_exited() {
                Ok(())
            } else {
                Err(second.log())
            }
        },
    );
    assert!(second.log().contains("in use"), "{}", second.log());

    let dir = other.dir().join("wanderer");
    let mut joined = MemberProcess::start(launch(
        dir.clone(),
        vec![cluster.members[0].address().to_owned()],
    ));
    cluster.wait_for_voters(2);
    assert!(joined.terminate(TEST_TIMEOUT).success());
    let mut mismatched =
        MemberProcess::start(launch(dir, vec![other.members[0].address().to_owned()]));
    eventually(
        "a member of one cluster cannot join another",
        TEST_TIMEOUT,
        || {
            if mismatched.has_exited() {
                Ok(())
            } else {
                Err(mismatched.log())
            }
        },
    );
    assert!(mismatched.log().contains("cluster"), "{}", mismatched.log());
}

#[test]
fn terminated_leader_transfers_leadership_and_exits_cleanly() {
    let mut cluster = Cluster::start(3, &[]);
    let leader = cluster.leader();
    assert!(cluster.members[leader].terminate(TEST_TIMEOUT).success());
    let now = cluster.leader();
    assert_ne!(now, leader);
    cluster.members[leader].restart();
    cluster.wait_for_voters(3);
    let engines = eventually("three live engines", TEST_TIMEOUT, || {
        let engines = cluster.anneal().json(&["engine", "list"])?;
        let live = engines
            .as_array()
            .into_iter()
            .flatten()
            .filter(|e| e["lease"] == "live")
            .count();
        if live == 3 {
            Ok(engines)
        } else {
            Err(engines.to_string())
        }
    });
    assert!(
        engines.as_array().is_some_and(|all| all
            .iter()
            .all(|e| e["capacity"].is_u64() && e["host_id"] != Value::Null)),
        "{engines}"
    );
}

#[test]
fn drained_engine_gets_no_work_and_member_can_be_replaced() {
    let mut cluster = Cluster::start(1, &[]);
    let anneal = cluster.anneal();
    let old = id_of(&cluster, 0);
    let file = cluster.dir().join("made");
    let template = cluster.dir().join("shop.yaml");
    let body = format!(
        "heat_template_version: 2021-04-16
resources: {{made: {{type: 'Anneal::File', properties: {{path: {file:?}, content: x}}}}}}
"
    );
    std::fs::write(&template, body).expect("a template");
    let template = template.to_str().expect("a UTF-8 path");
    anneal.ok(&["cluster", "drain", &old, "--wait"]);
    // The drained state must survive a restart.
    cluster.members[0].restart();
    eventually("the member accepts a stack", TEST_TIMEOUT, || {
        anneal.try_submit(&["shop", "-f", template])
    });
    eventually(
        "the explanation names the drained engine",
        TEST_TIMEOUT,
        || {
            let explanation = anneal.json(&["stack", "explain", "shop"])?.to_string();
            if explanation.contains("every eligible engine is drained") {
                Ok(())
            } else {
                Err(explanation)
            }
        },
    );
    assert!(!file.exists());
    anneal.ok(&["cluster", "undrain", &old]);
    anneal.ok(&["up", "shop", "-f", template]);
    assert!(file.exists());

    cluster.add(&[]);
    cluster.wait_for_voters(2);
    let anneal = cluster.anneal();
    anneal.ok(&["cluster", "replace", &old]);
    cluster.wait_for_voters(1);
    assert_eq!(cluster.leader(), 1);
    anneal.ok(&["stack", "delete", "shop", "--wait"]);
    assert!(!file.exists());
}
