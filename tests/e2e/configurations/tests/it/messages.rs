//! Tests the error messages that the CLI prints for common mistakes with Terraform configurations.

use anneal_test_configurations::Project;

const MAIN: &str = "resource \"terraform_data\" \"a\" {}\n";

#[track_caller]
fn assert_fails(project: &Project, command: &str, message: &str) {
    let error = project.fails(&Vec::from_iter(command.split(' ')));
    assert!(error.contains(message), "{command}: {error}");
}

#[test]
fn mistyped_flag_gets_a_suggestion() {
    let project = Project::new(MAIN);
    assert_fails(&project, "apply -auto-aprove", "'--auto-approve'");
    assert_fails(&project, "plan -targt=terraform_data.a", "'--target'");
    assert_fails(&project, "plan -pparallelism=3", "undeclared variable");
}

#[test]
fn failed_provisioner_is_not_reported_as_retried() {
    let project = Project::new(
        r#"resource "terraform_data" "a" {
          provisioner "local-exec" { command = "echo ran >> log; exit 3" }
        }"#,
    );
    let error = project.fails(&["apply", "--yes"]);
    assert!(error.contains("(terraform_data): failed: "), "{error}");
    assert!(!error.contains("attempts"), "{error}");
    assert_eq!(project.read("log"), "ran\n");
}
