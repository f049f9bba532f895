//! Tests for local state after an interrupted command, and while `anneal ui` is running.

use std::fs;

use anneal_test_support::{Daemon, TEST_TIMEOUT, eventually, wait_for_path};
use rustix::process::Signal;

use super::{Project, assert_says, wait_for_text};

/// Two commands in a chain. The first one waits for the file `go`.
const CHAIN: &str = "  a:
    type: Anneal::Command
    properties:
      create: 'touch HOME/begun; until [ -e HOME/go ]; do sleep 0.05; done'
      timeout_seconds: 120
  b: { type: Anneal::Command, depends_on: a, properties: { create: 'touch HOME/b' } }
";

const FILE: &str =
    "  page: { type: Anneal::File, properties: { path: HOME/page, content: one } }\n";

const PROVISIONER: &str = r#"resource "terraform_data" "a" {
  provisioner "local-exec" { command = "echo $RELEASE" }
}"#;

/// Presses Ctrl-C while the first command of [`CHAIN`] runs, and waits for `process` to exit.
fn interrupt_during_first_action(project: &Project, process: &mut Daemon) {
    wait_for_path(&project.path("begun"));
    let address = fs::read_to_string(project.path(".anneal/address")).expect("an address");
    process.signal(Signal::INT);
    project.wait_for(&format!("--endpoints {address} engine list"), "draining");
    fs::write(project.path("go"), "").expect("a file");
    exit_code(process);
}

fn exit_code(process: &mut Daemon) -> Option<i32> {
    let status = eventually("the command exits", TEST_TIMEOUT, || {
        process.exit_status().ok_or_else(|| process.log())
    });
    status.code()
}

/// Creates `stack` from the template in `file`. Unlike `up`, this returns at the commit.
fn commit_new_stack(project: &Project, file: &str, stack: &str) {
    let template = fs::read_to_string(project.path(file)).expect("a template");
    let export = serde_json::json!({ "template": template });
    fs::write(project.path("export.json"), export.to_string()).expect("a file");
    project.run(&format!("stack adopt {stack} -f export.json"), 0);
}

pub(super) fn start_ui(project: &Project) -> Daemon {
    let ui = project.spawn("ui --no-browser", "ui.log");
    wait_for_text("serving the web UI", || ui.log());
    ui
}

#[test]
fn interrupted_up_is_explained_by_the_missing_command_not_by_a_drain() {
    let project = Project::local(CHAIN);
    interrupt_during_first_action(&project, &mut project.spawn("up app.yaml", "up.log"));
    let advice = "anneal stack resume app --wait";
    assert_says(&project.run("stack list", 0), &[advice], &["drain"]);
    for arguments in [
        "stack explain app",
        "stack resources app",
        "stack show app",
        "resource explain app b",
        "resource show app b",
    ] {
        let expected = [
            "no engine is running",
            "only while a command is running;",
            advice,
        ];
        assert_says(&project.run(arguments, 0), &expected, &["drain"]);
    }
    project.run("stack resume app --wait", 0);
    assert!(project.path("b").exists());
    assert_says(&project.run("stack show app", 0), &[], &["is running"]);
}

#[test]
fn drained_member_is_still_explained_by_the_drain() {
    let project = Project::in_cluster(FILE);
    project.run("cluster drain 1", 0);
    commit_new_stack(&project, "app.yaml", "app");
    project.wait_for("stack explain app", "anneal cluster undrain");
}

#[test]
fn up_and_delete_work_while_the_ui_is_running() {
    let project = Project::local(FILE);
    project.run("up app.yaml", 0);
    project.write("main.tf", PROVISIONER);
    project.run("plan . --stack tf --out saved", 0);
    let mut ui = start_ui(&project);
    for arguments in ["plan . --stack tf", "apply saved --yes"] {
        let output = project.command(arguments).env("RELEASE", "mine").output();
        let error = String::from_utf8(output.expect("a process").stderr).expect("UTF-8");
        assert_says(&error, &["uses RELEASE", "stop that command"], &[]);
    }
    project.run("plan . --stack tf", 0);
    fs::remove_file(project.path("main.tf")).expect("a file");

    project.write_template(&FILE.replace("one", "two"));
    assert_says(
        &project.run("up app.yaml", 0),
        &["`anneal ui` is running"],
        &[],
    );
    assert_eq!(
        fs::read_to_string(project.path("page")).expect("a file"),
        "two"
    );
    project.run("stack delete app --wait", 0);
    assert!(!project.path("page").exists());

    // Killing `anneal ui` leaves its `shared` file behind. That file allows other commands to run
    // changes on the embedded member. `up` does not share its member, so a concurrent deletion
    // must be rejected despite the stale file.
    ui.kill();
    project.write_template(CHAIN);
    let mut up = project.spawn("up app.yaml", "up.log");
    wait_for_path(&project.path("begun"));
    assert_says(
        &project.run("stack delete app --wait", 1),
        &["wait for the other command"],
        &[],
    );
    fs::write(project.path("go"), "").expect("a file");
    assert_eq!(exit_code(&mut up), Some(0));
}

#[test]
fn up_stops_waiting_when_the_ui_is_stopped() {
    let project = Project::local(FILE);
    project.run("up app.yaml", 0);
    let mut ui = start_ui(&project);
    project.write_template(CHAIN);
    let mut up = project.spawn("up app.yaml --no-refresh", "up.log");
    wait_for_path(&project.path("begun"));
    ui.kill();
    assert_eq!(exit_code(&mut up), Some(4), "{}", up.log());
    assert_says(&up.log(), &["`anneal ui` stopped", "stack resume app"], &[]);
    fs::write(project.path("go"), "").expect("a file");
}

#[test]
fn commands_name_the_unfinished_work_of_other_stacks() {
    let project = Project::local(FILE);
    fs::rename(project.path("app.yaml"), project.path("other.yaml")).expect("a template");
    let chain = CHAIN.replace(
        "create: 'touch HOME/begun",
        "create: 'true'\n      delete: 'touch HOME/begun",
    );
    let kept = "  kept: { type: Anneal::Directory, properties: { path: HOME/kept } }\n";
    project.write_template(&(chain.replace("  a:\n", "  a:\n    depends_on: kept\n") + kept));
    project.run("up app.yaml", 0);
    let mut destroy = project.spawn("destroy app.yaml --yes", "destroy.log");
    interrupt_during_first_action(&project, &mut destroy);
    let pause = "anneal stack pause app";
    assert_says(
        &destroy.log(),
        &[pause, "anneal stack abandon app --wait"],
        &[],
    );

    let note = [
        "stack app has an unfinished deletion (1 resource left)",
        "anneal destroy app",
    ];
    assert_says(&project.run("apply other.yaml --yes", 0), &note, &[]);

    project.run("stack pause app", 0);
    assert_says(&project.run("up other.yaml", 0), &[], &["unfinished"]);
    assert!(project.path("kept").exists());
    project.run("stack abandon app --wait", 0);
    assert!(project.path("kept").exists());
    project.run("stack show app", 1);

    // Leave a deletion pending. With local state and without `--wait`, the command commits the
    // change but runs no actions.
    project.run("stack delete other", 0);
    project.write_template("  none: { type: OS::Heat::None }\n");
    let output = project.run("up app.yaml", 0);
    assert_eq!(
        output.matches("stack other has an unfinished").count(),
        1,
        "{output}"
    );
    commit_new_stack(&project, "other.yaml", "third --namespace team");
    let note = [
        "has an unfinished change",
        "stack resume third --namespace team --wait",
    ];
    assert_says(&project.run("stack delete app --wait", 0), &note, &[]);
}

#[test]
fn retry_does_not_resume_a_deletion_that_was_stopped_between_attempts() {
    let project = Project::local(
        "  data: { type: Anneal::Directory, stateful: true, properties: { path: HOME/data } }
  user:
    type: Anneal::Command
    depends_on: data
    properties:
      create: touch HOME/user
      read: test -e HOME/user
      delete: test -e HOME/ok && rm HOME/user
",
    );
    project.run("up app.yaml", 0);
    let mut destroy = project.spawn("destroy app.yaml --yes", "destroy.log");
    wait_for_text("retrying", || destroy.log());
    destroy.signal(Signal::INT);
    exit_code(&mut destroy);
    fs::write(project.path("ok"), "").expect("a file");
    let refusal = project.run("resource retry app data --wait", 1);
    assert_says(&refusal, &["would resume a stopped change"], &[]);
    assert!(project.path("data").exists());
}
