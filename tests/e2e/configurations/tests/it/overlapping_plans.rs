//! Several plans of one stack on a member: none blocks another, or takes its files.

use std::fs::{self, File};
use std::os::unix::fs::OpenOptionsExt as _;
use std::process::{Child, Command, Stdio};

use anneal_test_configurations::{Project, ROOT};
use anneal_test_support::{TEST_TIMEOUT, eventually};

/// Makes opening a named pipe fail while the pipe has no reader.
const O_NONBLOCK: i32 = 0o4000;

/// The plan waits until it can read `var.gate`. The built file contains the text of `source_dir`.
const SOURCE: &str = r#"
variable "gate" { default = "none" }
data "rehearsal_login" "gate" { file = var.gate }
data "rehearsal_build" "code" {
  source_dir  = "src"
  output_path = "out/code.zip"
}
resource "terraform_data" "a" {
  input = path.cwd
  provisioner "local-exec" { command = "cat ${data.rehearsal_build.code.output_path} > @LOG@" }
}
"#;

fn project() -> Project {
    let project = Project::new("").with_provider().served();
    project.install_provider("1.0.0", "REHEARSAL_ARCHIVE=1 REHEARSAL_LOGIN=1");
    let log = project.path("../log").display().to_string();
    project.write("main.tf", &SOURCE.replace("@LOG@", &log));
    project.write("src/main.py", "");
    project.ok(&["tofu", "init"]);
    project
}

/// Starts a command whose plans read the named pipe `gate`.
fn spawn(project: &Project, args: &[&str], gate: &str) -> Child {
    let pipe = project.path(gate);
    assert!(
        Command::new("mkfifo")
            .arg(&pipe)
            .status()
            .unwrap()
            .success()
    );
    let mut command = project.anneal().command(args);
    command.arg(format!("-var=gate={}", pipe.display()));
    command.stdout(Stdio::piped()).stderr(Stdio::piped());
    command.spawn().unwrap()
}

/// Waits until a plan reads `gate`. The plan continues when the result is dropped.
fn hold(project: &Project, gate: &str) -> File {
    let mut options = File::options();
    options.write(true).custom_flags(O_NONBLOCK);
    eventually("the plan reads its gate", TEST_TIMEOUT, || {
        (options.open(project.path(gate))).map_err(|error| error.to_string())
    })
}

fn assert_succeeds(command: Child) {
    let output = command.wait_with_output().unwrap();
    assert!(output.status.success(), "{output:#?}");
}

fn temporary_copies(project: &Project) -> usize {
    let mut clusters = fs::read_dir(project.path("../host/configurations")).unwrap();
    let stack = clusters
        .next()
        .unwrap()
        .unwrap()
        .path()
        .join("default")
        .join(ROOT);
    let names = fs::read_dir(stack)
        .unwrap()
        .map(|it| it.unwrap().file_name());
    names
        .filter(|it| it.to_string_lossy().starts_with("plan-"))
        .count()
}

#[test]
fn slow_plan_blocks_neither_a_plan_nor_an_apply_of_its_stack() {
    let project = project();
    project.apply();
    let slow = spawn(&project, &["plan"], "../slow");
    let gate = hold(&project, "../slow");
    project.edit(r#""src""#, r#""lib""#);
    project.ok(&["plan", "-replace=terraform_data.a", "-out=../saved"]);
    assert_eq!(temporary_copies(&project), 0);
    project.ok(&["apply", "--yes", "../saved"]);
    assert_eq!(project.read("../log"), "lib");
    project.assert_no_changes();
    assert_eq!(temporary_copies(&project), 0);
    drop(gate);
    assert_succeeds(slow);
    project.assert_no_changes();
}

#[test]
fn only_a_plan_that_can_be_applied_waits_if_its_directory_may_cause_a_change() {
    let project = project();
    project.edit(r#""src""#, r#"abspath("src")"#);
    let slow = spawn(&project, &["plan"], "../slow");
    let gate = hold(&project, "../slow");
    let shown = project.ok(&["plan"]);
    let warning = "may have caused the change of terraform_data.a";
    assert!(
        (shown.out + &shown.err)
            .replace('\n', " ")
            .contains(warning)
    );

    let saving = spawn(&project, &["plan", "-out=../saved"], "../saving");
    let first_attempt = hold(&project, "../saving");
    assert_eq!(temporary_copies(&project), 1);
    drop(first_attempt);
    eventually("the copy is given up", TEST_TIMEOUT, || {
        (temporary_copies(&project) == 0)
            .then_some(())
            .ok_or(String::new())
    });
    drop(gate);
    assert_succeeds(slow);
    drop(hold(&project, "../saving"));
    assert_succeeds(saving);
    project.ok(&["apply", "--yes", "../saved"]);
    assert!(project.read("../log").contains("/plan/"));
}

#[test]
fn saved_plan_brings_the_files_of_its_data_sources_to_a_host_without_them() {
    let project = project();
    project.ok(&["plan", "-out=../saved"]);
    fs::remove_dir_all(project.path("../host/configurations")).unwrap();
    project.ok(&["apply", "--yes", "../saved"]);
    assert_eq!(project.read("../log"), "src");
}
