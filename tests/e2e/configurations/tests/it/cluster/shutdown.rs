//! Tests for members that receive `SIGTERM` during calls that outlast the drain time.

use std::fs;
use std::process::Stdio;

use anneal_test_configurations::Project;
use anneal_test_support::{Launch, MemberProcess, TEST_TIMEOUT, eventually, wait_for_path};

use super::Cluster;
use crate::calls::wait_until;

/// Returns a resource whose `operation` runs until the file `gate` is removed, or the provider is
/// stopped.
fn slow(project: &Project, name: &str, operation: &str) -> String {
    let gate = project.path("../gate");
    format!(
        "resource \"rehearsal_thing\" \"{name}\" {{\n  name = \"{name}\"\n  value = 1\n  \
         fault = \"poll@{operation}\"\n  while_file = {gate:?}\n}}\n"
    )
}

fn wait_for_changes(project: &Project, wanted: usize) {
    eventually(
        "the provider has received the changes",
        TEST_TIMEOUT,
        || {
            let calls = project.read("../calls");
            let count = calls.matches("ApplyResourceChange").count();
            (count >= wanted).then_some(()).ok_or(calls)
        },
    );
}

#[test]
fn stopped_update_and_delete_resume_on_another_member() {
    let project = Project::new("").with_provider();
    let (kept, removed) = (slow(&project, "a", "update"), slow(&project, "b", "delete"));
    project.write("main.tf", &format!("{kept}{removed}"));
    let mut cluster = Cluster::start(project);
    cluster.anneal().ok(&["apply", "--yes"]);

    let project = &cluster.project;
    project.write("main.tf", &kept.replace("value = 1", "value = 2"));
    project.write("../gate", "");
    project.take_calls();
    let apply = cluster.spawn(&["apply", "--yes"]);
    wait_for_changes(project, 2);
    let executor = cluster.executor();
    assert!(cluster.members[executor].terminate(TEST_TIMEOUT).success());

    fs::remove_file(cluster.project.path("../gate")).unwrap();
    let output = apply.wait_with_output().unwrap();
    assert!(output.status.success(), "{output:#?}");
    assert_eq!(cluster.project.cloud.names(), ["a"]);
    assert_eq!(cluster.project.cloud.object("a")["value"], 2);
    cluster.assert_no_changes();
}

#[test]
fn stopped_create_and_provisioner_leave_tainted_objects() {
    let mut project = Project::new("").with_provider();
    let (gate, started) = (project.path("../gate"), project.path("../started"));
    let provisioned = format!(
        "resource \"rehearsal_thing\" \"b\" {{\n  name = \"b\"\n  provisioner \"local-exec\" {{\n    \
         command = \"touch '{}'; while [ -e '{}' ]; do sleep 0.1; done\"\n  }}\n}}\n",
        started.display(),
        gate.display()
    );
    project.write("main.tf", &(slow(&project, "a", "create") + &provisioned));
    project.write("../gate", "");
    let launch = Launch {
        variables: project.variables(),
        ..Launch::new(project.path("../member"))
    };
    let mut member = MemberProcess::start(launch.with_flags(&["--drain-timeout=6s"]));
    member.wait_until_serving();
    project.member = Some(member);
    let mut apply = project.anneal().command(&["apply", "--yes"]);
    let apply = apply.stdout(Stdio::null()).stderr(Stdio::null()).spawn();
    let mut apply = apply.unwrap();
    wait_for_path(&started);
    wait_for_changes(&project, 2);

    let mut member = project.member.take().unwrap();
    assert!(member.terminate(TEST_TIMEOUT).success());
    apply.kill().unwrap();
    apply.wait().unwrap();
    // Only the log may know the objects.
    fs::remove_dir_all(project.path("../host/terraform")).unwrap();
    fs::remove_file(gate).unwrap();
    member.restart();
    member.wait_until_serving();
    project.member = Some(member);
    let replaced = ["a", "b"].map(|name| format!("rehearsal_thing.{name}: delete,create"));
    assert_eq!(project.actions(&[]), replaced);
    project.apply();
    assert_eq!(project.cloud.names(), ["a", "b"]);
}

#[test]
fn stopped_delete_resumes_without_its_finished_provisioner() {
    let mut project = Project::new("").with_provider();
    let command = format!("echo >> '{}'", project.path("../log").display());
    let provisioner =
        format!("provisioner \"local-exec\" {{\nwhen = destroy\ncommand = {command:?}\n}}");
    let source = slow(&project, "a", "delete").replace("value = 1", &provisioner);
    project.write("main.tf", &source);
    let launch = Launch {
        variables: project.variables(),
        ..Launch::new(project.path("../member"))
    };
    let mut member = MemberProcess::start(launch.with_flags(&["--drain-timeout=6s"]));
    member.wait_until_serving();
    project.member = Some(member);
    project.apply();
    project.write("../gate", "");
    project.take_calls();
    let mut destroy = project.anneal().command(&["destroy", "--yes"]);
    let destroy = destroy.stdout(Stdio::null()).stderr(Stdio::null()).spawn();
    let mut destroy = destroy.unwrap();
    wait_for_changes(&project, 1);
    destroy.kill().unwrap();
    destroy.wait().unwrap();

    let mut member = project.member.take().unwrap();
    assert!(member.terminate(TEST_TIMEOUT).success());
    fs::remove_file(project.path("../gate")).unwrap();
    member.restart();
    wait_until("the object is deleted", || project.cloud.names().is_empty());
    assert_eq!(project.read("../log"), "\n");
}
