//! Tests the status output and the recovery hints after the cluster has lost its quorum.

use super::{Project, assert_says};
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
    project.wait_for("engine list --local", "unreachable");
    let engines = project.json("engine list --local");
    let engines = engines.as_array().expect("a list").iter();
    let unreachable: Vec<_> = engines.map(|it| it["unreachable"] == true).collect();
    assert_eq!(unreachable, [false, true, true]);
    // With 200ms, the request times out before the member can report that it lacks a quorum. The
    // error must still include the correct recovery hint.
    for timeout in ["200ms", "3s"] {
        let error = project.run(&format!("stack list --timeout {timeout}"), 1);
        assert_says(&error, &["existing data directories"], &["anneal serve"]);
    }
}
