//! Tests that saved plans and reviews are incremental, and still yield Terraform's complete JSON.

use anneal_test_configurations::Project;
use anneal_test_support::CommandOutput;
use serde_json::Value;

use super::{create, last_omitted, served};

const MAIN: &str = r#"
resource "terraform_data" "item" { count = 600 }
resource "terraform_data" "beside" { input = "old ${uuid()}" }
"#;

pub(super) fn plan_and_apply(project: &Project) -> CommandOutput {
    project.ok(&["plan", "--out=../saved"]);
    let shown = project.ok(&["tofu", "show", "-json", "../saved"]);
    assert!(!shown.err.contains("warning"), "{}", shown.err);
    project.ok(&["apply", "--yes", "../saved"])
}

fn edited() -> Project {
    let project = served("on");
    project.write("main.tf", MAIN);
    create(&project);
    project.edit("old", "new");
    project
}

/// Returns the numbers of unchanged and of changed resources.
fn listed(shown: &CommandOutput) -> (usize, usize) {
    let json: Value = serde_json::from_str(&shown.out).unwrap();
    let changes = json["resource_changes"].as_array().unwrap();
    let unchanged = changes
        .iter()
        .filter(|it| it["change"]["actions"][0] == "no-op")
        .count();
    (unchanged, changes.len() - unchanged)
}

#[test]
fn saved_plan_holds_the_change_and_the_cluster_adds_the_rest_until_it_is_stale() {
    let project = edited();
    project.ok(&["plan", "--out=../saved"]);
    assert_eq!(last_omitted(&project), 600);
    let show = || project.ok(&["tofu", "show", "-json", "../saved"]);
    let shown = show();
    assert_eq!((listed(&shown), &*shown.err), ((600, 1), ""));

    project.ok(&["apply", "--yes", "../saved"]);
    let shown = show();
    assert_eq!(listed(&shown), (0, 1));
    assert!(
        shown.err.contains("not the unchanged objects"),
        "{}",
        shown.err
    );
}

#[test]
fn review_builds_its_json_on_request() {
    let project = edited();
    let review: Value = project
        .anneal()
        .json(&["plan", "--request-review"])
        .unwrap();
    assert_eq!(last_omitted(&project), 600);
    let flag = format!("-review={}", review["id"].as_str().unwrap());
    assert_eq!(
        listed(&project.ok(&["tofu", "show", "-json", &flag])),
        (600, 1)
    );
}
