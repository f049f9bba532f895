//! Which plugin process serves a call, and for how long the process lives.

use std::collections::BTreeSet;
use std::fs;
use std::io::{BufRead as _, BufReader};
use std::path::Path;
use std::process::{Child, Stdio};

use anneal_test_configurations::{Project, ROOT};
use anneal_test_support::{TEST_TIMEOUT, eventually};

use crate::lifecycle::{release, start_hanging_apply, thing};

const THING: &str = r#"resource "rehearsal_thing" "a" { name = "one" }"#;

/// Returns the ids of the processes that have received a method whose name ends with `method`, and
/// forgets all calls.
pub(crate) fn take_processes(project: &Project, method: &str) -> BTreeSet<String> {
    let calls = project.read("../calls");
    project.write("../calls", "");
    let calls = calls.lines().filter_map(|line| line.split_once(' '));
    let calls = calls.filter(|(_, called)| called.ends_with(method));
    calls.map(|(process, _)| process.to_owned()).collect()
}

fn wait_for_exit(processes: &BTreeSet<String>) {
    eventually("the plugins have exited", TEST_TIMEOUT, || {
        let is_running = |process: &&String| Path::new("/proc").join(process).exists();
        processes
            .iter()
            .find(is_running)
            .cloned()
            .map_or(Ok(()), Err)
    });
}

fn wait_until_blocked(apply: &mut Child) {
    let mut lines = BufReader::new(apply.stdout.as_mut().unwrap()).lines();
    assert!(lines.any(|line| line.unwrap().contains("waiting for the running calls")));
}

#[test]
fn no_command_plans_or_applies_with_an_earlier_commands_plugin() {
    for project in [Project::new(THING), Project::new(THING).served()] {
        let project = project.with_provider();
        project.install_provider("1.0.0", "REHEARSAL_NEEDS_SCHEMA=1");
        let mut earlier = BTreeSet::new();
        let mut run = |args: &[&str]| {
            project.ok(args);
            let used = take_processes(&project, "ResourceChange");
            assert!(!used.is_empty() && used.is_disjoint(&earlier), "{args:?}");
            earlier.extend(used);
            if project.member.is_none() {
                wait_for_exit(&earlier);
            }
        };
        // A background drift check would call the plugin of the last apply.
        run(&["apply", "--yes", "--observe-interval", "0"]);
        project.edit("one", "two");
        run(&["plan"]);
        run(&["apply", "--yes"]);
        run(&["destroy", "--yes"]);
        assert_eq!(project.cloud.names(), [""; 0]);
    }
}

#[test]
fn new_command_waits_for_the_call_of_a_killed_command() {
    let slow = r#"resource "rehearsal_thing" "slow" {
                    name       = "slow"
                    fault      = "hang"
                    while_file = "../hold"
                  }"#;
    let project = Project::new(slow).with_provider();
    project.write("../hold", "");
    let spawn = |args: &[&str]| {
        let mut command = project.anneal().command(args);
        command.stdout(Stdio::piped()).stderr(Stdio::null());
        command.spawn().unwrap()
    };
    let mut first = spawn(&["apply", "--yes"]);
    eventually("the create has begun", TEST_TIMEOUT, || {
        let names = project.cloud.names();
        names.first().map(drop).ok_or("no object".to_owned())
    });
    first.kill().unwrap();
    first.wait().unwrap();
    let orphan = take_processes(&project, "ApplyResourceChange");

    project.write("other.tf", THING);
    let target = "-target=rehearsal_thing.a";
    let mut second = spawn(&["apply", "--yes", target]);
    wait_until_blocked(&mut second);
    assert_eq!(project.cloud.names(), ["slow"]);
    fs::remove_file(project.path("../hold")).unwrap();
    assert!(second.wait().unwrap().success());
    assert_eq!(project.cloud.names(), ["one", "slow"]);
    wait_for_exit(&orphan);
}

#[test]
fn overlapping_apply_waits_for_a_new_plugin_if_a_credential_file_has_changed() {
    let (project, mut first) = start_hanging_apply();
    let old = take_processes(&project, "ApplyResourceChange");
    // The member's environment names this file.
    project.write("../tofurc", &(project.read("../tofurc") + "\n"));
    project.write("other.tf", &thing("c", ""));
    let mut second = project.anneal().command(&["apply", "--yes"]);
    let mut second = second.stdout(Stdio::piped()).spawn().unwrap();
    wait_until_blocked(&mut second);
    assert_eq!(project.cloud.names(), ["a"]);
    release(&project);
    assert!(second.wait().unwrap().success());
    first.wait().unwrap();
    assert_eq!(project.cloud.names(), ["a", "b", "c"]);
    assert!(take_processes(&project, "ApplyResourceChange").is_disjoint(&old));
}

#[test]
fn plan_updates_the_dependents_of_an_attribute_that_a_drift_check_saw_change() {
    let source = r#"resource "rehearsal_thing" "db" { name = "db" }
                    resource "terraform_data" "dns" { input = rehearsal_thing.db.comment }
                    output "target" { value = terraform_data.dns.output }"#;
    let project = Project::new(source).with_provider().served();
    project.ok(&["apply", "--yes", "--observe-interval", "1000h"]);
    project.write("../mode", "comment=moved");
    project.ok(&["stack", "check", ROOT]);
    assert_ne!(project.output("target"), "moved");
    assert_eq!(project.actions(&[]), ["terraform_data.dns: update"]);
    project.apply();
    assert_eq!(project.output("target"), "moved");

    project.ok(&["stack", "check", ROOT]);
    project.take_calls();
    assert_eq!(project.actions(&[]), [""; 0]);
    assert_eq!(project.take_calls().get("ReadResource"), None);
}

#[test]
#[ignore = "needs a download: run `make compare NAME=providers`"]
fn objects_survive_an_upgrade_from_an_old_release_of_a_real_provider() {
    let releases = std::env::var("PROVIDER_RELEASES").unwrap();
    let source = r#"resource "random_pet" "a" { length = 2 }
                    output "name" { value = random_pet.a.id }"#;
    for project in [Project::new(source), Project::new(source).served()] {
        let mut name = None;
        for release in ["old", "current"] {
            let mirror = format!("filesystem_mirror {{ path = \"{releases}/{release}/plugins\" }}");
            project.write(
                "../tofurc",
                &format!("provider_installation {{\n{mirror}\n}}\n"),
            );
            project.ok(&["init", "-upgrade"]);
            project.write(
                &format!("{release}.tf"),
                &format!("resource \"random_uuid\" \"{release}\" {{}}"),
            );
            project.apply();
            project.assert_no_changes();
            assert_eq!(
                *name.get_or_insert(project.output("name")),
                project.output("name")
            );
        }
        project.destroy();
    }
}
