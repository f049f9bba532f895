//! Tests for stacks that are applied with `--replace-lost-creates`.

use std::fs;
use std::process::{Child, Command, Stdio};

use anneal_test_configurations::{Project, ROOT};
use anneal_test_support::{Launch, MemberProcess, TEST_TIMEOUT, eventually};
use serde_json::Value;

use super::Cluster;

const FLAG: &str = "--replace-lost-creates";
const NOTICE: &str = "this stack replaces lost creates";
const REPLACEMENT: [&str; 3] = ["create a", "delete a", "create a"];

/// Returns a project with the resource `a`, whose create has `fault` while the gate exists.
fn project(fault: &str, rest: &str) -> Project {
    let project = Project::new("").with_provider();
    let gate = project.path("../gate");
    let source = format!(
        "resource \"rehearsal_thing\" \"a\" {{\n  name = \"a\"\n  fault = \"{fault}@create\"\n  \
         while_file = {gate:?}\n  {rest}\n}}\n"
    );
    project.write("main.tf", &source);
    project.write("../gate", "");
    project
}

fn open_gate(project: &Project) {
    fs::remove_file(project.path("../gate")).unwrap();
}

fn spawn(project: &Project, args: &[&str]) -> Child {
    let mut command = project.anneal().command(args);
    command.stdout(Stdio::piped()).stderr(Stdio::piped());
    command.spawn().unwrap()
}

fn wait_for_object(project: &Project) {
    eventually("the object exists", TEST_TIMEOUT, || {
        let names = project.cloud.names();
        (names == ["a"]).then_some(()).ok_or(format!("{names:?}"))
    });
}

/// Sends `SIGKILL` to the plugin that has received the latest change.
fn kill_plugin(project: &Project) {
    let calls = project.read("../calls");
    let call = calls.lines().rfind(|it| it.contains("ApplyResourceChange"));
    let (process, _) = call.unwrap().split_once(' ').unwrap();
    let kill = ["-c", "kill -KILL $0", process];
    assert!(Command::new("sh").args(kill).status().unwrap().success());
}

/// Asserts that `apply` succeeds, and tells of the replacement.
fn assert_recovers(apply: Child) {
    let output = apply.wait_with_output().unwrap();
    assert!(output.status.success(), "{output:#?}");
    let shown = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
    assert!(shown.contains("the create was interrupted"), "{shown}");
}

#[test]
fn option_is_shown_and_kept_until_it_is_turned_off() {
    let project = project("hang", "").served();
    open_gate(&project);
    assert!(!project.ok(&["plan"]).err.contains(NOTICE));
    assert!(project.ok(&["plan", FLAG]).err.contains(NOTICE));
    let plan = project.anneal().json(&["plan", FLAG]).unwrap().to_string();
    assert!(plan.contains("replaces_lost_creates"), "{plan}");
    project.ok(&["tofu", "init"]);
    project.ok(&["tofu", "plan", "-replace-lost-creates", "-out=saved"]);
    assert!(project.ok(&["tofu", "show", "saved"]).err.contains(NOTICE));
    project.ok(&["tofu", "apply", "-auto-approve", "-replace-lost-creates"]);

    let is_on = || {
        let stack = project.anneal().json(&["stack", "show", ROOT]).unwrap();
        stack["replace_lost_creates"] == true
    };
    project.edit("name = \"a\"", "name = \"b\"");
    let applied = project.ok(&["apply", "--yes", "-replace=rehearsal_thing.a"]);
    assert!(applied.err.contains(NOTICE), "{applied:#?}");
    assert!(is_on());
    project.ok(&["apply", "--yes", "--replace-lost-creates=false"]);
    assert!(!is_on());
}

#[test]
fn template_cannot_use_the_option() {
    let project = Project::new("").served();
    let template = "heat_template_version: 2021-04-16\nresources: {a: {type: OS::Heat::None}}";
    project.write("../shop.yaml", template);
    let refusal = project.fails(&["apply", "../shop.yaml", "--yes", FLAG]);
    assert!(
        refusal.contains("needs a Terraform configuration"),
        "{refusal}"
    );
}

#[test]
fn saved_plan_replaces_the_create_of_a_crashed_plugin() {
    let project = project("hang", "").served();
    project.ok(&["plan", FLAG, "-out=saved"]);
    let apply = spawn(&project, &["apply", "--yes", "saved"]);
    wait_for_object(&project);
    kill_plugin(&project);
    open_gate(&project);
    assert_recovers(apply);
    assert_eq!(project.cloud.take_changes(), REPLACEMENT);
    project.assert_no_changes();
}

#[test]
fn second_loss_of_a_create_is_held() {
    let project = project("crash_after", "").served();
    project.fails(&["apply", "--yes", FLAG]);
    assert_eq!(project.cloud.take_changes(), REPLACEMENT);
}

#[test]
fn protected_or_provisioned_object_is_kept() {
    let protected = "lifecycle {\n    prevent_destroy = true\n  }";
    let provisioned = "provisioner \"local-exec\" {\n    command = \"true\"\n  }";
    for rest in [protected, provisioned] {
        let project = project("crash_after", rest).served();
        project.fails(&["apply", "--yes", FLAG]);
        assert_eq!(project.cloud.take_changes(), ["create a"], "{rest}");
    }
}

#[test]
fn object_that_existed_before_the_create_is_kept() {
    let project = project("crash_before", "").served();
    let id = project.cloud.insert("a", 1);
    project.cloud.take_changes();
    project.fails(&["apply", "--yes", FLAG]);
    assert_eq!(project.cloud.take_changes(), [""; 0]);
    assert_eq!(project.cloud.object("a")["id"], id);
}

#[test]
fn create_of_a_removed_member_is_replaced() {
    let mut cluster = Cluster::start(project("hang", ""));
    let apply = cluster.spawn(&["apply", "--yes", FLAG]);
    wait_for_object(&cluster.project);
    let executor = cluster.executor();
    cluster.kill(executor);
    open_gate(&cluster.project);
    let address = cluster.members[executor].address();
    cluster.anneal().ok(&["cluster", "remove", address]);
    assert_recovers(apply);
    assert_eq!(cluster.project.cloud.take_changes(), REPLACEMENT);
    cluster.assert_no_changes();
}

#[test]
fn create_that_a_shutdown_has_stopped_is_replaced() {
    let mut project = project("poll", "");
    let launch = Launch {
        variables: project.variables(),
        ..Launch::new(project.path("../member"))
    };
    let mut member = MemberProcess::start(launch.with_flags(&["--drain-timeout=6s"]));
    member.wait_until_serving();
    project.member = Some(member);
    let apply = spawn(&project, &["apply", "--yes", FLAG]);
    wait_for_object(&project);

    let mut member = project.member.take().unwrap();
    assert!(member.terminate(TEST_TIMEOUT).success());
    // A pod loses its host directory.
    fs::remove_dir_all(project.path("../host/terraform")).unwrap();
    open_gate(&project);
    member.restart();
    member.wait_until_serving();
    project.member = Some(member);
    assert_recovers(apply);
    assert_eq!(project.cloud.take_changes(), REPLACEMENT);
    project.assert_no_changes();
}

#[test]
fn late_object_of_a_replaced_create_raises_an_alarm() {
    let mut project = Project::new("resource \"aws_vpc\" \"a\" {}\n");
    let objects = project.path("../objects");
    fs::create_dir(&objects).unwrap();
    let variables = format!("REHEARSAL_AWS={objects:?}");
    project.install_provider_as("aws", "6.0.0", &variables);
    project.write("../mode", "late");
    let launch = Launch {
        variables: project.variables(),
        ..Launch::new(project.path("../member"))
    };
    let clock = format!("--test-clock={}", project.path("../clock").display());
    let mut member = MemberProcess::start(launch.with_flags(&[&clock]));
    member.wait_until_serving();
    project.member = Some(member);
    let wait_for = |args: &[&str], text: &str, is_shown: bool| {
        eventually(text, TEST_TIMEOUT, || {
            let shown = project.anneal().run(args).out;
            let is_reached = shown.contains(text) == is_shown;
            is_reached.then_some(()).ok_or(shown)
        });
    };
    let count = || fs::read_dir(&objects).unwrap().count();

    let apply = spawn(&project, &["apply", "--yes", FLAG]);
    let explain = ["stack", "explain", ROOT];
    wait_for(&explain, "before creating it again", true);
    project.write("../mode", "");
    assert_eq!(count(), 0);
    project.write("../clock", "300000");
    let output = apply.wait_with_output().unwrap();
    assert!(output.status.success(), "{output:#?}");

    let late = project.read("../late");
    let object: Value = serde_json::from_str(&late).unwrap();
    let id = object["id"].as_str().unwrap();
    fs::write(objects.join(id), late).unwrap();
    // The end of the old call's time causes a last search.
    project.write("../clock", "604800000");
    wait_for(&["cluster", "alarms"], id, true);
    project.ok(&["resource", "retry", ROOT, "aws_vpc.a"]);
    wait_for(&["cluster", "alarms"], id, false);
    assert_eq!(count(), 2);
}
