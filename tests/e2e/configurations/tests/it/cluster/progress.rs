//! Tests the progress of a plan that passes through several members.

use super::MEMBERS;
use super::directories::at_home_on_follower;
use crate::progress::{READING, SlowBackend, finish, start_until};

#[test]
fn progress_and_errors_pass_from_the_home_through_leader_and_follower() {
    let (cluster, home) = at_home_on_follower();
    let (project, anneal) = (&cluster.project, &cluster.through((home + 2) % MEMBERS));

    let backend = SlowBackend::read_by(project);
    let child = start_until((project, anneal), &["plan"], READING);
    backend.respond("403 Forbidden");
    let code = child.wait_with_output().unwrap().status.code();
    let (printed, silent) = (project.read("../stderr"), anneal.run(&["plan"]));
    assert!(silent.err.contains("cannot read the remote state"));
    assert!(printed.ends_with(&silent.err), "{printed}");
    assert_eq!(code, Some(silent.code));

    let backend = SlowBackend::read_by(project);
    let child = start_until((project, anneal), &["apply", "--yes"], READING);
    backend.respond("200 OK");
    finish(project, child);
}
