//! Tests the listing, cancellation and repetition of a plan that passes through several members.

use anneal_test_support::{TEST_TIMEOUT, eventually};

use super::MEMBERS;
use super::directories::at_home_on_follower;
use crate::progress::{READING, SlowBackend, finish, start_until};
use crate::queue::{failure, spawn, wait_for_plans};

#[test]
fn delegated_plan_is_listed_once_and_ends_on_its_host() {
    let (cluster, home) = at_home_on_follower();
    let follower = cluster.through((home + 2) % MEMBERS);
    let _backend = SlowBackend::read_by(&cluster.project);
    let members = follower.json(&["cluster", "members"]).unwrap();
    let mut members = members.as_array().unwrap().iter();
    let home = members.find(|it| cluster.index_of(it) == Some(home));
    let wait_for_plan = || {
        eventually("the home runs the plan", TEST_TIMEOUT, || {
            let plan = wait_for_plans(&follower, &["running"]).remove(0);
            let is_at_home = plan["member"] == home.unwrap()["id"];
            is_at_home.then(|| plan.clone()).ok_or(plan.to_string())
        })
    };

    let mut caller = spawn(&follower, &["plan"]);
    wait_for_plan();
    caller.kill().unwrap();
    caller.wait().unwrap();
    wait_for_plans(&follower, &[]);

    let caller = spawn(&follower, &["plan"]);
    let plan = wait_for_plan();
    follower.ok(&["cluster", "plans", "--cancel", plan["id"].as_str().unwrap()]);
    let printed = failure(caller);
    assert!(printed.contains("the plan was cancelled by"), "{printed}");
    wait_for_plans(&follower, &[]);
}

#[test]
fn plan_is_repeated_when_the_leader_dies() {
    let (mut cluster, home) = at_home_on_follower();
    let backend = SlowBackend::read_by(&cluster.project);
    let leader = (home + 1) % MEMBERS;
    let follower = cluster.through((home + 2) % MEMBERS);
    let caller = start_until((&cluster.project, &follower), &["plan"], READING);
    cluster.members[leader].kill();
    backend.respond("200 OK");
    let plan = finish(&cluster.project, caller);
    assert!(plan.contains("No changes"), "{plan}");
}
