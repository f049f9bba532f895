//! Tests that plans run side by side, end with their callers, and are visible to operators.

use std::fs;
use std::process::{Child, Command, Stdio};

use anneal_test_configurations::Project;
use anneal_test_support::{Anneal, TEST_TIMEOUT, eventually};
use serde_json::Value;

use crate::progress::{READING, SlowBackend, start_until};

pub(crate) const SOURCE: &str = "data \"rehearsal_thing\" \"a\" {\n  name = \"a\"\n}\n\
                                 resource \"terraform_data\" \"b\" {}\n";

/// Returns a project whose data source hangs in a program, until the mode is changed.
pub(crate) fn hanging() -> Project {
    let project = Project::new(SOURCE).with_provider();
    project.cloud.insert("a", 1);
    project.write("../mode", "hang");
    project.write("../programs", "");
    project
}

pub(crate) fn spawn(anneal: &Anneal, args: &[&str]) -> Child {
    let mut command = anneal.command(args);
    command.stdout(Stdio::null()).stderr(Stdio::piped());
    command.spawn().unwrap()
}

/// Waits for a command to fail, and returns its standard error.
pub(crate) fn failure(child: Child) -> String {
    let output = child.wait_with_output().unwrap();
    assert!(!output.status.success(), "{output:?}");
    String::from_utf8(output.stderr).unwrap()
}

/// Waits until exactly `count` programs of data sources run.
pub(crate) fn wait_for_programs(project: &Project, count: usize) {
    let is_running = |pid: &&str| {
        let stat = fs::read_to_string(format!("/proc/{pid}/stat"));
        stat.is_ok_and(|stat| !stat.contains(") Z "))
    };
    eventually(&format!("{count} programs run"), TEST_TIMEOUT, || {
        let pids = project.read("../programs");
        let running = pids.lines().filter(is_running).count();
        (running == count).then_some(()).ok_or(running.to_string())
    });
}

/// Waits until the listed plans have these states, oldest first.
pub(crate) fn wait_for_plans(anneal: &Anneal, states: &[&str]) -> Vec<Value> {
    eventually(&format!("the plans are {states:?}"), TEST_TIMEOUT, || {
        let listing = anneal.json(&["cluster", "plans"])?;
        let plans = listing["plans"].as_array().unwrap();
        let is_reached = plans.iter().map(|plan| &plan["state"]).eq(states);
        (is_reached.then(|| plans.clone())).ok_or(listing.to_string())
    })
}

fn signal(child: &Child, name: &str) {
    let kill = format!("kill -{name} {}", child.id());
    let status = Command::new("sh").args(["-c", &kill]).status().unwrap();
    assert!(status.success());
}

fn with_token(project: &Project, name: &str, role: &[&str]) -> Anneal {
    let token = project.ok(&[&["token", "create", name], role].concat());
    let mut variables = project.variables();
    variables.push(("ANNEAL_TOKEN".into(), token.out.trim().to_owned()));
    project.anneal().with_variables(variables)
}

/// Creates another root module with `SOURCE`, and starts its plan.
fn plan_root(project: &Project, name: &str) -> Child {
    project.write(&format!("../{name}/main.tf"), SOURCE);
    project.write(
        &format!("../{name}/provider.tf"),
        &project.read("provider.tf"),
    );
    let mut command = project.anneal().command(&["plan"]);
    command.current_dir(project.path(&format!("../{name}")));
    command.stdout(Stdio::null()).stderr(Stdio::piped());
    command.spawn().unwrap()
}

#[test]
fn hung_plans_block_no_other_stack_and_end_with_their_callers() {
    let project = hanging().served();
    project.write("main.tf", "resource \"terraform_data\" \"fix\" {}\n");
    project.ok(&["plan", "-out=saved"]);
    let hung = Vec::from_iter((0..5).map(|number| plan_root(&project, &format!("s{number}"))));
    wait_for_programs(&project, hung.len());

    project.ok(&["apply", "--yes", "saved"]);
    project.assert_no_changes();

    project.take_calls();
    for mut caller in hung {
        caller.kill().unwrap();
        caller.wait().unwrap();
    }
    wait_for_plans(&project.anneal(), &[]);
    wait_for_programs(&project, 0);
    let calls = project.take_calls().into_iter();
    let stops = calls.filter(|(method, _)| method.starts_with("Stop"));
    assert_eq!(stops.map(|(_, count)| count).sum::<usize>(), 5);
}

#[test]
fn operator_cancels_a_plan_of_the_own_namespace_only() {
    let project = hanging().served();
    let caller = spawn(&project.anneal(), &["apply", "--yes"]);
    wait_for_programs(&project, 1);
    let plan = wait_for_plans(&project.anneal(), &["running"]).remove(0);
    assert_eq!(plan["waiting_for"][0], "reading data.rehearsal_thing.a");
    let cancel = ["cluster", "plans", "--cancel", plan["id"].as_str().unwrap()];

    let stranger = with_token(
        &project,
        "shop",
        &["--role", "operator", "--namespace", "shop"],
    );
    wait_for_plans(&stranger, &[]);
    let refused = stranger.run(&cancel).err;
    assert!(refused.contains("no plan with this id"), "{refused}");
    let viewer = with_token(&project, "viewer", &["--role", "viewer"]);
    let refused = viewer.run(&cancel).err;
    assert!(refused.contains("the role operator"), "{refused}");

    with_token(
        &project,
        "oncall",
        &["--role", "operator", "--namespace", "default"],
    )
    .ok(&cancel);
    let printed = failure(caller);
    assert!(printed.contains("the plan was cancelled by"), "{printed}");
    assert!(printed.contains("oncall"), "{printed}");
    wait_for_plans(&project.anneal(), &[]);
    wait_for_programs(&project, 0);
    project.write("../mode", "");
    project.apply();
}

#[test]
fn quota_queues_plans_until_it_is_raised() {
    let project = hanging().served();
    let limit = |bytes| project.ok(&["namespace", "set", "default", "--max-memory", bytes]);
    limit("256MiB");
    let callers = ["a", "b", "c"].map(|name| plan_root(&project, name));
    wait_for_programs(&project, 2);
    eventually("a plan waits for the quota", TEST_TIMEOUT, || {
        let listing = project.ok(&["cluster", "plans"]).out;
        let is_queued = listing.contains("queued") && listing.contains("waiting for other plans");
        is_queued.then_some(()).ok_or(listing)
    });

    limit("16GiB");
    wait_for_programs(&project, 3);
    project.write("../mode", "");
    for caller in callers {
        let output = caller.wait_with_output().unwrap();
        assert!(output.status.success(), "{output:?}");
    }
}

#[test]
fn signal_ends_the_programs_of_a_local_plan() {
    // Only `apply` starts a member for a stack that has no state yet.
    for command in [&["plan"][..], &["apply", "--yes"]] {
        let project = hanging();
        let caller = spawn(&project.anneal(), command);
        wait_for_programs(&project, 1);
        signal(&caller, "TERM");
        failure(caller);
        wait_for_programs(&project, 0);
    }
}

#[test]
fn signal_ends_a_plan_that_follows_an_apply() {
    let project = hanging().served();
    project.write("../mode", "");
    let source = format!(
        "resource \"terraform_data\" \"b\" {{\n  provisioner \"local-exec\" {{\n    \
         command = \"printf hang > {}\"\n  }}\n}}\n\
         check \"c\" {{\n  data \"rehearsal_thing\" \"a\" {{\n    name = \"a\"\n  }}\n  \
         assert {{\n    condition = data.rehearsal_thing.a.name != terraform_data.b.id\n    \
         error_message = \"equal\"\n  }}\n}}\n",
        project.path("../mode").display()
    );
    project.write("main.tf", &source);
    let caller = spawn(&project.anneal(), &["apply", "--yes"]);
    wait_for_programs(&project, 1);
    signal(&caller, "TERM");
    wait_for_programs(&project, 0);
    failure(caller);
}

#[test]
fn plan_of_a_suspended_caller_ends_and_is_repeated_when_the_caller_continues() {
    let project = hanging().served();
    let caller = spawn(&project.anneal(), &["plan"]);
    wait_for_programs(&project, 1);
    signal(&caller, "STOP");
    wait_for_programs(&project, 0);
    project.write("../mode", "");
    signal(&caller, "CONT");
    let output = caller.wait_with_output().unwrap();
    assert!(output.status.success(), "{output:?}");
}

#[test]
fn restarted_member_ends_the_programs_of_its_lost_plans() {
    let mut project = hanging().served();
    let mut caller = spawn(&project.anneal(), &["plan"]);
    wait_for_programs(&project, 1);
    project.member.as_mut().unwrap().kill();
    caller.kill().unwrap();
    caller.wait().unwrap();

    project.member.as_mut().unwrap().restart();
    wait_for_programs(&project, 0);
}

#[test]
fn revoked_token_ends_its_plan_and_is_not_reported_as_a_crash() {
    let project = hanging().served();
    let caller = spawn(
        &with_token(&project, "ci", &["--role", "operator"]),
        &["plan"],
    );
    wait_for_programs(&project, 1);
    let tokens = project.anneal().json(&["token", "list"]).unwrap();
    project.ok(&["token", "revoke", tokens[0]["id"].as_str().unwrap()]);
    let printed = failure(caller);
    assert!(!printed.contains("crash"), "{printed}");
    assert!(printed.contains("token"), "{printed}");
    wait_for_programs(&project, 0);
}

#[test]
fn plan_that_waits_for_a_backend_ends_with_its_caller() {
    let project = Project::new("").served();
    let _backend = SlowBackend::read_by(&project);
    let mut caller = start_until((&project, &project.anneal()), &["plan"], READING);
    caller.kill().unwrap();
    caller.wait().unwrap();
    wait_for_plans(&project.anneal(), &[]);
}

#[test]
fn read_script_of_a_template_ends_with_its_plan() {
    let project = Project::new("").served();
    let template = format!(
        "heat_template_version: 2021-04-16\nresources:\n  site:\n    type: Anneal::Command\n    \
         properties:\n      create: touch {0}done\n      \
         read: if test -e {0}mode; then echo $$ >> {0}programs; sleep 600; fi; test -e {0}done\n",
        project.path("../").display()
    );
    project.write("web.yaml", &template);
    project.ok(&["apply", "web.yaml", "--yes", "--observe-interval", "0"]);
    project.write("../programs", "");
    project.write("../mode", "");
    let caller = spawn(&project.anneal(), &["plan", "web.yaml", "--refresh"]);
    wait_for_programs(&project, 1);
    let plan = wait_for_plans(&project.anneal(), &["running"]).remove(0);
    project.ok(&["cluster", "plans", "--cancel", plan["id"].as_str().unwrap()]);
    assert!(failure(caller).contains("cancelled"));
    wait_for_plans(&project.anneal(), &[]);
    wait_for_programs(&project, 0);
}
