//! Counts the plugin calls and processes of applies and drift checks.

use std::path::Path;

use anneal_test_configurations::{Project, ROOT};

use crate::lifecycle::{release, start_hanging_apply, thing};

#[test]
fn only_an_auto_approved_apply_reuses_the_reads_of_its_plan() {
    let source = thing("a", "value = 1") + &thing("b", "") + &thing("c", "");
    let project = Project::new(&source).with_provider();
    project.apply();
    let reads = |args: &[&str]| {
        project.take_calls();
        project.ok(args);
        project.take_calls()["ReadResource"]
    };
    assert_eq!(reads(&["apply", "--yes"]), 3);

    // The engine reads an object before it updates the object.
    project.edit("value = 1", "value = 2");
    assert_eq!(reads(&["apply", "--yes"]), 3 + 1);

    // A missing object is read twice before it is recreated.
    project.cloud.remove("b");
    assert_eq!(reads(&["apply", "--yes"]), 3 + 1);
    assert_eq!(project.cloud.names(), ["a", "b", "c"]);

    // Without `--yes`, any time may pass between the plan and the apply.
    assert_eq!(reads(&["apply"]), 3 + 3);
    assert_eq!(reads(&["destroy", "--yes"]), 3);
}

#[test]
fn saved_plan_reads_again_although_its_plugin_is_still_running() {
    let project = Project::new(&thing("a", "")).with_provider().served();
    project.ok(&["apply", "--yes", "--observe-interval", "0"]);
    project.write("more.tf", &thing("b", ""));
    project.ok(&["plan", "--out", "../saved"]);
    project.cloud.set_value("a", 9);
    let error = project.fails(&["apply", "--yes", "../saved"]);
    assert!(error.contains("the plan is stale"), "{error}");
}

#[test]
fn plugin_of_the_plan_exits_before_the_actions_start() {
    let (project, mut apply) = start_hanging_apply();
    let calls = project.read("../calls");
    let configured = calls
        .lines()
        .filter_map(|line| line.strip_suffix(" Configure"));
    let is_running = |process: &str| Path::new("/proc").join(process).exists();
    assert_eq!(Vec::from_iter(configured.map(is_running)), [false, true]);
    release(&project);
    assert!(apply.wait().unwrap().success());
}

#[test]
fn repeated_drift_check_only_reads_and_plans() {
    let project = Project::new(&thing("a", "")).with_provider().served();
    project.install_provider("1.0.0", "REHEARSAL_LEGACY=1");
    project.ok(&["apply", "--yes", "--observe-interval", "0"]);
    let check = ["stack", "check", ROOT, "--report-only"];
    project.take_calls();
    project.ok(&check);
    assert_eq!(project.take_calls()["UpgradeResourceState"], 1);
    project.ok(&check);
    let calls = [("PlanResourceChange".into(), 1), ("ReadResource".into(), 1)];
    assert_eq!(project.take_calls(), calls.into());

    // The read returns the same state as before, and only the plan reveals this drift.
    project.write("../mode", "rename_in_plan");
    assert_eq!(project.anneal().run(&check).code, 6);
}
