//! Tests applies that need several rounds because some blocks can be planned only after others are
//! applied.

use anneal_test_configurations::Project;

const UNKNOWN_COUNT: &str = r#"
    resource "rehearsal_thing" "network" {
      name  = "network"
      place = "west"
    }
    resource "rehearsal_thing" "server" {
      count = length(rehearsal_thing.network.id) > 0 ? 1 : 0
      name  = "server"
      place = rehearsal_thing.network.place
    }
"#;

#[test]
fn deferred_block_is_shown_and_created_in_a_second_round() {
    let project = Project::new(UNKNOWN_COUNT).with_provider();
    let plan = project.plan_json(&[]);
    assert_eq!(
        plan["deferred_resources"][0]["address"],
        "rehearsal_thing.server"
    );
    project.apply();
    assert_eq!(
        project.cloud.take_changes(),
        ["create network", "create server"]
    );
    project.assert_no_changes();
}

#[test]
fn deferred_object_is_not_replaced_without_a_reviewed_plan() {
    let project = Project::new(UNKNOWN_COUNT).with_provider();
    project.apply();
    project.cloud.take_changes();
    project.edit("west", "east");
    assert_eq!(
        project.actions(&[]),
        ["rehearsal_thing.network: delete,create"]
    );
    // The first plan replaces only the network. Replacing the server takes a second plan, which is
    // computed afterwards. `--yes` approves only the first plan, so the apply fails before it
    // replaces the server.
    let output = project.fails(&["apply", "--yes", "--timeout", "60s"]);
    assert_eq!(
        project.cloud.take_changes(),
        ["delete network", "create network"],
        "{output}"
    );
    assert_eq!(
        project.actions(&[]),
        ["rehearsal_thing.server[0]: delete,create"]
    );
    project.apply();
    assert_eq!(project.cloud.object("server")["place"], "east");
}

#[test]
fn provider_is_configured_from_a_resource_of_the_same_stack() {
    let project = Project::new(
        r#"
        resource "terraform_data" "cluster" { input = "@ENDPOINT@" }
        provider "rehearsal" { endpoint = terraform_data.cluster.output }
        resource "rehearsal_thing" "app" { name = "app" }
        "#,
    );
    assert_eq!(
        project.actions(&[]),
        [
            "rehearsal_thing.app: create",
            "terraform_data.cluster: create"
        ]
    );
    project.ok(&["tofu", "plan", "-out=saved"]);
    project.ok(&["tofu", "apply", "saved"]);
    project.assert_no_changes();
    project.destroy();
    assert_eq!(project.cloud.take_changes(), ["create app", "delete app"]);
}

#[test]
fn unknown_provider_does_not_expose_a_create_first_object_to_early_deletion() {
    let project = Project::new(
        r#"
        resource "terraform_data" "nodes" {
          triggers_replace = "v1"
          lifecycle { create_before_destroy = true }
        }
        resource "terraform_data" "db" {
          triggers_replace = "v1"
          lifecycle { create_before_destroy = true }
        }
        resource "terraform_data" "cluster" { input = ["@ENDPOINT@", terraform_data.nodes.id] }
        provider "rehearsal" { endpoint = terraform_data.cluster.output[0] }
        resource "rehearsal_thing" "app" {
          name       = "app"
          place      = terraform_data.db.id
          depends_on = [terraform_data.nodes]
        }
        "#,
    );
    project.apply();
    project.write("main.tf", &project.read("main.tf").replace("v1", "v2"));
    assert_eq!(
        project.actions(&[]),
        [
            "terraform_data.cluster: update",
            "terraform_data.nodes: create,delete"
        ]
    );
    // The first plan has not shown that the second destroys objects.
    let refusal = project.fails(&["tofu", "apply", "-auto-approve"]);
    assert!(refusal.contains("not in the first plan"), "{refusal}");
    assert_eq!(project.cloud.take_changes(), ["create app"]);
    project.ok(&["tofu", "apply", "-auto-approve"]);
    project.assert_no_changes();
}

#[test]
fn create_first_object_that_a_provider_reads_is_replaced_in_one_apply() {
    let project = Project::new(
        r#"
        resource "terraform_data" "cluster" {
          input            = "@ENDPOINT@"
          triggers_replace = "v1"
          lifecycle { create_before_destroy = true }
        }
        provider "rehearsal" { endpoint = terraform_data.cluster.output }
        resource "rehearsal_thing" "app" { name = "app" }
        "#,
    );
    project.apply();
    project.edit("v1", "v2");
    assert_eq!(
        project.actions(&[]),
        ["terraform_data.cluster: create,delete"]
    );
    project.apply();
    assert_eq!(project.cloud.take_changes(), ["create app"]);
    project.assert_no_changes();
}

#[test]
fn provider_defers_an_object_whose_kind_the_same_apply_registers() {
    let object = "resource \"rehearsal_thing\" \"object\" {\nname = \"object\"\ncomment = \"needs=kind\"\n}\n";
    let project = Project::new(object).with_provider();
    let error = project.fails(&["plan"]);
    assert!(error.contains("the kind is not registered"), "{error}");
    let kind = "resource \"terraform_data\" \"kind\" {\nprovisioner \"local-exec\" { command = \"touch kind\" }\n}";
    project.write("kind.tf", kind);
    assert_eq!(project.actions(&[]), ["terraform_data.kind: create"]);
    project.ok(&["tofu", "apply", "-auto-approve"]);
    assert_eq!(project.cloud.take_changes(), ["create object"]);
}

#[test]
fn objects_are_replaced_and_removed_together_with_what_configures_their_provider() {
    for (upstream, lifecycle) in [
        ("triggers_replace", ""),
        ("triggers_replace", "create_before_destroy = true"),
        ("input", ""),
    ] {
        let project = Project::new(&format!(
            r#"
            resource "terraform_data" "cluster" {{
              {upstream} = "v1"
              lifecycle {{
                {lifecycle}
              }}
            }}
            locals {{ known = [terraform_data.cluster.id, terraform_data.cluster.output] }}
            provider "rehearsal" {{ endpoint = jsonencode(local.known) == "" ? "" : "@ENDPOINT@" }}
            resource "rehearsal_thing" "moved" {{
              name  = "moved"
              place = "v1"
            }}
            resource "rehearsal_thing" "dropped" {{
              count = "v1" == "v${{1}}" ? 1 : 0
              name  = "dropped"
            }}
            "#
        ));
        project.apply();
        project.write("main.tf", &project.read("main.tf").replace("v1", "v2"));
        // Without a refresh, no call needs the endpoint, so nothing is deferred.
        project.ok(&["apply", "--yes", "--refresh=false", "--timeout", "30s"]);
        assert_eq!(project.cloud.object("moved")["place"], "v2");
        assert!(
            project
                .cloud
                .take_changes()
                .contains(&"delete dropped".into())
        );
        project.assert_no_changes();
    }
}

#[test]
fn last_object_of_a_provider_is_removed_while_its_settings_are_unknown() {
    let cluster = r#"
        resource "terraform_data" "cluster" { triggers_replace = "v1" }
        provider "rehearsal" { endpoint = terraform_data.cluster.id == "" ? "" : "@ENDPOINT@" }
    "#;
    let project = Project::new(cluster);
    project.write(
        "app.tf",
        r#"resource "rehearsal_thing" "app" { name = "app" }"#,
    );
    project.apply();
    project.write("app.tf", "");
    project.edit("v1", "v2");
    project.ok(&["apply", "--yes", "--refresh=false", "--timeout", "30s"]);
    assert_eq!(project.cloud.take_changes(), ["create app", "delete app"]);
    project.assert_no_changes();
}
