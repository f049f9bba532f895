//! Tests that a plan names the stacks that read its outputs, and that `--downstream` plans them.

mod random;

use anneal_test_configurations::Project;
use anneal_test_support::Anneal;
use serde_json::{Value, json};

use super::access::with_token;
use super::{apply_sibling, apply_template, assert_contains, show};

const NET: &str = r#"
    variable "range" { default = "10.1" }
    variable "label" { default = "old" }
    variable "key" { default = "correct-horse" }
    resource "terraform_data" "vpc" { triggers_replace = var.range }
    output "vpc" { value = terraform_data.vpc.id }
    output "label" { value = var.label }
    output "unused" { value = var.key == "" }
    output "key" {
      value     = var.key
      sensitive = true
    }
"#;

const DNS: &str = "
heat_template_version: 2021-04-16
resources:
  billing: { type: OS::Heat::Stack, external_id: default/billing }
  record:
    type: OS::Heat::TestResource
    properties: { value: { get_attr: [billing, outputs, database] } }
";

/// Returns `body` as a configuration in which `READ` stands for the outputs of `stack`.
fn reading(stack: &str, body: &str) -> String {
    let source = format!(
        "data \"terraform_remote_state\" \"{stack}\" {{\n backend = \"anneal\"\n \
         config = {{ stack = \"{stack}\", namespace = \"default\" }}\n}}\n"
    );
    source
        + &body.replace(
            "READ",
            &format!("data.terraform_remote_state.{stack}.outputs"),
        )
}

const BILLING: &str = r#"
    resource "terraform_data" "database" {
      input            = READ.label
      triggers_replace = READ.vpc
    }
    output "database" { value = terraform_data.database.id }
"#;

/// Applies `net`, the configuration `billing` that reads it, and the template `dns` that reads
/// `billing`.
fn linked(dns_namespace: &str) -> Project {
    let project = Project::new("").served();
    apply_sibling(&project, "net", NET, &[]);
    apply_sibling(&project, "billing", &reading("net", BILLING), &[]);
    apply_template(&project, "dns", DNS, &["--namespace", dns_namespace]);
    project
}

fn plan_net(anneal: &Anneal, flags: &str) -> Value {
    let command = format!("plan ../net {flags}");
    anneal
        .json(&Vec::from_iter(command.split_whitespace()))
        .unwrap()
}

fn list(value: &Value) -> impl Iterator<Item = &Value> {
    value.as_array().into_iter().flatten()
}

fn word(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

fn actions(plan: &Value) -> Vec<String> {
    let action = |it: &Value| format!("{} {}", word(&it["action"]), word(&it["name"]));
    list(&plan["resources"]).map(action).collect()
}

/// Describes each reader by its name, its status and the actions that the plan causes.
fn readers(plan: &Value) -> Vec<String> {
    let describe = |reader: &Value| {
        let (name, status) = (word(&reader["name"]), word(&reader["status"]));
        let text = format!("{name} {status} {}", actions(&reader["plan"]).join(", "));
        text.trim().to_owned()
    };
    list(&plan["readers"]).map(describe).collect()
}

#[test]
fn plan_names_only_the_readers_of_the_outputs_that_it_changes() {
    let project = linked("default");
    let anneal = project.anneal();
    let plan = plan_net(&anneal, "-var range=10.2");
    assert_eq!(readers(&plan), ["billing"]);
    assert_eq!(plan["readers"][0]["sources"][0]["outputs"], json!(["vpc"]));
    assert_eq!(readers(&plan_net(&anneal, "--destroy")), ["billing"]);
    assert!(readers(&plan_net(&anneal, "-var key=")).is_empty());
    assert!(readers(&plan_net(&anneal, "")).is_empty());

    project.write(
        "../net/main.tf",
        r#"resource "terraform_data" "vpc" { triggers_replace = "10.1" }"#,
    );
    let removed = &plan_net(&anneal, "")["readers"][0]["sources"][0];
    assert_eq!(removed["outputs"], json!(["label", "vpc"]));

    project.ok(&["stack", "delete", "billing", "--wait"]);
    assert!(readers(&plan_net(&anneal, "--destroy")).is_empty());
}

#[test]
fn downstream_follows_unknown_outputs_through_both_languages_and_stops_at_unchanged_ones() {
    let project = linked("default");
    std::fs::remove_dir_all(project.path("../billing")).unwrap();
    let anneal = project.anneal();
    let replaced = [
        "billing changed replace terraform_data.database",
        "dns changed update record",
    ];
    assert_eq!(
        readers(&plan_net(&anneal, "--downstream -var range=10.2")),
        replaced
    );
    let updated = ["billing changed update terraform_data.database"];
    assert_eq!(
        readers(&plan_net(&anneal, "--downstream -var label=new")),
        updated
    );
    for stack in ["net", "billing", "dns"] {
        assert_eq!(show(&project, stack)["revision"], 1);
    }

    let plan = plan_net(&anneal, "--downstream --destroy");
    assert_eq!(readers(&plan), ["billing failed", "dns failed"]);
    assert_contains(
        &plan["readers"][0].to_string(),
        "stack net would be destroyed",
    );
    assert_contains(
        word(&plan["readers"][1]["problem"]),
        "default/billing, which could not",
    );
}

#[test]
fn example_templates_do_what_their_downstream_plan_announces() {
    let project = Project::new("").served();
    let example = concat!(
        env!("CARGO_MANIFEST_DIR"),
        "/../../../examples/linked/templates"
    );
    for name in ["network", "billing", "shop", "dns"] {
        project.ok(&["apply", "--yes", &format!("{example}/{name}.yaml")]);
    }
    let change = [&format!("{example}/network.yaml"), "-p", "cidr=10.2.0.0/16"];
    let json = |args: &[&str]| -> Value { project.anneal().json(args).unwrap() };
    let plan = json(&[&["plan", "--downstream"], &change[..]].concat());
    let expected = [
        "billing changed update database",
        "shop changed update trusted_range",
        "dns changed update billing_record",
    ];
    assert_eq!(readers(&plan), expected);
    let database = &plan["readers"][0]["plan"]["resources"][0];
    assert_eq!(database["may_be_replaced"], true);
    project.ok(&[&["apply", "--yes"], &change[..]].concat());
    for reader in list(&plan["readers"]) {
        let stored = ["--stored", "--stack", word(&reader["name"])];
        let mut needed = actions(&json(&[&["plan"], &stored[..]].concat()));
        needed.retain(|action| !action.starts_with("unchanged"));
        let announced = actions(&reader["plan"]).join(",");
        assert_eq!(
            needed.join(","),
            announced.replace("update database", "replace database")
        );
        project.ok(&[&["apply", "--yes"], &stored[..]].concat());
    }
}

#[test]
fn drift_of_a_reader_is_shown_apart_and_stays_unrepaired() {
    let project = Project::new("").served();
    let body = r#"
        provider "rehearsal" { endpoint = "@ENDPOINT@" }
        resource "rehearsal_thing" "gone" { name = "gone" }
        resource "terraform_data" "sign" { input = READ.label }
    "#;
    apply_sibling(&project, "net", NET, &[]);
    apply_sibling(&project, "app", &reading("net", body), &[]);
    project.cloud.remove("gone");
    project.cloud.take_changes();
    let plan = plan_net(&project.anneal(), "--downstream --refresh -var label=new");
    assert_eq!(readers(&plan), ["app changed update terraform_data.sign"]);
    assert_eq!(
        actions(&plan["readers"][0]["unrelated"]),
        ["create rehearsal_thing.gone"]
    );
    assert!(project.cloud.take_changes().is_empty());
}

#[test]
fn recreated_source_is_previewed_in_both_languages() {
    let project = linked("default");
    let template = DNS
        .replace("default/billing", "net")
        .replace("database", "label");
    apply_template(&project, "web", &template, &[]);
    project.ok(&["destroy", "--yes", "../net"]);
    let plan = plan_net(&project.anneal(), "--downstream -var label=new");
    let readers = readers(&plan);
    assert_eq!(
        readers[0],
        "billing changed replace terraform_data.database"
    );
    assert!(
        readers[1].starts_with("web changed") && readers[1].contains("update record"),
        "{plan:#}"
    );
}

#[test]
fn reader_that_applied_an_output_in_part_is_affected_by_its_old_value() {
    let project = linked("default");
    apply_sibling(&project, "net", NET, &["-var=label=new"]);
    project.ok(&[
        "apply",
        "--yes",
        "../billing",
        "-target=terraform_data.database",
    ]);
    let plan = plan_net(&project.anneal(), "--downstream");
    assert_eq!(
        readers(&plan),
        ["billing changed update terraform_data.database"]
    );
    apply_sibling(&project, "net", NET, &[]);
    assert_eq!(show(&project, "billing")["out_of_date"][0]["name"], "net");
    project.ok(&["apply", "--yes", "../billing"]);
    assert_eq!(show(&project, "billing")["out_of_date"], Value::Null);
}

#[test]
fn replacement_in_a_protected_reader_is_announced_as_rejected() {
    let project = linked("default");
    project.ok(&["apply", "--yes", "../billing", "--protect"]);
    let plan = plan_net(&project.anneal(), "--downstream -var range=10.2");
    assert_contains(
        &plan["readers"][0]["warnings"].to_string(),
        "would be rejected",
    );
}

#[test]
fn group_of_unknown_size_is_deferred_and_not_created() {
    let project = Project::new("").served();
    let net = r#"
        variable "size" { default = 2 }
        resource "terraform_data" "size" { input = var.size }
        output "size" { value = terraform_data.size.output }
    "#;
    let group = "
heat_template_version: 2021-04-16
resources:
  net: { type: OS::Heat::Stack, external_id: net }
  group:
    type: OS::Heat::ResourceGroup
    properties:
      count: { get_attr: [net, outputs, size] }
      resource_def: { type: OS::Heat::TestResource }
";
    apply_sibling(&project, "net", net, &[]);
    apply_template(&project, "web", group, &[]);
    let plan = plan_net(&project.anneal(), "--downstream -var size=1");
    let reader = &plan["readers"][0];
    assert_eq!(reader["deferred"], json!(["group"]));
    assert!(!readers(&plan)[0].contains("create"), "{reader}");
}

#[test]
fn cycle_is_reported() {
    let project = linked("default");
    let body = r#"resource "terraform_data" "rule" { input = READ.database }"#;
    apply_sibling(&project, "net", &(reading("billing", body) + NET), &[]);
    let plan = plan_net(&project.anneal(), "--downstream -var range=10.2");
    assert_eq!(readers(&plan).last().unwrap(), "net cycle");
    let plan = plan_net(&project.anneal(), "--downstream -var label=new");
    assert_eq!(readers(&plan).len(), 1);
}

#[test]
fn reader_is_counted_named_or_planned_according_to_the_role_in_its_namespace() {
    let project = linked("edge");
    let flags = "--downstream -var range=10.2";
    let stranger = with_token(&project, "--role operator --namespace default");
    let plan = plan_net(&stranger, flags);
    assert_eq!(
        (readers(&plan).len(), &plan["hidden_readers"]),
        (1, &json!(1))
    );
    assert!(!plan.to_string().contains("dns"), "{plan}");

    let viewer = with_token(
        &project,
        "--role operator --namespace default --viewer-of edge",
    );
    let plan = plan_net(&viewer, flags);
    assert_eq!(readers(&plan)[1], "dns failed");
    assert_contains(
        word(&plan["readers"][1]["problem"]),
        "planner role in namespace edge",
    );
}

#[test]
fn planner_cannot_choose_the_inputs_of_a_reader_that_stores_secrets() {
    let project = Project::new("").served();
    apply_sibling(&project, "net", NET, &[]);
    let body = r#"resource "terraform_data" "sign" { input = READ.label }"#;
    let secret = format!("{body}\nvariable \"password\" {{ sensitive = true }}");
    apply_sibling(&project, "a", &reading("net", body), &[]);
    apply_sibling(
        &project,
        "b",
        &reading("net", &secret),
        &["-var=password=swordfish"],
    );
    let template = DNS
        .replace("default/billing", "net")
        .replace("database", "label");
    let hidden = format!("{template}parameters: {{ key: {{ type: string, hidden: true }} }}");
    apply_template(&project, "c", &template, &[]);
    apply_template(&project, "d", &hidden, &["-p", "key=swordfish"]);
    project.ok(&["namespace", "set", "default", "--preset", "restricted"]);
    let plan = plan_net(
        &with_token(&project, "--role planner"),
        "--downstream -var label=new",
    );
    let statuses = Vec::from_iter(list(&plan["readers"]).map(|it| word(&it["status"])));
    assert_eq!(
        statuses,
        ["changed", "failed", "changed", "failed"],
        "{plan:#}"
    );
    assert_contains(word(&plan["readers"][1]["problem"]), "operator role");
}

#[test]
fn planned_secret_stays_masked_in_the_plans_of_readers() {
    let project = Project::new("").served();
    apply_sibling(&project, "net", NET, &[]);
    let body = r#"resource "terraform_data" "login" { input = READ.key }"#;
    apply_sibling(&project, "app", &reading("net", body), &[]);
    let template = DNS
        .replace("default/billing", "net")
        .replace("database", "key");
    apply_template(&project, "web", &template, &[]);
    let plan = plan_net(&project.anneal(), "--downstream -var key=battery-staple");
    let expected = [
        "app changed update terraform_data.login",
        "web changed update record",
    ];
    assert_eq!(readers(&plan), expected);
    let shown = plan["readers"].to_string();
    assert!(
        !shown.contains("battery") && !shown.contains("horse"),
        "{shown}"
    );
}

#[test]
fn passed_credentials_reach_only_the_named_readers() {
    let project = Project::new("").served();
    apply_sibling(&project, "net", NET, &[]);
    let body = r#"resource "terraform_data" "sign" { input = READ.label }"#;
    let mut variables = project.variables();
    variables.push(("CLOUD_KEY".into(), "planted".into()));
    let job = project.anneal().with_variables(variables);
    for name in ["a", "b"] {
        project.write(&format!("../{name}/main.tf"), &reading("net", body));
        job.ok(&[
            "apply",
            "--yes",
            "--start-empty",
            &format!("../{name}"),
            "--pass-env",
            "CLOUD_*",
        ]);
    }
    let plan = plan_net(
        &job,
        "--downstream -var label=new --pass-env CLOUD_* --pass-to a",
    );
    assert_eq!(
        readers(&plan),
        ["a changed update terraform_data.sign", "b failed"]
    );
    assert_contains(word(&plan["readers"][1]["problem"]), "--pass-to default/b");
    let typo = job.run(&[
        "plan",
        "../net",
        "--downstream",
        "--pass-env",
        "CLOUD_*",
        "--pass-to",
        "c",
    ]);
    assert_contains(&typo.err, "no stack of that name reads stack net");
}
