//! Tests of saved plans: `plan --out FILE` and `apply FILE`.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt as _;

use super::project::{Project, SHOP, assert_contains};
use crate::canned::CannedCluster;
use crate::program::compare_with_golden;

#[test]
fn saved_plan_is_private_and_needs_no_other_file() {
    let project = Project::new(
        "
parameters:
  password: { type: string, hidden: true }
  greeting: { type: string }
resources:
  page:
    type: Anneal::File
    properties:
      path: HOME/page
      content:
        list_join: [' ', [{ get_param: greeting }, { get_file: who }, { get_param: password }]]
",
    );
    project.write("who", "world");
    project.write("env.yaml", "parameters: { greeting: hello }");
    project.write("plan.json", "");
    fs::set_permissions(project.path("plan.json"), Permissions::from_mode(0o644)).unwrap();
    let inputs = "shop.yaml -e env.yaml -p password=swordfish --tag blue";
    let flags = "--allow-destructive-repair --out plan.json";
    let planned = project.run(&format!("plan {inputs} {flags}"), 0).stdout;
    assert_contains(&planned, &["anneal apply plan.json"]);
    let metadata = fs::metadata(project.path("plan.json")).unwrap();
    assert_eq!(metadata.permissions().mode() & 0o777, 0o600);
    for input in ["shop.yaml", "env.yaml", "who"] {
        fs::remove_file(project.path(input)).unwrap();
    }

    project.run("apply plan.json", 1);
    assert!(!project.has("page"));
    let (code, screen) = project.terminal("apply plan.json").answer("yes\n");
    assert_eq!(code, 0, "{screen}");
    assert_contains(&screen, &["1 to add"]);
    assert!(!(planned + &screen).contains("swordfish"));
    assert_eq!(project.read("page"), "hello world swordfish");
    let stack = project.json("stack show shop -o json");
    assert_eq!(stack["tags"][0], "blue");
    assert_eq!(stack["allow_destructive_repair"], true);
}

#[test]
fn saved_plan_is_stale_after_a_change_to_the_stack_or_its_objects() {
    let project = Project::deployed(SHOP);
    let assert_stale = |file: &str| {
        let result = project.run(&format!("apply {file} --yes"), 1);
        assert_contains(
            &result.stderr,
            &["the plan is stale", "nothing was changed"],
        );
    };
    project.run("plan shop.yaml -p folder=new --out move", 0);
    project.write("page", "defaced");
    assert_stale("move");
    assert!(project.has("data") && project.read("page") == "defaced");

    project.run("plan shop.yaml --destroy --out destroy", 0);
    project.run("plan shop.yaml -p greeting=hi --out greet", 0);
    project.run("apply greet --yes", 0);
    assert_stale("greet");
    assert_stale("destroy");

    project.run("plan shop.yaml --destroy --out destroy", 0);
    std::fs::remove_dir(project.dir().join("data")).unwrap();
    project.run("up shop.yaml", 0);
    assert_stale("destroy");

    project.run("plan shop.yaml --destroy --out destroy", 0);
    project.run("apply destroy --yes", 0);
    assert!(!project.has("data"));
    assert_stale("destroy");
    project.run("up shop.yaml", 0);
    assert_stale("move");
}

#[test]
fn saved_plan_is_bound_to_its_local_state() {
    let project = Project::new(SHOP);
    let other = Project::new(SHOP);
    project.run("plan shop.yaml --out saved", 0);
    other.run("plan shop.yaml", 0);
    fs::copy(project.path("saved"), other.path("saved")).unwrap();
    let result = other.run("apply saved --yes", 1);
    assert_contains(&result.stderr, &["is a plan for another cluster"]);
    assert!(!project.has("data"));
}

#[test]
fn flags_may_be_spelled_as_in_terraform() {
    let project = Project::new(SHOP);
    project.run("plan shop.yaml -out=tfplan -detailed-exitcode", 2);
    project.run("apply -auto-approve tfplan", 0);
    assert_eq!(project.json("plan shop.yaml -destroy -json")["delete"], 2);
}

/// Pins the plan file format. Changing the expected bytes requires a new format version.
#[test]
fn plan_file_matches_golden_bytes() {
    let cluster = CannedCluster::start();
    let project = Project::new("\nresources: {}\n");
    project.write("env.yaml", "parameters: {}\n");
    let inputs = "-f shop.yaml -e env.yaml -p size=2 --tag blue --protect --import a=1";
    let flags = "--replace c --refresh --out saved";
    let endpoint = cluster.endpoint();
    project.run(
        &format!("--endpoints {endpoint} plan web {inputs} {flags}"),
        0,
    );
    let saved = fs::read(project.path("saved")).unwrap();
    let lines = saved.split_inclusive(|byte| *byte == b'\n');
    let lines: Vec<String> = lines.map(|line| line.escape_ascii().to_string()).collect();
    compare_with_golden("plan_file.txt", &(lines.join("\n") + "\n"));
}

#[test]
fn plan_of_an_import_shows_the_update_and_is_stale_once_the_object_differs() {
    let (_directory, member) = super::project::member();
    let project = Project::on(&member, SHOP);
    let import = format!("shop.yaml --import page={}", project.path("page").display());
    let plan = |flags: &str| {
        let text = project.run(&format!("plan {import} {flags}"), 0).stdout;
        Vec::from_iter(text.split_whitespace()).join(" ")
    };
    assert_contains(&plan(""), &["updated if it differs", "no such object"]);
    project.write("page", "hello");
    let mode = std::os::unix::fs::PermissionsExt::from_mode(0o644);
    fs::set_permissions(project.path("page"), mode).unwrap();
    assert_contains(&plan("--out saved"), &["already matches the template"]);

    project.write("page", "precious");
    assert_contains(&project.run("apply saved --yes", 1).stderr, &["stale"]);
    let shown = plan("--out saved");
    assert_contains(
        &shown,
        &["then updated to match the template content: hello"],
    );
    assert!(!shown.contains("precious"), "{shown}");
    assert_eq!(project.read("page"), "precious");

    let applied = project.run("apply saved --yes", 0).stdout;
    assert_eq!(project.read("page"), "hello");
    let events = applied.lines().filter(|line| line.contains("Z  "));
    let events = Vec::from_iter(events.filter(|line| line.contains("page")));
    assert!(
        matches!(events[..], [only] if only.ends_with("imported")),
        "{applied}"
    );
}
