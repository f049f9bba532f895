//! Tests that a configuration or template can read another stack's outputs only if the submitting
//! user may read them.

use anneal_test_configurations::Project;
use anneal_test_support::Anneal;

use super::{apply_sibling, assert_contains};

const PASSWORD: &str = "correct-horse";

const NET: &str = r#"
    terraform {
      backend "gcs" { bucket = "states" }
    }
    output "cidr" { value = "10.0.0.0/16" }
    output "password" {
      value     = "correct-horse"
      sensitive = true
    }
"#;

const CONFIGURATION: &str = r#"
    data "terraform_remote_state" "net" {
      backend = "gcs"
      # The unsupported setting keeps a plan without the stack from contacting Google.
      config = { bucket = "states", universe_domain = "test" }
    }
    resource "terraform_data" "server" { input = data.terraform_remote_state.net.outputs.cidr }
"#;

const TEMPLATE: &str = "
heat_template_version: 2021-04-16
resources:
  net: { type: OS::Heat::Stack, external_id: shared/net }
  server: { type: OS::Heat::Value, properties: { value: { get_attr: [net, outputs, cidr] } } }
outputs:
  got: { value: { get_attr: [server, value] } }
";

/// The CLI arguments that plan the Terraform configuration and the YAML template, respectively.
const PLANS: [&[&str]; 2] = [&["plan"], &["plan", "../web.yaml"]];

/// Returns a project with a Terraform configuration and a template (`../web.yaml`), both of which
/// read the output named `output` from another stack.
fn readers_of(output: &str) -> Project {
    let project = Project::new(&CONFIGURATION.replace("cidr", output)).served();
    project.write("../web.yaml", &TEMPLATE.replace("cidr", output));
    project
}

fn apply_net(project: &Project) {
    apply_sibling(project, "net", NET, &["--namespace", "shared"]);
}

/// Creates an API token by running `anneal token create` with the arguments `grants`. Returns a CLI
/// runner that authenticates with that token.
pub(crate) fn with_token(project: &Project, grants: &str) -> Anneal {
    if grants.starts_with("--role operator --namespace default") {
        // Without a policy, the token could not read a backend.
        let set = "namespace set default --allow-type * --allow-provider * --allow-provisioner *";
        project.ok(&Vec::from_iter(set.split(' ')));
    }
    let command = format!("token create {grants}");
    let token = project.ok(&Vec::from_iter(command.split(' '))).out;
    let mut variables = project.variables();
    variables.extend([("ANNEAL_TOKEN".into(), token.trim().into())]);
    project.anneal().with_variables(variables)
}

pub(super) fn text(anneal: &Anneal, args: &[&str], code: i32) -> String {
    let output = anneal.run(args);
    assert_eq!(output.code, code, "{args:?}: {output:#?}");
    output.out + &output.err
}

#[test]
fn forbidden_source_looks_like_a_missing_source() {
    let project = readers_of("cidr");
    let stranger = with_token(&project, "--role operator --namespace default");
    let missing = PLANS.map(|args| text(&stranger, args, 1));
    apply_net(&project);
    assert_eq!(PLANS.map(|args| text(&stranger, args, 1)), missing);

    project.ok(&["apply", "--yes", "../web.yaml", "--stack", "web"]);
    project.write("../patch.yaml", "outputs: { more: { value: 1 } }");
    let patch = ["stack", "patch", "web", "-f", "../patch.yaml"];
    assert_contains(&text(&stranger, &patch, 1), "does not exist");
    project.ok(&patch);
}

#[test]
fn viewer_of_the_source_reads_only_outputs_that_are_not_sensitive() {
    let project = readers_of("cidr");
    apply_net(&project);
    let viewer = with_token(
        &project,
        "--role operator --namespace default --viewer-of shared",
    );
    for args in PLANS {
        text(&viewer, args, 0);
    }
    let unused = project.plan_json(&[]).to_string();
    assert!(!unused.contains(PASSWORD), "{unused}");
    viewer.ok(&["apply", "--yes", "../web.yaml", "--stack", "web"]);
    assert_contains(&text(&viewer, &["stack", "show", "web"], 0), "10.0.0.0/16");

    project.edit("outputs.cidr", "outputs.password");
    project.write("../web.yaml", &TEMPLATE.replace("cidr", "password"));
    for args in PLANS {
        assert_contains(&text(&viewer, args, 1), "is sensitive");
    }
}

#[test]
fn whole_map_of_outputs_hides_no_output_that_a_viewer_needs() {
    let project = readers_of("cidr");
    apply_net(&project);
    let viewer = with_token(
        &project,
        "--role operator --namespace default --viewer-of shared",
    );
    let plan = |input: &str, code| {
        let source = format!(
            "locals {{ net = data.terraform_remote_state.net.outputs }}\n\
             resource \"terraform_data\" \"whole\" {{ input = {input} }}"
        );
        project.write("whole.tf", &source);
        text(&viewer, &["plan", "-o", "terraform-json"], code)
    };
    for input in [
        "local.net",
        "data.terraform_remote_state.net.outputs",
        "try(local.net.password, \"none\")",
        "lookup(local.net, \"password\", \"none\")",
        "jsonencode(local.net)",
        "[for value in local.net : value]",
    ] {
        assert_contains(&plan(input, 1), "is sensitive");
    }
    for input in ["local.net.cidr", "lookup(local.net, \"cidr\", \"none\")"] {
        let plan = plan(input, 0);
        assert_contains(&plan, "are left out (password)");
        assert!(!plan.contains(PASSWORD), "{plan}");
    }

    project.write("../web.yaml", &TEMPLATE.replace("outputs, cidr", "outputs"));
    assert_contains(&text(&viewer, PLANS[1], 1), "reads all outputs");
    project.ok(PLANS[1]);
}

#[test]
fn sensitive_output_stays_masked_in_the_reader() {
    let project = readers_of("password");
    apply_net(&project);
    let viewer = with_token(&project, "--role viewer");
    let admin = project.anneal();
    for (anneal, args) in [
        (&admin, &["apply", "--yes"][..]),
        (&admin, &["apply", "--yes", "../web.yaml", "--stack", "web"]),
        (&admin, &["stack", "show", "web", "-o", "json"]),
        (&viewer, &["stack", "show", "web", "-o", "json"]),
        (&viewer, &["stack", "export", "web"]),
        (&viewer, &["resource", "show", "web", "server"]),
        (
            &viewer,
            &["resource", "show", "app", "terraform_data.server"],
        ),
    ] {
        let text = text(anneal, args, 0);
        assert!(!text.contains(PASSWORD), "{args:?}: {text}");
    }
    let revealed = project.ok(&["output", "web", "got", "--raw"]);
    assert_eq!(revealed.out.trim(), PASSWORD);
}

#[test]
fn public_value_that_quotes_a_secret_is_masked_in_part_and_only_for_viewers() {
    let source = r#"
        resource "terraform_data" "db" {
          input            = "orders.db.internal"
          triggers_replace = [sensitive("orders")]
        }
        output "host" { value = terraform_data.db.output }"#;
    let reader = r#"
        data "terraform_remote_state" "db" {
          backend = "anneal"
          config  = { stack = "db" }
        }
        output "host" { value = data.terraform_remote_state.db.outputs.host }"#;
    let project = Project::new(reader).served();
    apply_sibling(&project, "db", source, &[]);
    project.apply();
    assert_eq!(project.output("host"), "orders.db.internal");

    let viewer = with_token(&project, "--role viewer");
    let output = viewer.ok(&["output", "db", "host", "--raw"]).out;
    assert_eq!(output, "******.db.internal");
    let shown = viewer.ok(&["resource", "show", "db", "terraform_data.db", "-o", "json"]);
    assert!(!shown.out.contains("orders"), "{shown:?}");
}
