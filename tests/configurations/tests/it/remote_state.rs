//! The data source `terraform_remote_state`.

use anneal_test_configurations::Project;
use serde_json::json;

const READER: &str = r#"
    data "terraform_remote_state" "network" {
      backend  = "local"
      config   = { path = "network/terraform.tfstate" }
      defaults = { zone = "default", size = 1 }
    }
    resource "terraform_data" "server" { input = data.terraform_remote_state.network.outputs }
    output "server" { value = terraform_data.server.output }
"#;

fn write_state(project: &Project, zone: &str) {
    let outputs = json!({ "zone": { "value": zone, "type": "string" } });
    let state = json!({ "version": 4, "serial": 1, "outputs": outputs, "resources": [] });
    project.write("network/terraform.tfstate", &state.to_string());
}

#[test]
fn local_state_overrides_the_defaults_and_is_read_by_every_plan() {
    for project in [Project::new(READER), Project::new(READER).served()] {
        write_state(&project, "a");
        project.apply();
        assert_eq!(project.output("server"), json!({ "zone": "a", "size": 1 }));
        project.assert_no_changes();
        write_state(&project, "b");
        assert_eq!(project.actions(&[]), ["terraform_data.server: update"]);
    }
}

#[test]
fn missing_state_file_is_named() {
    let error = Project::new(READER).fails(&["plan"]);
    assert!(
        error.contains("cannot read the state file network/terraform.tfstate"),
        "{error}"
    );
}
