//! The leader dies, and old files of it are put back: what it had acknowledged is not lost.

use std::{fs, path::Path, process::Command};

use anneal_tests::{Cluster, PATIENCE, eventually};

fn copy(from: &Path, to: &Path) {
    let copied = Command::new("cp").arg("-a").args([from, to]).status();
    assert!(copied.expect("cp runs").success());
}

#[test]
fn a_leader_that_is_killed_and_rolled_back_loses_nothing() {
    let mut cluster = Cluster::start(3, &[]);
    let template = cluster.dir().join("empty.yaml");
    fs::write(
        &template,
        "heat_template_version: 2021-04-16\nresources: {}\n",
    )
    .expect("a template");
    let template = template.to_str().expect("a readable path").to_owned();
    let create = |cluster: &Cluster, name: &str| {
        let created = ["stack", "create", name, "-f", &template];
        cluster.anneal().ok(&created);
    };

    create(&cluster, "before");
    let leader = cluster.leader();
    let away = (leader + 1) % 3;
    // Copied while it leads, and idle: the copy knows of this leadership.
    let old = cluster.dir().join("old");
    copy(cluster.members[leader].data_dir(), &old);
    cluster.members[away].kill();
    create(&cluster, "acknowledged");
    cluster.members[leader].kill();

    let directory = cluster.members[leader].data_dir().to_owned();
    fs::remove_dir_all(&directory).expect("a directory that can be lost");
    fs::rename(&old, &directory).expect("the copy takes its place");
    cluster.members[leader].restart();
    // What it had told the others just before it died says that it was rolled back. Before that it can't be told from a
    // leader that died while it wrote, and takes back what the others have.
    let took_part = eventually("it refuses, or takes part", PATIENCE, || {
        let member = &mut cluster.members[leader];
        match member.ended_with() {
            Some(ended) => {
                let said = member.log();
                assert_eq!(ended.code(), Some(1), "{said}");
                assert!(said.contains("anneal cluster remove"), "{said}");
                Ok(false)
            }
            None if member.log().contains("entries are taken back") => Ok(true),
            None => Err(member.log()),
        }
    });
    if took_part {
        // Without the one that has everything: the two that are left must not have lost it.
        cluster.members[3 - leader - away].kill();
    }

    cluster.members[away].restart();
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
