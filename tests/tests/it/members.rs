//! The life of a cluster's members, through the command line.

use anneal_tests::{Cluster, Launch, MemberProcess, PATIENCE, eventually};
use serde_json::Value;

fn roles(cluster: &Cluster) -> Vec<(u64, String)> {
    let listing = cluster.listing().expect("a listing");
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
    let listing = cluster.listing().expect("a listing");
    let found = listing
        .iter()
        .find(|m| m["address"] == cluster.members[position].address());
    found
        .and_then(|m| m["id"].as_u64())
        .expect("a listed member")
        .to_string()
}

#[test]
fn leadership_moves_and_members_come_and_go() {
    let mut cluster = Cluster::start(3, &[]);
    let anneal = cluster.anneal();

    let before = cluster.leader();
    anneal.ok(&["cluster", "transfer-leader"]);
    eventually("another member leads", PATIENCE, || {
        match cluster.leader() {
            now if now != before => Ok(()),
            same => Err(format!("still {same}")),
        }
    });

    cluster.add(&["--learner"]);
    eventually("the learner is listed", PATIENCE, || {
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
    let noted = |action: &str, about: &str| {
        let found = entries.iter().find(|entry| {
            text(entry, "action") == action && text(entry, "about").starts_with(about)
        });
        text(
            found.unwrap_or_else(|| panic!("{action} {about}: {entries:?}")),
            "by",
        )
    };
    let learner = format!("member {learner} at 127.0.0.1:");
    assert_eq!(noted("join", &learner), learner[..learner.len() - 14]);
    for (action, about) in [
        ("promote", &learner),
        ("demote", &learner),
        ("remove", &format!("member {removed} at 127.0.0.1:")),
    ] {
        let by = noted(action, about);
        assert!(by.ends_with("from 127.0.0.1"), "{action} by {by}");
    }
    let removals = entries.iter().filter(|entry| entry["action"] == "remove");
    assert_eq!(removals.count(), 1, "{entries:?}");

    let unknown = cluster.anneal().run(&["cluster", "remove", "999999"]);
    assert_eq!(unknown.code, 1, "{}{}", unknown.out, unknown.err);
}

#[test]
fn a_member_that_was_removed_ends_and_says_so_also_when_it_is_started_again() {
    let mut cluster = Cluster::start(3, &[]);
    let leader = cluster.leader();
    let follower = (leader + 1) % 3;
    // One hands leadership over before it goes, and the other hears of nothing.
    let gone = [follower, leader];
    for member in gone {
        let id = id_of(&cluster, member);
        cluster.anneal().ok(&["cluster", "remove", &id]);
    }
    for is_again in [false, true] {
        for member in gone {
            if is_again {
                cluster.members[member].restart();
            }
        }
        for member in gone {
            let member = &mut cluster.members[member];
            eventually("a removed member ends", PATIENCE, || {
                match member.has_ended() {
                    true => Ok(()),
                    false => Err(member.log()),
                }
            });
            assert_eq!(
                member.ended_with().and_then(|status| status.code()),
                Some(7)
            );
            let said = member.said();
            assert!(said.contains("was removed from its cluster"), "{said}");
            assert!(said.contains("empty data directory and --join"), "{said}");
        }
    }
    cluster.wait_for_voters(1);
}

#[test]
fn a_member_that_was_removed_while_it_was_away_gets_no_engine_again() {
    let mut cluster = Cluster::start(3, &[]);
    let gone = (cluster.leader() + 1) % 3;
    let id = id_of(&cluster, gone);
    cluster.members[gone].kill();
    cluster.anneal().ok(&["cluster", "remove", &id]);
    let has_engine = |cluster: &Cluster| {
        let engines = cluster.anneal().json(&["engine", "list"]);
        let engines = engines.expect("engines");
        let mut engines = engines.as_array().into_iter().flatten();
        engines.any(|it| it["member_id"].as_u64() == id.parse().ok() && it["lease"] != "expired")
    };
    eventually("its lease ends", PATIENCE, || match has_engine(&cluster) {
        true => Err("it has one".to_owned()),
        false => Ok(()),
    });
    cluster.members[gone].restart();
    eventually("a removed member ends", PATIENCE, || {
        assert!(!has_engine(&cluster));
        let member = &mut cluster.members[gone];
        member.has_ended().then_some(()).ok_or_else(|| member.log())
    });
}

#[test]
fn a_removal_that_would_lose_the_quorum_is_refused() {
    let mut cluster = Cluster::start(3, &[]);
    let leader = cluster.leader();
    let (gone, stays) = match leader {
        0 => (1, 2),
        1 => (0, 2),
        _ => (0, 1),
    };
    let stays = id_of(&cluster, stays);
    cluster.members[gone].kill();
    let refused = cluster.anneal().run(&["cluster", "remove", &stays]);
    assert_eq!(refused.code, 1, "{}{}", refused.out, refused.err);
    assert!(refused.err.contains("quorum"), "{}", refused.err);
    cluster.members[gone].restart();
    cluster.wait_for_voters(3);
}

#[test]
fn without_a_quorum_a_change_is_refused_in_bounded_time_with_what_is_known() {
    let mut cluster = Cluster::start(3, &[]);
    std::fs::write(
        cluster.dir().join("empty.yaml"),
        "heat_template_version: 2021-04-16\nresources: {}\n",
    )
    .expect("a template");
    cluster.members[0].kill();
    cluster.members[1].kill();
    let refused = cluster.anneal().run(&["--timeout", "5s", "stack", "list"]);
    assert_eq!(refused.code, 1, "{}{}", refused.out, refused.err);
    assert!(
        refused.err.contains("unavailable") || refused.err.contains("leader"),
        "{}",
        refused.err
    );
    let alarms = cluster.anneal().run(&["cluster", "alarms", "--local"]);
    assert_eq!(alarms.code, 0, "{}{}", alarms.out, alarms.err);
    assert!(!alarms.out.contains("no alarms\n"), "{}", alarms.out);
    assert!(alarms.err.contains("do not answer"), "{}", alarms.err);
    let local = cluster.anneal().run(&["stack", "list", "--local"]);
    assert_eq!(
        local.code, 0,
        "a local read needs no quorum: {}{}",
        local.out, local.err
    );
}

#[test]
fn a_data_directory_serves_one_process_and_one_cluster() {
    let cluster = Cluster::start(1, &[]);
    let other = Cluster::start(1, &[]);
    let launch = |data_dir: std::path::PathBuf, join: Vec<String>| Launch {
        join,
        ..Launch::new(data_dir)
    };

    let mut second = MemberProcess::start(launch(cluster.dir().join("member-0"), vec![]));
    eventually("a second process on the directory ends", PATIENCE, || {
        if second.has_ended() {
            Ok(())
        } else {
            Err(second.log())
        }
    });
    assert!(second.log().contains("in use"), "{}", second.log());

    let dir = other.dir().join("wanderer");
    let mut wanderer = MemberProcess::start(launch(
        dir.clone(),
        vec![cluster.members[0].address().to_owned()],
    ));
    cluster.wait_for_voters(2);
    assert!(wanderer.terminate(PATIENCE).success());
    let mut lost = MemberProcess::start(launch(dir, vec![other.members[0].address().to_owned()]));
    eventually(
        "a member of one cluster can't join another",
        PATIENCE,
        || {
            if lost.has_ended() {
                Ok(())
            } else {
                Err(lost.log())
            }
        },
    );
    assert!(lost.log().contains("cluster"), "{}", lost.log());
}

#[test]
fn a_terminated_member_hands_over_and_exits_with_zero() {
    let mut cluster = Cluster::start(3, &[]);
    let leader = cluster.leader();
    assert!(cluster.members[leader].terminate(PATIENCE).success());
    let now = cluster.leader();
    assert_ne!(now, leader);
    cluster.members[leader].restart();
    cluster.wait_for_voters(3);
    let engines = eventually("three live engines", PATIENCE, || {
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
fn an_engine_out_of_service_gets_nothing_new_and_its_member_is_replaced() {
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
    let template = template.to_str().expect("a readable path");
    anneal.ok(&["cluster", "drain", &old, "--wait"]);
    // Also after a restart.
    cluster.members[0].restart();
    eventually("it takes a stack", PATIENCE, || {
        let answer = anneal.run(&["stack", "create", "shop", "-f", template]);
        match answer.code {
            0 => Ok(()),
            _ => Err(answer.err),
        }
    });
    eventually("it says why nothing happens", PATIENCE, || {
        let why = anneal.json(&["stack", "explain", "shop"])?.to_string();
        match why.contains("every eligible engine is drained") {
            true => Ok(()),
            false => Err(why),
        }
    });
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
