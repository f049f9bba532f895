//! Tests that a mistake in selecting the state does not create a stack's objects a second time.

use std::fs;

use crate::program::{CliOutput, Member, anneal_in, command};
use tempfile::TempDir;

const TEMPLATE: &str = "heat_template_version: 2021-04-16
resources:
  password: { type: OS::Heat::RandomString }
";

fn project() -> TempDir {
    let directory = tempfile::tempdir().expect("a directory");
    fs::write(directory.path().join("shop.yaml"), TEMPLATE).expect("a file");
    directory
}

#[test]
fn cluster_and_local_state_refuse_each_others_templates() {
    let (project, host) = (project(), project());
    let member = Member::start(host.path(), &[]);
    let local = |arguments: &[&str]| anneal_in(project.path(), arguments);
    let remote =
        |arguments: &[&str]| local(&[&["--endpoints", &member.address], arguments].concat());
    assert_eq!(local(&["apply", "shop.yaml", "--yes"]).code, 0);

    let refused = remote(&["apply", "shop.yaml", "--yes"]);
    assert_eq!(refused.code, 1);
    assert!(
        refused.stderr.contains("exists in the local state"),
        "{}",
        refused.stderr
    );
    assert_eq!(
        remote(&["stack", "create", "shop", "-f", "shop.yaml"]).code,
        1
    );
    assert_ne!(remote(&["stack", "show", "shop"]).code, 0);

    assert_eq!(remote(&["plan", "shop.yaml", "--stack", "other"]).code, 0);
    assert_eq!(local(&["stack", "abandon", "shop", "--wait"]).code, 0);
    let other = project.path().join("ci");
    fs::create_dir(&other).expect("a directory");
    let remote = |arguments: &[&str]| {
        anneal_in(
            &other,
            &[&["--endpoints", &member.address], arguments].concat(),
        )
    };
    assert_eq!(remote(&["up", "../shop.yaml"]).code, 0);

    let refused = local(&["up", "shop.yaml"]).stderr;
    assert!(refused.contains("set ANNEAL_ENDPOINTS="), "{refused}");
    assert_eq!(remote(&["down", "shop"]).code, 0);
    assert_eq!(local(&["plan", "shop.yaml"]).code, 0);
}

#[test]
fn misspelt_variable_is_refused_unless_its_setting_is_given() {
    let project = project();
    let run = |variable: &str, arguments: &[&str]| {
        let mut command = command();
        let command = command
            .current_dir(project.path())
            .env(variable, "127.0.0.1:1");
        CliOutput::from(command.args(arguments).output().expect("the binary starts"))
    };
    let serve = ["serve", "--data-dir", "data", "--listen", "127.0.0.1:0"];
    for (variable, arguments, correct) in [
        (
            "ANNEAL_ENDPOINT",
            &["apply", "shop.yaml", "--yes"][..],
            "ANNEAL_ENDPOINTS",
        ),
        ("ANNEAL_INITIAL_MEMBERS", &serve, "ANNEAL_INITIAL_MEMBER"),
    ] {
        let refused = run(variable, arguments);
        assert_ne!(refused.code, 0);
        let advice = format!("rename it to {correct},");
        assert!(refused.stderr.contains(&advice), "{}", refused.stderr);
    }
    assert_eq!(
        fs::read_dir(project.path()).expect("a directory").count(),
        1
    );
    let overridden = run(
        "ANNEAL_NAMESPACES",
        &["--namespace", "a", "validate", "shop.yaml"],
    );
    assert_eq!(overridden.code, 0, "{}", overridden.stderr);
}
