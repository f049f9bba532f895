//! Issued tokens stay valid during a long apply, whichever member runs it.

use std::fs;
use std::process::Stdio;
use std::time::UNIX_EPOCH;

use anneal_test_configurations::Project;
use anneal_test_support::{TEST_TIMEOUT, eventually};

use super::{Cluster, MEMBERS};
use crate::issued::{
    Calls, KEY, claims, describe, issue_tokens, operator, tokens_on_disk, wait_until_no_apply_token,
};

/// Waits until the host of `member` holds an `apply` token that is signed from now on.
fn wait_for_renewal(project: &Project, member: usize) {
    let now = UNIX_EPOCH.elapsed().unwrap().as_secs();
    eventually("the token is renewed", TEST_TIMEOUT, || {
        let tokens = tokens_on_disk(project, &format!("../host-{member}"));
        let is_new = |token: &String| {
            describe(token) == "apply by token ann"
                && claims(token).unwrap()["iat"].as_u64() > Some(now)
        };
        tokens
            .iter()
            .any(is_new)
            .then_some(())
            .ok_or_else(String::new)
    });
}

#[test]
fn call_that_outlives_its_member_gets_new_tokens_and_later_calls_a_new_process() {
    let project = Project::new("");
    let gate = project.path("../gate");
    let source = format!(
        r#"
        provider "rehearsal" {{
          endpoint = "@ENDPOINT@"
          token    = file("~/.anneal-tokens/cloud/token")
        }}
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
    let mut cluster = Cluster::start_with(project, &vec![(KEY.0.into(), KEY.1.into())]);
    issue_tokens(&cluster.project, &cluster.anneal(), "6s");
    let ann = operator(&cluster.project, cluster.anneal(), "ann");
    let mut apply = ann.command(&["apply", "--yes"]);
    let apply = apply.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn();
    eventually("a is created", TEST_TIMEOUT, || {
        let names = cluster.project.cloud.names();
        (names == ["a"]).then_some(()).ok_or(format!("{names:?}"))
    });
    let executor = cluster.executor();
    wait_for_renewal(&cluster.project, executor);
    cluster.kill(executor);
    cluster.restart(executor);
    wait_for_renewal(&cluster.project, executor);
    fs::remove_file(gate).unwrap();
    let output = apply.unwrap().wait_with_output().unwrap();
    assert!(output.status.success(), "{output:#?}");

    assert_eq!(
        cluster.project.cloud.take_changes(),
        ["create a", "create b"]
    );
    let calls = Calls::take(&cluster.project);
    assert_eq!(calls.of("ApplyResourceChange"), ["apply by token ann"]);
    let tokens = calls.tokens("ApplyResourceChange");
    assert_ne!(tokens[0], tokens[1]);

    // Whichever member receives or plans a request, the token names the caller.
    for member in 0..MEMBERS {
        let name = format!("planner-{member}");
        let planner = operator(&cluster.project, cluster.through(member), &name);
        cluster.make_leader((member + 1) % MEMBERS);
        planner.ok(&["plan", "-refresh=true", "-detailed-exitcode"]);
        let mut reads = Calls::take(&cluster.project).of("ReadResource");
        reads.retain(|it| it != "check by cluster");
        assert_eq!(reads, [format!("plan by token {name}")]);
        wait_until_no_apply_token(&cluster.project, &format!("../host-{member}"));
    }
}
