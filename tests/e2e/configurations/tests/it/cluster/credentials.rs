//! Passed credentials survive the loss of the member that has received and used them.

use std::fs;
use std::process::Stdio;

use anneal_test_support::{TEST_TIMEOUT, eventually};

use super::Cluster;
use crate::credentials::{has_called, job, project, wait_until_gone};
use crate::transient::contains;

#[test]
fn apply_finishes_with_its_credentials_after_its_member_is_killed() {
    let project = project("");
    let gate = project.path("../gate");
    let source = format!(
        r#"
        resource "rehearsal_thing" "a" {{
          name       = "a"
          fault      = "hang@create"
          while_file = {gate:?}
        }}
        resource "rehearsal_thing" "b" {{
          name = "b"
          refs = [rehearsal_thing.a.id]
        }}"#
    );
    project.write("main.tf", &source);
    project.write("../gate", "");
    let mut cluster = Cluster::start(project);
    let job = job(&cluster.project, cluster.anneal(), "planted");
    let mut apply = job.command(&["apply", "--yes"]);
    let apply = apply.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn();
    eventually("a is created", TEST_TIMEOUT, || {
        let names = cluster.project.cloud.names();
        (names == ["a"]).then_some(()).ok_or(format!("{names:?}"))
    });
    let executor = cluster.executor();
    cluster.make_leader(executor);
    cluster.kill(executor);
    fs::remove_file(gate).unwrap();
    cluster.restart(executor);
    let output = apply.unwrap().wait_with_output().unwrap();
    assert!(output.status.success(), "{output:#?}");

    let project = &cluster.project;
    assert_eq!(project.cloud.take_changes(), ["create a", "create b"]);
    assert!(!has_called(project, "", "ApplyResourceChange"));
    for (number, member) in cluster.members.iter().enumerate() {
        wait_until_gone(project, &format!("../host-{number}"), "planted");
        assert!(!contains(member.data_dir(), "planted"));
        assert!(!member.log().contains("planted"));
    }
}
