//! Tests for changes to a busy stack: patches, concurrent updates, pauses and rollbacks.

use std::{fs, thread};

use anneal_test_harness::{Cluster, Objects, TEST_TIMEOUT, eventually};
use serde_json::Value;

fn start() -> (Cluster, Objects) {
    let cluster = Cluster::start(1, &[]);
    let objects = Objects::new_in(cluster.dir());
    (cluster, objects)
}

fn write(cluster: &Cluster, name: &str, text: &str) {
    fs::write(cluster.dir().join(name), text).expect("a file in the cluster's directory");
}

#[test]
fn patch_keeps_running_actions_and_updates_stored_template() {
    let (cluster, objects) = start();
    let anneal = cluster.anneal();
    write(&cluster, "stack.yaml", &objects.template(1, 6, 1.0));
    anneal.submit(&["work", "-f", "stack.yaml"]);
    write(
        &cluster,
        "patch.yaml",
        "resources:\n  extra:\n    type: OS::Heat::Value\n    properties: { value: 7 }\nremove: [o0_5]\noutputs:\n  extra: { value: { get_attr: [extra, value] } }\n",
    );
    anneal.ok(&["stack", "patch", "work", "-f", "patch.yaml", "--wait=60s"]);
    assert_eq!(objects.present(), ["o0_0", "o0_1", "o0_2", "o0_3", "o0_4"]);
    assert!(
        objects
            .create_counts()
            .iter()
            .filter(|(name, _)| *name != "o0_5")
            .all(|(_, &times)| times == 1)
    );
    let template = anneal.ok(&["stack", "show", "work", "--template"]).out;
    assert!(
        template.contains("extra:") && template.contains("o0_4:") && !template.contains("o0_5:"),
        "{template}"
    );
    write(&cluster, "shown.yaml", &template);
    let again = anneal.ok(&[
        "up",
        "work",
        "-f",
        "shown.yaml",
        "--no-refresh",
        "--wait=60s",
    ]);
    let revision = anneal.json(&["stack", "show", "work"]).expect("a stack")["revision"].clone();
    assert_eq!(
        revision, 2,
        "submitting the shown template must not create a revision: {}",
        again.out
    );
    assert_eq!(anneal.json(&["output", "work", "extra"]), Ok(7.into()));
}

#[test]
fn concurrent_updates_are_applied_in_sequence() {
    let (cluster, _) = start();
    let value = |n: usize| {
        format!(
            "heat_template_version: 2021-04-16\nresources:\n  v:\n    type: OS::Heat::Value\n    properties: {{ value: {n} }}\n"
        )
    };
    let anneal = cluster.anneal();
    write(&cluster, "0.yaml", &value(0));
    anneal.ok(&["up", "race", "-f", "0.yaml", "--wait=60s"]);
    let clients: Vec<_> = (1..=4)
        .map(|n| {
            let file = format!("{n}.yaml");
            write(&cluster, &file, &value(n));
            let anneal = anneal.clone();
            thread::spawn(move || anneal.submit(&["race", "-f", &file]))
        })
        .collect();
    for client in clients {
        client.join().expect("every update is committed");
    }
    let stack = eventually("the last revision converges", TEST_TIMEOUT, || {
        let stack = anneal.json(&["stack", "show", "race"])?;
        if stack["status"] == "converged" {
            Ok(stack)
        } else {
            Err(stack.to_string())
        }
    });
    assert_eq!(stack["revision"], 5);

    let rejected = anneal.run(&["up", "race", "-f", "0.yaml", "--base-revision", "2"]);
    assert_eq!(rejected.code, 1);
    assert!(
        rejected.err.contains('5'),
        "the error must name the current revision: {}",
        rejected.err
    );
}

#[test]
fn failed_command_reports_stderr_and_new_revision_fixes_it() {
    let (cluster, _) = start();
    let anneal = cluster.anneal();
    let command = |command: &str| {
        format!(
            "heat_template_version: 2021-04-16\nresources:\n  c:\n    type: Anneal::Command\n    properties:\n      create: {command}\n      read: 'true'\n"
        )
    };
    write(
        &cluster,
        "bad.yaml",
        &command("echo the disk of the moon is full >&2; exit 7"),
    );
    let failed = anneal.run(&["up", "failing", "-f", "bad.yaml", "--wait=120s"]);
    assert_eq!(failed.code, 3, "{}{}", failed.out, failed.err);
    let shown = anneal.json(&["resource", "show", "failing", "c"]);
    let shown = shown.expect("the resource");
    assert_eq!(shown["phase"], "failed");
    let reason = shown["reason"].as_str().unwrap_or_default();
    assert!(
        reason.contains("the disk of the moon is full") && reason.contains('7'),
        "{shown}"
    );
    write(&cluster, "good.yaml", &command("'true'"));
    anneal.ok(&["up", "failing", "-f", "good.yaml", "--wait=120s"]);
}

#[test]
fn pause_blocks_new_actions_until_resume() {
    let (cluster, objects) = start();
    let anneal = cluster.anneal();
    write(&cluster, "stack.yaml", &objects.template(3, 2, 0.4));
    anneal.submit(&["work", "-f", "stack.yaml"]);
    anneal.ok(&["stack", "pause", "work"]);
    eventually("the running actions finish", TEST_TIMEOUT, || {
        let stack = anneal.json(&["stack", "show", "work"])?;
        if stack["counts"]["in_flight"] == 0 && stack["status"] == "paused" {
            Ok(())
        } else {
            Err(stack.to_string())
        }
    });
    let created = objects.present().len();
    assert!(
        created < 6,
        "the pause came too late: {created} objects already exist"
    );
    anneal.ok(&["stack", "resume", "work", "--wait=60s"]);
    assert_eq!(objects.present().len(), 6);
}

#[test]
fn rollback_restores_last_settled_revision() {
    let (cluster, objects) = start();
    let anneal = cluster.anneal();
    write(&cluster, "one.yaml", &objects.template(1, 2, 0.0));
    anneal.ok(&[
        "up",
        "work",
        "-f",
        "one.yaml",
        "--wait=60s",
        "--on-failure",
        "rollback",
    ]);
    let bad = objects.template(1, 3, 0.0)
        + "  bad:\n    type: Anneal::Command\n    depends_on: o0_2\n    properties: { create: exit 1, read: exit 1 }\n";
    write(&cluster, "two.yaml", &bad);
    let result = anneal.run(&["up", "work", "-f", "two.yaml", "--no-refresh", "--wait=90s"]);
    let stack = eventually("the rollback converges", TEST_TIMEOUT, || {
        let stack = anneal.json(&["stack", "show", "work"])?;
        if stack["status"] == "converged" {
            Ok(stack)
        } else {
            Err(stack.to_string())
        }
    });
    assert!(
        stack["revision"].as_u64() >= Some(3),
        "{stack} after exit {}",
        result.code
    );
    assert_eq!(objects.present(), ["o0_0", "o0_1"]);
    let names: Vec<_> = match anneal.json(&["stack", "resources", "work"]) {
        Ok(Value::Array(all)) => all
            .iter()
            .map(|r| r["name"].as_str().unwrap_or("").to_owned())
            .collect(),
        other => panic!("{other:?}"),
    };
    assert_eq!(names, ["o0_0", "o0_1"]);
}
