//! Tests configurations on a cluster that read variable files.

use anneal_test_configurations::Project;

use crate::showing::{text, words};
use crate::transient::contains;

const MAIN: &str = r#"
variable "env" {}
resource "terraform_data" "first" {}
resource "terraform_data" "own" {
  input = var.env == "prod" ? file("prod.tfvars") : "${file("dev.tfvars")} ${terraform_data.first.id}"
}
resource "terraform_data" "prod" {
  count = var.env == "prod" ? 1 : 0
  input = file("prod.tfvars")
}
output "own" { value = split(" ", terraform_data.own.output)[0] }
output "all" { value = join(" ", fileset(".", "*.tfvars")) }
"#;

#[test]
fn cluster_gets_only_the_variable_file_that_the_plan_reads() {
    let project = Project::new(MAIN).served();
    project.write("dev.tfvars", "env=\"dev\"");
    project.write("prod.tfvars", "key=\"PLANTED\"");
    text(&project, "plan -var-file=dev.tfvars -out=../saved");
    text(&project, "apply ../saved");
    assert_eq!(project.output("own"), "env=\"dev\"");
    assert_eq!(project.output("all"), "dev.tfvars prod.tfvars");

    let unknown = "output \"late\" { value = try(file(\"${substr(terraform_data.first.id, 0, 0)}prod.tfvars\"), \"\") }";
    project.write("late.tf", unknown);
    let error = project.fails(&words("plan -var env=dev"));
    assert!(error.contains("only if its path is known"), "{error}");
    for place in ["../saved", "../member", "../host"] {
        assert!(!contains(&project.path(place), "PLANTED"), "{place}");
    }
}
