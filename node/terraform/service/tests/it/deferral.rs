//! A deferral does not separate changes that belong in the same plan.

use crate::project::{Project, actions, text};

#[test]
fn change_waits_for_the_deferred_object_that_must_react_to_it() {
    for (lifecycle, usage) in [
        (
            "lifecycle { create_before_destroy = true }",
            "input = terraform_data.db.id",
        ),
        (
            "",
            "lifecycle { replace_triggered_by = [terraform_data.db] }",
        ),
    ] {
        let source = |version: u32, count: &str| {
            format!(
                r#"resource "terraform_data" "size" {{ input = {version} }}
                resource "terraform_data" "db" {{
                  triggers_replace = {version}
                  {lifecycle}
                }}
                resource "terraform_data" "user" {{
                  count = {count}
                  {usage}
                }}"#
            )
        };
        let mut project = Project::new(&source(1, "1"));
        project.converge();
        project.write("main.tf", &source(2, "terraform_data.size.output"));
        let plan = project.preview().unwrap();
        assert_eq!(actions(&plan), ["update size"], "{}", text(&plan));

        project.write("main.tf", &source(2, "length(terraform_data.db.id)"));
        let plan = project.preview().unwrap();
        assert!(plan.compiled.is_none(), "{}", text(&plan));
    }
}
