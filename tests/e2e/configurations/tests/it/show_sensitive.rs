//! Tests who sees the sensitive values of a plan, and where they are kept.

use anneal_test_configurations::Project;

use crate::showing::{text, words};

const MAIN: &str = r#"
variable "key" { sensitive = true }
resource "terraform_data" "a" { input = var.key }
output "key" {
  value     = var.key
  sensitive = true
}
"#;

#[test]
fn only_an_operator_who_asks_sees_the_sensitive_values_of_a_plan() {
    let project = Project::new(MAIN).served();
    let applied = text(
        &project,
        "apply -auto-approve -show-sensitive -var key=planted-1",
    );
    assert!(applied.contains("+ input  = \"planted-1\""), "{applied}");
    assert!(applied.ends_with("key = \"planted-1\"\n"), "{applied}");

    let change = "\"planted-1\" -> \"planted-2\"";
    let native = project.ok(&["plan", "--show-sensitive", "--var", "key=planted-2"]);
    assert!(native.out.contains(change), "{native:#?}");
    for flag in ["-show-sensitive", "-show-sensitive=false"] {
        let plan = text(
            &project,
            &format!("plan {flag} -out=../saved -var key=planted-2"),
        );
        assert_eq!(
            plan.contains("planted"),
            flag == "-show-sensitive",
            "{plan}"
        );
        assert!(!text(&project, "show ../saved").contains("planted"));
        assert!(text(&project, "show -show-sensitive ../saved").contains(change));
    }
    assert!(text(&project, "apply -show-sensitive ../saved").contains(change));
    for command in ["stack events app", "stack history app"] {
        let shown = project.ok(&Vec::from_iter(command.split(' '))).out;
        assert!(!shown.contains("planted"), "{shown}");
    }
    let error = project.fails(&words("plan -show-sensitive -request-review -var key=a"));
    assert!(error.contains("--request-review"), "{error}");

    project.ok(&["namespace", "set", "default", "--preset", "restricted"]);
    let token = project.ok(&["token", "create", "ci", "--role", "planner"]);
    let mut variables = project.variables();
    variables.push(("ANNEAL_TOKEN".into(), token.out.trim().to_owned()));
    let planner = project.anneal().with_variables(variables);
    let saved = planner.ok(&words("plan -out=../masked -var key=other"));
    assert!(saved.err.contains("--request-review"), "{saved:#?}");
    assert!(!saved.out.contains("To apply"), "{saved:#?}");
    for command in [
        "plan -show-sensitive -out=../refused -var key=other",
        "show -show-sensitive ../masked",
        "show -show-sensitive",
        "state show -show-sensitive terraform_data.a",
        "output -show-sensitive",
    ] {
        let output = planner.run(&words(command));
        assert!(output.code == 1 && output.out.is_empty(), "{output:#?}");
        assert!(output.err.contains("operator"), "{output:#?}");
    }
    assert!(!project.path("../refused").exists());
}
