//! Tests what is special about the build without a server. `make client-test` runs these tests.

use std::fs;
use std::os::unix::fs::symlink;
use std::os::unix::process::ExitStatusExt as _;
use std::process::Command;

use anneal_test_configurations::Project;
use anneal_test_support::{Anneal, TEST_TIMEOUT, client, eventually};

use crate::lifecycle::thing;

const REFUSAL: &str = "this build of anneal is only a client";
const TEMPLATE: &str = "heat_template_version: 2021-04-16\nresources: {}\n";

fn project() -> Project {
    let output = "output \"place\" {\n  value = rehearsal_thing.a.place\n}\n";
    Project::new(&(thing("a", "place = \"home\"") + output)).with_provider()
}

/// Returns a runner for the client that selects no cluster.
fn without_cluster(project: &Project) -> Anneal {
    let anneal = Anneal::in_dir(&project.path("")).with_variables(project.variables());
    anneal.with_binary(&client().expect("`make client-test` sets ANNEAL_TEST_CLIENT"))
}

fn words(command: &str) -> Vec<&str> {
    command.split(' ').collect()
}

#[track_caller]
fn assert_refused(anneal: &Anneal, command: &str, task: &str) {
    let output = anneal.run(&words(command));
    let is_refused = output.err.contains(&format!("cannot {task}: {REFUSAL}"));
    assert!(is_refused && output.code == 1, "{command}: {output:#?}");
    assert_eq!(output.out, "", "{command}");
}

#[test]
#[ignore = "needs the client"]
fn version_names_the_client() {
    let project = project();
    let anneal = without_cluster(&project);
    let expected = format!("anneal {} (client)\n", env!("CARGO_PKG_VERSION"));
    assert_eq!(anneal.ok(&["version"]).out, expected);
    assert_eq!(anneal.json(&["version"]).unwrap()["client_only"], true);
}

#[test]
#[ignore = "needs the client"]
fn commands_without_a_cluster_never_assume_an_empty_state() {
    let project = project();
    project.write("../web.yaml", TEMPLATE);
    for command in [
        "plan",
        "plan --out saved",
        "plan ../web.yaml",
        "apply --yes",
        "apply ../web.yaml --yes",
        "destroy --yes",
        "output",
        "stack list",
        "cluster status",
        "ui",
        "tofu plan",
        "tofu apply -auto-approve",
        "tofu destroy -auto-approve",
        "tofu output -json",
        "tofu show",
        "tofu state list",
        "tofu state pull",
        "tofu state rm rehearsal_thing.a",
        "tofu workspace list",
    ] {
        assert_refused(&without_cluster(&project), command, "use local state");
    }
    assert!(!project.path(".anneal").exists());
}

#[test]
#[ignore = "needs the client"]
fn commands_that_need_a_members_code_are_refused() {
    let project = project().served();
    project.write("../web.yaml", TEMPLATE);
    let plugins = "load Terraform providers for templates";
    for (command, task) in [
        ("serve", "run a member"),
        ("serve --data-dir data --listen 127.0.0.1:0", "run a member"),
        (
            "config check a.toml",
            "work with the configuration of a member",
        ),
        ("cluster backup file", "take and verify a backup"),
        ("cluster inspect file", "read a backup"),
        ("cluster restore file --data-dir data", "restore a backup"),
        ("cluster recover --data-dir data", "recover a member"),
        ("heat import web", "move stacks from or to Heat"),
        ("validate ../web.yaml", "validate a template"),
        ("provider list --provider hashicorp/rehearsal", plugins),
    ] {
        assert_refused(&project.anneal(), command, task);
    }
}

#[test]
#[ignore = "needs the client"]
fn configuration_is_initialized_and_validated_without_a_cluster() {
    let project = project();
    let anneal = without_cluster(&project);
    for command in ["init", "validate", "tofu init", "tofu validate", "tofu fmt"] {
        anneal.ok(&words(command));
    }
    assert!(project.read(".terraform.lock.hcl").contains("h1:"));
    let schemas = anneal.ok(&words("tofu providers schema -json")).out;
    assert!(schemas.contains("rehearsal_thing"), "{schemas}");
    let mut console = anneal.command(&["console"]);
    project.write("../input", "upper(\"a\")\n");
    console.stdin(fs::File::open(project.path("../input")).unwrap());
    assert_eq!(console.output().unwrap().stdout, b"\"A\"\n");

    project.edit("place = ", "plaice = ");
    let invalid = anneal.run(&["validate"]);
    assert!(invalid.err.contains("plaice"), "{invalid:#?}");
}

#[test]
#[ignore = "needs the client"]
fn client_named_tofu_manages_a_stack_in_a_cluster() {
    let project = project().served();
    symlink(client().unwrap(), project.path("../tofu")).unwrap();
    let tofu = project.anneal().with_binary(&project.path("../tofu"));
    for (command, expected) in [
        ("init", "rehearsal"),
        ("plan -out=saved", "1 to add"),
        ("show saved", "rehearsal_thing.a"),
        ("apply saved", "1 added"),
        ("output -raw place", "home"),
        ("show", "\"home\""),
        ("state pull", "rehearsal_thing"),
        ("destroy -auto-approve", "1 destroyed"),
    ] {
        let output = tofu.ok(&words(command));
        assert!(output.out.contains(expected), "{command}: {output:#?}");
    }
}

#[test]
#[ignore = "needs the client"]
fn web_ui_of_a_cluster_is_opened() {
    let project = project().served();
    let address = project.member.as_ref().unwrap().address();
    let url = project.ok(&["ui", "--no-browser"]).out;
    let expected = format!("http://{address}/ui/#code=");
    assert!(url.starts_with(&expected), "{url}");
}

/// Only systems without a parent-death signal start the watcher, so the test starts it directly.
#[test]
#[ignore = "needs the client"]
fn watcher_kills_a_plugin_whose_owner_has_exited() {
    let mut owner = Command::new("sleep").arg("600").spawn().unwrap();
    let mut plugin = Command::new("sh")
        .args(["-c", r#""$0" watch-provider "$1" $$ & exec sleep 600"#])
        .arg(client().unwrap())
        .arg(owner.id().to_string())
        .spawn()
        .unwrap();
    // Several of the watcher's checks find the owner alive.
    std::thread::sleep(std::time::Duration::from_secs(1));
    let early_exit = plugin.try_wait().unwrap();
    owner.kill().unwrap();
    owner.wait().unwrap();
    assert_eq!(early_exit, None);
    eventually("the plugin exits", TEST_TIMEOUT, || {
        plugin.try_wait().unwrap().ok_or("running".to_owned())
    });
    assert_eq!(plugin.wait().unwrap().signal(), Some(9));
}
