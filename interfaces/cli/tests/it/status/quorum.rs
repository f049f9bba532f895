//! Tests the status output and the recovery hints after the cluster has lost its quorum.

use anneal_test_support::{TEST_TIMEOUT, eventually};

use super::{Project, assert_says, wait_for_text};
use crate::program::{Member, server_command};

#[test]
fn dead_engine_is_unreachable_and_no_new_member_is_advised() {
    let project = Project::in_cluster("");
    let first = &project.member.as_ref().expect("a member").address;
    let join = |name: &str| {
        let mut serve = server_command();
        serve.args(["serve", "--join", first, "--host-id", name, "--data-dir"]);
        Member::spawn(serve.arg(project.path(name)))
    };
    let others = ["second", "third"].map(join);
    project.wait_for("cluster status", "3 voters");
    for host in ["second", "third"] {
        assert_says(
            &project.wait_for("engine list", host),
            &[],
            &["unreachable"],
        );
    }

    drop(others);
    eventually("both engines are unreachable", TEST_TIMEOUT, || {
        let engines = project.json("engine list --local");
        let listed = engines.as_array().expect("a list").iter();
        let unreachable: Vec<_> = listed.map(|it| it["unreachable"] == true).collect();
        let is_expected = unreachable == [false, true, true];
        is_expected.then_some(()).ok_or(engines.to_string())
    });
    assert_says(
        &project.run("engine list --local", 0),
        &["unreachable"],
        &[],
    );
    // With 200ms, the request times out before the member can report that it lacks a quorum. The
    // error must still include the correct recovery hint. On a busy machine, an attempt can also
    // time out before it has reached the member at all.
    for timeout in ["200ms", "3s"] {
        let list = || project.run(&format!("stack list --timeout {timeout}"), 1);
        let error = wait_for_text("existing data directories", list);
        assert_says(&error, &[], &["anneal serve"]);
    }
}
