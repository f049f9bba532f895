//! Tests that a file, a directory and a stack name select the same stack in every command.

use super::project::{Project, SHOP, assert_contains, member};

const MAIN: &str = r#"
variable "zone" { default = "a" }
resource "terraform_data" "a" { input = var.zone }
output "zone" { value = terraform_data.a.output }
"#;

fn write_configuration(project: &Project, directory: &str) {
    std::fs::create_dir_all(project.path(directory)).unwrap();
    project.write(&format!("{directory}/main.tf"), MAIN);
}

#[test]
fn template_and_stack_name_select_the_same_stack() {
    let (_directory, member) = member();
    let outputs = "outputs: { greeting: { value: { get_param: greeting } } }";
    let project = Project::on(&member, &format!("{SHOP}{outputs}"));
    project.run("apply shop.yaml -var folder=kept --yes", 0);
    let applied = project.run("apply shop --var greeting=hi --yes", 0);
    assert_contains(&applied.stdout, &["hello → hi", "0 to add, 1 to change"]);
    assert_eq!(project.json("stack show shop.yaml -o json")["name"], "shop");
    project.run("resource show shop.yaml page", 0);
    for argument in ["shop", "shop.yaml", "--stack shop"] {
        let printed = project.run(&format!("output {argument} greeting --raw"), 0);
        assert_eq!(printed.stdout, "hi");
    }
    let patch = project.run("stack patch shop.yaml -var greeting=yo --preview", 0);
    assert_contains(&patch.stdout, &["hi → yo"]);

    project.run("plan shop --clear-parameter greeting --out saved", 0);
    project.run("apply saved --yes", 0);
    assert_eq!(project.read("page"), "hello");
    assert!(project.has("kept"));

    project.run("plan shop.yaml --clear-parameter greeting", 1);
    project.run("up shop", 2);
    let malformed = project.run("plan shop -p hunter2", 1).stderr;
    assert!(malformed.contains("NAME=VALUE") && !malformed.contains("hunter2"));
    project.write_template("anneal.yaml", "\n");
    assert_contains(
        &project.run("apply shop --yes", 1).stderr,
        &["--stack shop"],
    );
}

#[test]
fn directory_selects_the_stack_in_its_own_local_state() {
    let project = Project::deployed(SHOP);
    write_configuration(&project, "net");
    project.run("apply net -p zone=b --yes", 0);
    project.run("apply net --clear-parameter zone --yes", 1);
    assert_eq!(project.run("output net zone --raw", 0).stdout, "b");
    project.run("stack export net --tfstate state --show-secrets", 0);
    assert!(project.has("state"));
    assert_contains(&project.run("output", 0).stderr, &["has no outputs"]);
}

#[test]
fn ambiguous_argument_never_removes_another_stack() {
    let (_directory, member) = member();
    let project = Project::on(&member, SHOP);
    write_configuration(&project, "net");
    write_configuration(&project, "other");
    project.run("apply other --stack net --yes", 0);
    project.run("apply net --start-empty --yes", 0);
    let name = |argument| project.json(&format!("stack show {argument} -o json"))["name"].clone();
    let own = name("./net");
    assert!(name("net") == "net" && own != "net", "{own}");

    let refused = project.run("destroy net --yes", 1);
    assert_contains(&refused.stderr, &["pass ./net", "--stack net"]);
    project.write_template("net.yaml", "\n");
    for (command, code, reason) in [
        ("stack delete ./net", 1, "needs a stack's name"),
        ("stack delete ./net.yaml", 1, "needs a stack's name"),
        ("stack abandon ./net", 1, "needs a stack's name"),
        ("stack pause net.yaml", 1, "not declared by net.yaml"),
        (
            "destroy --stack net -var zone=b --yes",
            1,
            "needs the directory",
        ),
    ] {
        assert_contains(&project.run(command, code).stderr, &[reason]);
    }
    project.run("stack abandon net --wait", 0);
    for repeated in ["stack abandon net", "stack delete net"] {
        project.run(repeated, 1);
    }
    assert_eq!(name("net"), own);
    assert_contains(
        &project.run("destroy net --yes", 0).stdout,
        &["1 to destroy"],
    );
}
