//! Tests that background checks back off while a provider fails, and that stacks recover
//! afterwards.

use anneal_test_configurations::{Project, ROOT};
use anneal_test_support::{TEST_TIMEOUT, eventually};
use serde_json::Value;

use crate::calls::wait_until;
use crate::lifecycle::thing;
use crate::order::fault;

const THINGS: &str = r#"resource "rehearsal_thing" "a" {
  count = 12
  name  = "a${count.index}"
}"#;

fn show(project: &Project) -> Value {
    project.anneal().json(&["stack", "show", ROOT]).unwrap()
}

#[track_caller]
fn await_status(project: &Project, status: &str, sync: &str) {
    let condition = format!("the stack is {status} and {sync}");
    eventually(&condition, TEST_TIMEOUT, || {
        let stack = show(project);
        let matches = stack["status"] == status && stack["sync"] == sync;
        matches.then_some(()).ok_or_else(|| stack.to_string())
    });
}

fn take_reads(project: &Project) -> usize {
    project.take_calls().remove("ReadResource").unwrap_or(0)
}

/// Makes every read fail, and returns the end of the resulting pause.
fn fail_until_paused(project: &Project) -> u64 {
    project.write("../mode", "defer_read");
    wait_until("the checks pause", || {
        let stack = show(project);
        stack["next_check_ms"].is_u64() && stack["unreadable"].as_u64() > Some(0)
    });
    show(project)["next_check_ms"].as_u64().unwrap()
}

#[track_caller]
fn await_recovery(project: &Project) {
    await_status(project, "converged", "in_sync");
    assert!(show(project)["next_check_ms"].is_null());
}

#[test]
fn failing_checks_pause_across_a_restart_until_a_request() {
    let mut project = Project::new(THINGS).with_provider().served();
    project.ok(&["apply", "--yes", "--observe-interval=0"]);
    // The apply that turns checks on must not read, so that every read below is a check's.
    project.write("../mode", "defer_read");
    project.take_calls();
    project.ok(&[
        "apply",
        "--yes",
        "-refresh=false",
        "--observe-interval=100ms",
    ]);
    let until_ms = fail_until_paused(&project);
    assert_eq!(take_reads(&project), 3);
    wait_until("the skipped objects count as unreadable", || {
        show(&project)["unreadable"] == 12
    });
    assert!(project.ok(&["stack", "list"]).out.contains("next try at"));

    let member = project.member.as_mut().unwrap();
    member.restart();
    member.wait_until_serving();
    // The checks of a second stack show that the new leader has had time for several scans.
    project.write("clock/main.tf", &thing("clock", ""));
    project.write("clock/provider.tf", &project.read("provider.tf"));
    let apply = "apply clock --stack clock --yes --observe-interval=100ms";
    project.ok(&Vec::from_iter(apply.split(' ')));
    wait_until("the second stack pauses", || {
        let stack = project.anneal().json(&["stack", "show", "clock"]);
        stack.unwrap()["next_check_ms"].is_u64()
    });
    assert_eq!(take_reads(&project), 3);
    assert_eq!(show(&project)["next_check_ms"], until_ms);

    project.write("../mode", "");
    project.ok(&["stack", "check", ROOT]);
    await_recovery(&project);

    fail_until_paused(&project);
    project.write("../mode", "");
    project.apply();
    await_recovery(&project);
}

#[test]
fn failed_repair_clears_once_the_object_is_intact() {
    let project = Project::new("").with_provider().served();
    let arguments = format!("value = 1\n{}", fault(&project, "update"));
    project.write("main.tf", &thing("a", &arguments));
    project.ok(&["apply", "--yes", "--drift=heal", "--observe-interval=100ms"]);
    project.cloud.take_changes();
    project.cloud.set_value("a", 2);
    wait_until("the repair fails", || show(&project)["status"] == "failed");

    project.cloud.set_value("a", 1);
    await_status(&project, "converged", "in_sync");
    assert_eq!(project.cloud.take_changes(), [""; 0]);
}

#[test]
fn held_repair_is_drift_until_the_object_is_intact() {
    let project = Project::new("").with_provider().served();
    let switch = project.path("../switch");
    let arguments = format!("place = \"x\"\nfault = \"forget_place\"\nwhile_file = {switch:?}");
    project.write("main.tf", &thing("a", &arguments));
    project.ok(&["apply", "--yes", "--drift=heal", "--observe-interval=100ms"]);
    project.cloud.take_changes();
    project.write("../switch", "");
    await_status(&project, "converged", "drifted");
    assert_eq!(show(&project)["held"], 1);
    let check = project.anneal().run(&["stack", "check", ROOT, "--wait"]);
    assert_eq!(check.code, 3, "{check:?}");
    await_status(&project, "converged", "drifted");

    std::fs::remove_file(switch).unwrap();
    await_status(&project, "converged", "in_sync");
    assert_eq!(project.cloud.take_changes(), [""; 0]);
}
