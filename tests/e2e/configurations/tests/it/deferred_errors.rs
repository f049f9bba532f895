//! Tests the errors of an apply that fails between two rounds.

use std::fs;

use anneal_test_configurations::Project;

#[test]
fn error_says_why_deferred_changes_were_not_applied() {
    let project = Project::new(
        r#"resource "terraform_data" "a" {}
           resource "terraform_data" "b" { count = length(terraform_data.a.id) > 0 ? 1 : 0 }"#,
    );
    // The input ends before the second plan's prompt.
    project.write("../answers", "yes\n");
    let answers = fs::File::open(project.path("../answers")).unwrap();
    let mut command = project.anneal().command(&["tofu", "apply"]);
    let output = command.stdin(answers).output().unwrap();
    let error = String::from_utf8_lossy(&output.stderr);
    assert_eq!(output.status.code(), Some(1), "{error}");
    assert!(error.contains("cannot read the approval"), "{error}");
    assert!(error.contains("earlier changes remain"), "{error}");
    assert!(!error.contains("nothing was changed"), "{error}");
}
