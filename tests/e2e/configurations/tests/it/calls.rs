//! Counts the plugin calls and processes of applies and drift checks.

use std::path::Path;

use anneal_test_configurations::{Project, ROOT};
use anneal_test_support::{TEST_TIMEOUT, eventually};

use crate::lifecycle::{release, spawn_apply, start_hanging_apply, thing};

fn count_reads(project: &Project) -> usize {
    project.read("../calls").matches("ReadResource").count()
}

#[track_caller]
pub(crate) fn wait_until(condition: &str, holds: impl Fn() -> bool) {
    eventually(condition, TEST_TIMEOUT, || {
        holds().then_some(()).ok_or_else(String::new)
    });
}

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

    // Storing new attributes uses the plan's read, but updating an object does not.
    project.write("../mode", "account=111");
    project.edit("value = 1", "value = 2");
    assert_eq!(reads(&["apply", "--yes"]), 3 + 1);
    assert_eq!(project.cloud.object("a")["value"], 2);

    // A missing object is read twice before it is recreated.
    project.cloud.remove("b");
    assert_eq!(reads(&["apply", "--yes"]), 3 + 1);
    assert_eq!(project.cloud.names(), ["a", "b", "c"]);

    // Without `--yes`, any time may pass between the plan and the apply.
    assert_eq!(reads(&["apply"]), 3 + 3);

    // The plan's read also reveals that the credentials belong to another account.
    project.write("../mode", "account=222");
    project.write("main.tf", "");
    assert!(project.fails(&["apply", "--yes"]).contains("account 222"));
    assert_eq!(project.cloud.names(), ["a", "b", "c"]);
}

#[test]
fn account_is_checked_again_between_the_plan_and_a_change() {
    for (next, is_switched) in [("", false), ("", true), (&*thing("a", "value = 2"), true)] {
        let project = Project::new("").with_provider();
        let hang = project.path("../hang");
        let first = format!(
            "refs = [rehearsal_thing.a.id]\nfault = \"hang@delete\"\nwhile_file = {hang:?}"
        );
        project.write("main.tf", &(thing("a", "value = 1") + &thing("b", &first)));
        // Only a read returns the account, so the second apply stores the account.
        project.write("../mode", "account=111");
        project.apply();
        project.ok(&["apply", "--yes", "--observe-interval", "100ms"]);
        project.take_calls();
        project.write("../hang", "");
        project.write("main.tf", next);
        let mut apply = spawn_apply(&project);
        wait_until("b is deleted", || project.cloud.names() == ["a"]);
        if is_switched {
            project.write("../mode", "account=222");
            release(&project);
            wait_until("the change is retried", || count_reads(&project) > 2 + 2);
            apply.kill().unwrap();
            apply.wait().unwrap();
            assert_eq!(project.cloud.object("a")["value"], 1);
        } else {
            release(&project);
            assert!(apply.wait().unwrap().success());
            // A background drift check would add reads.
            assert_eq!(project.take_calls()["ReadResource"], 2 + 2);
        }
    }
}

#[test]
fn update_keeps_an_ignored_value_that_changed_after_the_plan() {
    let project = Project::new("").with_provider();
    let hang = project.path("../hang");
    let first = format!("value = 1\nfault = \"hang@update\"\nwhile_file = {hang:?}");
    let second = "value = 1\ncomment = \"old\"\ndepends_on = [rehearsal_thing.a]\n\
                  lifecycle { ignore_changes = [value] }";
    project.write("main.tf", &(thing("a", &first) + &thing("b", second)));
    project.apply();
    project.write("../hang", "");
    project.edit("value = 1\nfault", "value = 2\nfault");
    project.edit("\"old\"", "\"new\"");
    let mut apply = spawn_apply(&project);
    wait_until("a is updated", || project.cloud.object("a")["value"] == 2);
    project.cloud.set_value("b", 9);
    release(&project);
    assert!(apply.wait().unwrap().success());
    assert_eq!(project.cloud.object("b")["value"], 9);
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
fn requested_drift_check_always_plans_and_a_background_check_rarely() {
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

    project.write("../mode", "");
    project.ok(&["apply", "--yes", "--observe-interval", "50ms"]);
    project.take_calls();
    wait_until("24 checks have run", || count_reads(&project) >= 24);
    let calls = project.take_calls();
    let (reads, plans) = (calls["ReadResource"], calls["PlanResourceChange"]);
    assert!(plans <= reads / 12 + 1, "{calls:?}");
    project.write("../mode", "rename_in_plan");
    wait_until("the drift is reported", || {
        project
            .ok(&["stack", "events", ROOT])
            .out
            .contains("drifted")
    });
}
