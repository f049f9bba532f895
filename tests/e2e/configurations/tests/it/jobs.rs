//! CI jobs on a cluster: fresh checkouts, cancelled jobs and jobs that overlap.

use std::fs;
use std::io::{BufRead as _, BufReader};
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::process::{Child, Command, Stdio};

use anneal_test_configurations::{Project, ROOT};
use anneal_test_support::{TEST_TIMEOUT, binary, eventually};

use crate::credentials::{job, wait_until_gone};
use crate::transient::contains;

const APPLY: [&str; 3] = ["tofu", "apply", "-auto-approve"];

/// The create of `a` does not return while `../gate` exists.
const CHAIN: &str = r#"
resource "rehearsal_thing" "a" {
  name       = "a"
  fault      = "hang@create"
  while_file = "@GATE@"
}

resource "rehearsal_thing" "b" {
  name = "b"
  refs = [rehearsal_thing.a.id]
}
"#;

fn spawn(project: &Project) -> Child {
    let mut command = project.anneal().command(&APPLY);
    command.stdout(Stdio::piped()).stderr(Stdio::piped());
    command.spawn().unwrap()
}

/// Starts to apply [`CHAIN`], and returns while `a` is being created.
fn stalled() -> (Project, Child) {
    let project = Project::new("").with_provider().served();
    let gate = project.path("../gate").display().to_string();
    project.write("main.tf", &CHAIN.replace("@GATE@", &gate));
    project.write("../gate", "");
    project.ok(&["tofu", "init"]);
    let apply = spawn(&project);
    eventually("a is created", TEST_TIMEOUT, || {
        let names = project.cloud.names();
        (names == ["a"]).then_some(()).ok_or(format!("{names:?}"))
    });
    (project, apply)
}

fn wait_for_stack(project: &Project, field: &str, value: serde_json::Value) {
    eventually(field, TEST_TIMEOUT, || {
        let stack = project.anneal().json(&["stack", "show", ROOT])?;
        (stack[field] == value)
            .then_some(())
            .ok_or(stack.to_string())
    });
}

fn send(signal: &str, command: &Child) {
    let kill = format!("kill -{signal} {}", command.id());
    Command::new("sh").args(["-c", &kill]).status().unwrap();
}

fn open_gate(project: &Project) {
    fs::remove_file(project.path("../gate")).unwrap();
}

fn assert_exit(command: Child, code: i32) {
    let output = command.wait_with_output().unwrap();
    assert_eq!(output.status.code(), Some(code), "{output:#?}");
}

#[test]
fn signal_stops_new_actions_and_the_next_apply_continues() {
    for signal in ["INT", "TERM"] {
        let (project, mut apply) = stalled();
        send(signal, &apply);
        wait_for_stack(&project, "status", "paused".into());
        let is_waiting = apply.try_wait().unwrap().is_none();
        assert!(is_waiting, "{:#?}", apply.wait_with_output());
        open_gate(&project);
        assert_exit(apply, 1);
        assert_eq!(
            project.ok(&["tofu", "state", "list"]).out,
            "rehearsal_thing.a\n"
        );
        assert_eq!(project.cloud.take_changes(), ["create a"]);
        project.ok(&APPLY);
        assert_eq!(project.cloud.take_changes(), ["create b"]);
    }
}

#[test]
fn killed_command_stops_nothing() {
    let (project, mut apply) = stalled();
    apply.kill().unwrap();
    apply.wait().unwrap();
    open_gate(&project);
    wait_for_stack(&project, "status", "converged".into());
    assert_eq!(project.cloud.names(), ["a", "b"]);
}

#[test]
fn overtaken_apply_succeeds_once_its_own_changes_are_made() {
    let (project, first) = stalled();
    let later = project.path("../later");
    project.write("../later", "");
    let slow = format!("name = \"c\"\nfault = \"hang@create\"\nwhile_file = {later:?}");
    project.write(
        "c.tf",
        &format!("resource \"rehearsal_thing\" \"c\" {{\n{slow}\n}}"),
    );
    let second = spawn(&project);
    wait_for_stack(&project, "revision", 2.into());
    open_gate(&project);
    assert_exit(first, 0);
    assert!(project.cloud.names().contains(&"b".to_owned()));
    fs::remove_file(later).unwrap();
    assert_exit(second, 0);
}

#[test]
fn overtaken_apply_fails_if_a_later_one_has_dropped_its_change() {
    let (project, first) = stalled();
    project.edit(r#"name = "b""#, "name = \"b\"\ncount = 0");
    let second = spawn(&project);
    assert_exit(first, 1);
    open_gate(&project);
    assert_exit(second, 0);
    assert_eq!(project.cloud.names(), ["a"]);
}

#[test]
fn archive_reaches_every_checkout_with_its_mode() {
    let source = r#"
        data "archive_file" "code" {
          provider    = rehearsal
          source_dir  = "src"
          output_path = "out/code.zip"
        }
        resource "terraform_data" "a" { input = data.archive_file.code.output_path }
    "#;
    let project = Project::new(source).with_provider().served();
    project.install_provider("1.0.0", "REHEARSAL_ARCHIVE=1");
    project.write("src/main.py", "");
    let apply = ["apply", "--yes", "--clean-workdir"];
    for command in [&["plan"][..], &apply, &apply] {
        project.ok(command);
        assert_eq!(project.read("out/code.zip"), "src");
        let mode = fs::metadata(project.path("out/code.zip"))
            .unwrap()
            .permissions();
        assert_eq!(mode.mode() & 0o777, 0o640);
        fs::remove_dir_all(project.path("out")).unwrap();
    }
    wait_for_stack(&project, "revision", 1.into());
}

/// Returns a project whose provisioner runs `command`, and appends its output to `../log`.
fn with_script(command: &str) -> Project {
    let project = Project::new("").served();
    let log = project.path("../log").display().to_string();
    let block = format!("provisioner \"local-exec\" {{ command = \"({command}) >> {log}\" }}");
    project.write(
        "main.tf",
        &format!("resource \"terraform_data\" \"a\" {{\n{block}\n}}"),
    );
    project
}

#[test]
fn clean_directory_has_no_file_of_an_earlier_build() {
    let project = with_script("cat built; echo earlier-build > built");
    let again = ["apply", "--yes", "-replace=terraform_data.a"];
    project.apply();
    project.ok(&again);
    assert_eq!(project.read("../log"), "earlier-build\n");
    project.ok(&[&again[..], &["--clean-workdir"]].concat());
    assert_eq!(project.read("../log"), "earlier-build\n");
    let mut stack = project.path("../host/configurations");
    while !stack.join("apply").exists() {
        let mut entries = fs::read_dir(&stack).unwrap().map(|it| it.unwrap().path());
        stack = entries.find(|path| path.is_dir()).unwrap();
    }
    assert!(contains(&stack.join("retained"), "earlier-build"));
}

#[test]
fn program_gets_the_repository_and_for_one_run_the_ignored_files() {
    let project = with_script("sh run.sh");
    project.write(
        "run.sh",
        "cat ../sql/1.sql dist/.htaccess .env; echo $ANNEAL_GIT_BRANCH",
    );
    project.write("../.git/HEAD", "");
    project.write("../.gitignore", "/*\n!/app\n!/sql\ndist\n.env");
    project.write("../sql/1.sql", "tracked,");
    project.write("dist/.htaccess", "ignored-content,");
    project.write(".env", "hidden-content,");
    let mut variables = project.variables();
    variables.push(("GITHUB_HEAD_REF".into(), "topic".into()));
    let job = project.anneal().with_variables(variables);
    let plan = job.ok(&["apply", "--yes"]).out;
    assert!(
        plan.contains("Git ignores: dist") && plan.contains(".env"),
        "{plan}"
    );
    assert_eq!(project.read("../log"), "tracked,ignored-content,topic\n");
    project.ok(&["cluster", "backup", "../backup"]);
    assert!(contains(&project.path("../backup"), "tracked,"));
    assert!(!contains(&project.path("../backup"), "ignored-content"));
    wait_until_gone(&project, "../host/configurations", "ignored-content");
    project.assert_no_changes();
}

#[test]
fn apply_fails_instead_of_waiting_if_the_apply_that_overtook_it_is_cancelled() {
    let (project, first) = stalled();
    project.edit("resource", "output \"later\" { value = 1 }\nresource");
    let second = spawn(&project);
    wait_for_stack(&project, "revision", 2.into());
    send("INT", &second);
    wait_for_stack(&project, "status", "paused".into());
    open_gate(&project);
    assert_exit(second, 1);
    assert_exit(first, 1);
    assert_eq!(project.cloud.names(), ["a"]);
}

#[test]
fn signal_during_the_plan_applies_nothing_although_the_shell_ignores_it() {
    let project = Project::new(r#"resource "rehearsal_thing" "a" { name = "a" }"#);
    let project = project.with_provider().served();
    project.ok(&["tofu", "init"]);
    let (started, gate) = (project.path("../started"), project.path("../gate"));
    let wait = format!("$(touch {started:?}; while [ -e {gate:?} ]; do sleep 0.05; done)");
    project.install_provider("1.0.0", &format!("UNUSED={wait}"));
    fs::remove_file(project.path(".terraform.lock.hcl")).unwrap();
    project.write("../gate", "");
    let anneal = project.anneal().with_binary(Path::new("sh"));
    let script = r#"trap '' INT; exec "$0" tofu apply -auto-approve"#;
    let mut apply = anneal.command(&["-c", script, binary().to_str().unwrap()]);
    let apply = apply
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    eventually("the plan has started", TEST_TIMEOUT, || {
        started.exists().then_some(()).ok_or(String::new())
    });
    send("INT", &apply);
    assert_exit(apply, 1);
    open_gate(&project);
    assert_eq!(project.cloud.names(), [""; 0]);
}

#[test]
fn overlapping_destroys_both_succeed() {
    let (project, apply) = stalled();
    open_gate(&project);
    assert_exit(apply, 0);
    project.edit("hang@create", "wait@delete");
    project.ok(&APPLY);
    project.write("../gate", "");
    let destroy = |token: &str| {
        let job = job(&project, project.anneal(), token);
        let mut command = job.command(&["tofu", "destroy", "-auto-approve"]);
        command
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()
            .unwrap()
    };
    let first = destroy("first");
    wait_for_stack(&project, "status", "deleting".into());
    eventually("b is deleted", TEST_TIMEOUT, || {
        let names = project.cloud.names();
        let resources = || project.anneal().json(&["stack", "resources", ROOT]);
        (names == ["a"])
            .then_some(())
            .ok_or_else(|| format!("{names:?}: {:?}", resources()))
    });
    let revision = || {
        project
            .anneal()
            .json(&["stack", "show", ROOT])
            .map(|it| it["revision"].clone())
    };
    let (before, second) = (revision(), destroy("second"));
    eventually("the second destroy is committed", TEST_TIMEOUT, || {
        (revision() != before).then_some(()).ok_or(String::new())
    });
    open_gate(&project);
    assert_exit(first, 0);
    assert_exit(second, 0);
}

#[test]
fn job_that_would_disturb_an_earlier_apply_waits_for_it() {
    for (script, extra) in [("old", "-target=rehearsal_thing.a"), ("new", "-no-color")] {
        let project = Project::new("").with_provider().served();
        let gate = project.path("../gate").display().to_string();
        let pinned = "resource \"terraform_data\" \"c\" {\nprovisioner \"local-exec\" { command = \"true\" }\n}";
        project.write("main.tf", &(CHAIN.replace("@GATE@", &gate) + pinned));
        project.write("../gate", "");
        project.write("run.sh", "old");
        project.ok(&["tofu", "init"]);
        let start = |token: &str, extra: &str| {
            let job = job(&project, project.anneal(), token);
            let mut command = job.command(&[&APPLY[..], &[extra]].concat());
            command.stdout(Stdio::null()).stderr(Stdio::piped());
            command.spawn().unwrap()
        };
        let first = start("first", "-no-color");
        eventually("a is created", TEST_TIMEOUT, || {
            (project.cloud.names() == ["a"])
                .then_some(())
                .ok_or(String::new())
        });
        project.write("run.sh", script);
        let mut second = start("second", extra);
        let mut lines = BufReader::new(second.stderr.take().unwrap()).lines();
        assert!(lines.any(|line| line.unwrap().contains("waits for an earlier apply")));
        open_gate(&project);
        assert_exit(first, 0);
        assert_exit(second, 0);
        assert_eq!(project.cloud.names(), ["a", "b"]);
    }
}
