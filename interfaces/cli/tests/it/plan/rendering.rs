//! Tests of the text and JSON forms of a plan.

use serde_json::{Value, json};

use super::project::{Project, SHOP, assert_contains, member};

/// A template whose plan has unknown values: a directory and a command use the id of `suffix`,
/// which does not exist yet.
const UNKNOWN_ID: &str = "
parameters:
  length: { type: number, default: 8 }
resources:
  suffix:
    type: Anneal::Command
    properties:
      environment: { LENGTH: { get_param: length } }
      create: 'echo \"{\\\"id\\\": \\\"$LENGTH\\\"}\"'
  data:
    type: Anneal::Directory
    properties: { path: { list_join: [-, [HOME/data, { get_resource: suffix }]] } }
  job:
    type: Anneal::Command
    properties:
      environment: { KNOWN: here, LATER: { get_resource: suffix } }
      create: [echo, { get_resource: suffix }]
";

fn resource<'a>(plan: &'a Value, name: &str) -> &'a Value {
    let mut resources = plan["resources"].as_array().unwrap().iter();
    resources.find(|it| it["name"] == name).unwrap()
}

#[test]
fn new_resources_show_known_and_unknown_values() {
    let project = Project::new(UNKNOWN_ID);
    for command in ["plan shop.yaml", "up shop.yaml --preview"] {
        let plan = project.run(command, 0).stdout;
        let expected = [
            "path: (known after apply)",
            "environment.KNOWN: here",
            "environment.LATER: (known after apply)",
            r#"create: ["echo","(known after apply)"]"#,
            "Plan: 3 to add, 0 to change, 0 to destroy.",
        ];
        assert_contains(&plan, &expected);
        assert!(
            !plan.contains("null") && !plan.contains("WARNING"),
            "{plan}"
        );
    }
}

#[test]
fn unknown_value_that_forces_replacement_is_a_possible_replacement() {
    let project = Project::deployed(UNKNOWN_ID);
    let plan = project.run("plan shop.yaml -p length=9", 0).stdout;
    let expected = [
        "? may be replaced  data  (Anneal::Directory)",
        "(may force replacement)",
        " may be replaced.",
        "may be DESTROYED:\n  data",
    ];
    assert_contains(&plan, &expected);
    assert!(!plan.contains("null"), "{plan}");
    let plan = project.json("plan shop.yaml -p length=9 --json");
    let data = resource(&plan, "data");
    assert_eq!([&data["may_be_replaced"], &data["stateful"]], [true, true]);
    assert_eq!(data["changes"][0]["unknown_paths"], json!([""]));
    assert_eq!(data["changes"][0]["forces_replacement"], true);
}

#[test]
fn replacement_names_its_cause_and_fits_a_terminal() {
    let project = Project::deployed(SHOP);
    project.write("page", "defaced");
    let inputs = format!(
        "-p folder={} -p greeting={}",
        "d".repeat(70),
        "g".repeat(70)
    );
    let (code, screen) = project
        .terminal(&format!("plan shop.yaml {inputs}"))
        .finish();
    assert_eq!(code, 0, "{screen}");
    let expected = [
        "± replace  data",
        "path:  (forces replacement)",
        "WARNING: 1 stateful object will be DESTROYED:\n  data\n",
    ];
    assert_contains(&screen, &expected);
    let mut lines = screen
        .lines()
        .skip_while(|line| !line.starts_with("Changes to "));
    // A value is never cut, so only the line of the long path may be wider than the terminal.
    let folder = "d".repeat(70);
    assert_contains(&screen, &[&folder, &"g".repeat(70)]);
    let fits = |line: &str| line.chars().count() <= 80 || line.ends_with(&folder);
    assert!(lines.all(fits), "{screen}");
}

#[test]
fn drift_is_shown_whether_or_not_the_plan_repairs_it() {
    let project = Project::deployed(SHOP);
    project.write("page", "defaced");
    let plan = project.run("plan shop.yaml --detailed-exitcode", 2).stdout;
    let expected = [
        "~ update   page",
        "defaced → hello",
        "1 resource has drifted",
    ];
    assert_contains(&plan, &expected);

    project.run("up shop.yaml --drift report", 0);
    let plan = project.run("plan shop.yaml --detailed-exitcode", 0).stdout;
    assert_contains(&plan, &["page", "The drift is reported, but not repaired."]);
}

#[test]
fn plan_in_a_cluster_reports_the_age_of_its_observations() {
    let (_directory, member) = member();
    let project = Project::on(&member, SHOP);
    project.run("up shop.yaml --observe-interval 24h", 0);
    project.run("stack check shop", 0);
    let plan = project.run("plan shop.yaml", 0).stdout;
    assert_contains(&plan, &["Unchanged objects were last read ", "--refresh"]);
    assert_contains(&plan, &["No changes, based on the last known state"]);
    assert!(project.json("plan shop.yaml --json")["observed_at"].is_string());
    let plan = project.run("plan shop.yaml --refresh", 0).stdout;
    assert_eq!(plan, "No changes. The stack matches the template.\n");

    project.run("up shop.yaml --observe-interval 0", 0);
    assert_eq!(project.json("plan shop.yaml --json")["refreshed"], true);
}

#[test]
fn retry_of_a_failed_update_is_planned() {
    let project = Project::deployed(
        "
parameters:
  version: { type: string, default: good }
resources:
  deploy:
    type: Anneal::Command
    properties:
      environment: { VERSION: { get_param: version } }
      create: 'true'
      update: test $VERSION != bad
",
    );
    project.run("apply shop.yaml -p version=bad --yes", 3);
    let plan = project.run("plan shop.yaml --detailed-exitcode", 2).stdout;
    assert_contains(&plan, &["~ update   deploy", "has not completed"]);
}

#[test]
fn unknown_group_members_are_mentioned() {
    let project = Project::new(
        "
resources:
  size: { type: OS::Heat::Value, properties: { type: number, value: 2 } }
  group:
    type: OS::Heat::ResourceGroup
    properties:
      count: { get_attr: [size, value] }
      resource_def: { type: OS::Heat::None }
",
    );
    let plan = project.run("plan shop.yaml", 0).stdout;
    assert_contains(
        &plan,
        &["The resources in group will be known only after apply."],
    );
    let plan = project.json("plan shop.yaml --json");
    assert_eq!(plan["unknown_groups"], json!(["group"]));
}

#[test]
fn error_does_not_quote_an_environment() {
    let project =
        Project::new("\nparameters: { pw: { type: string, hidden: true }, k: { type: number } }");
    project.write("env.yaml", "parameters: { pw: hunter2, k: big }");
    let error = project.run("validate shop.yaml -e env.yaml", 1).stdout;
    assert!(
        error.contains("env.yaml:1") && !error.contains("hunter2"),
        "{error}"
    );
}
