//! Tests that saved plans and reviews are incremental, and still yield Terraform's complete JSON.

use anneal_test_configurations::Project;
use anneal_test_support::{Anneal, CommandOutput};
use serde_json::Value;

use super::{create, last_omitted, served, served_with};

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
    let key = "member-key-".repeat(4);
    let project = served_with("on", &[("ANNEAL_ENCRYPTION_KEY", &key)]);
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
    let offline = Anneal::in_dir(&project.path(".")).run(&["tofu", "show", "-json", "../saved"]);
    assert_eq!((offline.code, &*offline.out), (1, ""), "{}", offline.err);
    assert!(offline.err.contains("ANNEAL_ENDPOINTS"), "{}", offline.err);
    let saved = project.path("../saved").display().to_string();
    let elsewhere = served("on").fails(&["tofu", "show", "-json", &saved]);
    assert!(elsewhere.contains("that made the plan"), "{elsewhere}");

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
fn compatible_plan_shows_as_json_without_a_cluster_unless_the_user_chose_auto() {
    let project = edited();
    let offline = || Anneal::in_dir(&project.path(".")).run(&["tofu", "show", "-json", "../saved"]);
    for flags in [&[][..], &["-refresh=false"]] {
        project.ok(&[&["tofu", "plan", "-out=../saved"], flags].concat());
        assert_eq!(listed(&offline()), (600, 1));
    }
    let mut variables = project.variables();
    variables.push(("ANNEAL_REFRESH".into(), "auto".into()));
    let anneal = project.anneal().with_variables(variables);
    anneal.ok(&["tofu", "plan", "-out=../saved"]);
    assert_eq!(last_omitted(&project), 600);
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

    project.write("../token", "rotated-secret");
    let mut store = project.anneal().command(&["secret", "set", "TOKEN"]);
    let value = std::fs::File::open(project.path("../token")).unwrap();
    assert!(store.stdin(value).output().unwrap().status.success());
    let refused = project.fails(&["tofu", "show", "-json", &flag]);
    assert!(refused.contains("request a new review"), "{refused}");
}

#[test]
fn review_masks_a_secret_that_a_skipped_object_has_gained_since_the_last_review() {
    let project = served("on");
    let main = r#"
resource "terraform_data" "item" { count = 600 }
resource "terraform_data" "store" {
  count = 16
  input = "public"
}"#;
    project.write("main.tf", main);
    create(&project);
    let review = || {
        project.write(
            "copy.tf",
            r#"output "copy" { value = "hunter2-at-length" }"#,
        );
        let shown = project.ok(&["plan", "--request-review"]).out;
        assert_eq!(last_omitted(&project), 616);
        project.write("copy.tf", "");
        shown
    };
    assert!(review().contains("hunter2"));

    project.edit(r#"= "public""#, r#"= sensitive("hunter2-at-length")"#);
    project.apply();
    for shown in [review(), review()] {
        assert!(
            shown.contains("copy") && !shown.contains("hunter2"),
            "{shown}"
        );
    }
}
