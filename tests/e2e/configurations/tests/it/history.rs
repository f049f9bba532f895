//! Revisions and reviews keep their plans, commits and messages, in both languages.

use std::process::Command;

use anneal_test_configurations::Project;
use serde_json::Value;

const SOURCE: &str = r#"
    variable "password" {
      sensitive = true
      default   = "pw-1"
    }
    resource "terraform_data" "login" { input = "ann:${var.password}" }
    resource "terraform_data" "copy" { input = "db://${terraform_data.login.output}" }
    resource "terraform_data" "rule" {
      for_each = toset(["ssh"])
      input    = { cidr = "10.0.0.0/8" }
    }
"#;

fn history(project: &Project, stack: &str, flags: &[&str]) -> String {
    project
        .ok(&[&["stack", "history", stack], flags].concat())
        .out
}

fn commit(project: &Project) -> String {
    let git = |arguments: &str| {
        let mut git = Command::new("git");
        git.args(["-c", "user.name=test", "-c", "user.email=test@example.com"]);
        let output = git
            .args(arguments.split(' '))
            .current_dir(project.path("."))
            .output();
        String::from_utf8(output.unwrap().stdout).unwrap()
    };
    git("init -q");
    git("commit -q --allow-empty -m change");
    git("rev-parse HEAD").trim().to_owned()
}

#[test]
fn history_of_an_address_has_its_values_and_notes_but_no_secret() {
    for is_served in [false, true] {
        let project = Project::new(SOURCE);
        let project = if is_served { project.served() } else { project };
        let commit = commit(&project);
        let apply = ["apply", "--yes", "--stack", "web"];
        project.ok(&apply);
        project.edit("10.0.0.0/8", "0.0.0.0/0");
        project.ok(&[
            "plan",
            "--stack",
            "web",
            "--out",
            "saved",
            "--message",
            "Open SSH",
        ]);
        project.ok(&["apply", "saved", "--yes"]);
        for change in [("pw-1", "pw-2"), ("db://", "pg://"), ("pw-2", "pw-3")] {
            project.edit(change.0, change.1);
            project.ok(&apply);
        }
        // A message alone is not a change.
        project.ok(&[&apply[..], &["--message", "nothing"]].concat());
        let list = history(&project, "web", &[]);
        assert!(
            list.contains("Open SSH") && !list.contains("nothing"),
            "{list}"
        );

        let text = history(
            &project,
            "web",
            &["--resource", r#"terraform_data.rule["ssh"]"#],
        );
        for expected in [
            "Revision 1",
            "Revision 2",
            "Open SSH",
            &commit,
            "10.0.0.0/8",
            "0.0.0.0/0",
        ] {
            assert!(text.contains(expected), "{expected} is not in {text}");
        }
        assert!(
            !text.contains("Revision 3") && !text.contains("login"),
            "{text}"
        );
        for revision in ["3", "4", "5"] {
            let json = history(&project, "web", &["--revision", revision, "-o", "json"]);
            assert!(
                json.contains("terraform_data.copy") && !json.contains("pw-"),
                "{json}"
            );
        }
        assert!(
            project
                .fails(&["stack", "history", "web", "--revision", "9"])
                .contains("no revision 9")
        );
    }
}

#[test]
fn history_of_a_template_also_names_changes_without_a_plan() {
    let project = Project::new("").served();
    let write = |value: &str| {
        let resource = format!("{{type: OS::Heat::Value, properties: {{value: {value}}}}}");
        let text = format!("heat_template_version: 2018-08-31\nresources: {{size: {resource}}}");
        project.write("shop.yaml", &text);
    };
    write("small");
    project.ok(&["up", "shop.yaml"]);
    write("medium");
    project.ok(&["apply", "shop.yaml", "--yes", "--message", "More traffic"]);
    write("large");
    project.ok(&["up", "shop.yaml", "--message", "Even more"]);
    let json = history(&project, "shop", &["--resource", "size", "-o", "json"]);
    let revisions: Vec<Value> = serde_json::from_str(&json).unwrap();
    let summary = revisions.iter().map(|revision| {
        let action = revision["plan"]["resources"][0]["action"].as_str().unwrap();
        (action, revision["message"].as_str().unwrap_or_default())
    });
    assert_eq!(
        Vec::from_iter(summary),
        [
            ("create", ""),
            ("update", "More traffic"),
            ("update", "Even more")
        ]
    );
    let text = history(&project, "shop", &["--revision", "2"]);
    assert!(text.contains("small") && text.contains("medium"), "{text}");
    let long = "x".repeat(5000);
    assert!(
        project
            .fails(&["up", "shop.yaml", "--message", &long])
            .contains("at most 4096")
    );
}

#[test]
fn closed_review_keeps_its_plan_and_its_message() {
    let project = Project::new(SOURCE).served();
    project.apply();
    project.edit("10.0.0.0/8", "0.0.0.0/0");
    let request = [
        "plan",
        "--request-review",
        "--message",
        "Open SSH",
        "-o",
        "json",
    ];
    let review: Value = serde_json::from_str(&project.ok(&request).out).unwrap();
    let id = review["id"].as_str().unwrap();
    project.ok(&["review", "reject", id]);
    let text = project.ok(&["review", "show", id]).out;
    for expected in ["rejected", "Open SSH", "10.0.0.0/8", "0.0.0.0/0"] {
        assert!(text.contains(expected), "{expected} is not in {text}");
    }
}

#[test]
fn markdown_plan_names_what_it_destroys_and_fences_the_values() {
    let project = Project::new(SOURCE);
    project.apply();
    project.edit(r#"["ssh"]"#, r#"["```@team"]"#);
    let text = project
        .ok(&["plan", "-o", "markdown", "--out", "saved"])
        .out;
    assert!(
        text.starts_with("### Plan for `") && text.ends_with("````\n\n</details>\n"),
        "{text}"
    );
    let destroyed = "```text\nterraform_data.rule[\"ssh\"] (deleted)\n```";
    assert!(
        text.contains(destroyed) && text.contains("````text\n"),
        "{text}"
    );
    assert!(
        project
            .fails(&["apply", "--yes", "-o", "markdown"])
            .contains("applies only to")
    );
}

#[test]
fn history_has_initial_values_moves_hidden_changes_and_unfinished_revisions() {
    let source = r#"
        resource "terraform_data" "old" { input = { port = 80, key = sensitive("k-1") } }
    "#;
    let project = Project::new(source).served();
    project.ok(&[
        "tofu",
        "apply",
        "-auto-approve",
        "-stack",
        "web",
        "-message",
        "First try",
    ]);
    let apply = ["apply", "--yes", "--stack", "web"];
    project.edit(
        r#"80, key = sensitive("k-1")"#,
        r#"81, key = sensitive("k-2")"#,
    );
    let failing = "resource \"terraform_data\" \"x\" {\nprovisioner \"local-exec\" { command = \"false\" }\n}";
    project.write("other.tf", failing);
    project.fails(&apply);
    project.edit("old", "new");
    project.write(
        "other.tf",
        "moved {\nfrom = terraform_data.old\nto = terraform_data.new\n}",
    );
    project.ok(&apply);

    let revision = |number| history(&project, "web", &["--revision", number]);
    let (first, second) = (revision("1"), revision("2"));
    assert!(
        first.contains("First try") && first.contains("input.port: 80"),
        "{first}"
    );
    assert!(
        second.contains("input.key: a hidden value differs"),
        "{second}"
    );
    assert!(
        second.contains("has not finished") && !first.contains("has not finished"),
        "{second}"
    );
    assert!(!(first + &second).contains("k-"));
    let moved = history(&project, "web", &["--resource", "terraform_data.new"]);
    assert!(moved.contains("moved from terraform_data.old"), "{moved}");
}

#[test]
fn markdown_masks_short_secrets_that_an_operator_would_see() {
    let project = Project::new(SOURCE);
    project.apply();
    project.edit("db://", "pg://");
    let text = project.ok(&["plan", "-o", "markdown"]).out;
    assert!(
        text.contains("terraform_data.copy") && !text.contains("pw-1"),
        "{text}"
    );
}
