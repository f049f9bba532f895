//! Tests the prompts, warnings and tips of commands that the user may not have meant.

use super::project::{Project, SHOP, assert_contains, member};

#[test]
fn removed_commands_and_aliases_are_usage_errors_and_change_nothing() {
    let project = Project::deployed(SHOP);
    project.write_template("shop.yaml", &SHOP.replace("hello", "edited"));
    for arguments in [
        "down",
        "down shop",
        "stack create other -f shop.yaml --wait",
        "stack update shop -f shop.yaml --wait",
        "stack preview shop -f shop.yaml",
        "stack outputs shop",
        "stack import shop page page",
        "stack import other --tfstate terraform.tfstate",
        "review request shop.yaml",
    ] {
        let error = project.run(arguments, 2).stderr;
        assert_contains(&error, &["unrecognized subcommand"]);
    }
    // The usage errors of `plan`, `apply` and `destroy` exit with 1, as in Terraform.
    for (arguments, code) in [
        ("up -t shop.yaml", 2),
        ("up --template shop.yaml", 2),
        ("up shop.yaml --dry-run", 2),
        ("up shop.yaml --no-look", 2),
        ("validate -t shop.yaml", 2),
        ("validate --template shop.yaml", 2),
        ("plan -t shop.yaml", 1),
        ("apply --template shop.yaml --yes", 1),
        ("destroy -t shop.yaml --yes", 1),
        ("stack rollback shop --to 1 --dry-run", 2),
        ("namespace set default --dry-run", 2),
        ("cluster resume --unread", 2),
    ] {
        let error = project.run(arguments, code).stderr;
        assert_contains(&error, &["unexpected argument"]);
    }
    project.run("stack show other", 1);
    assert_eq!(project.revision(), 1);
    assert!(project.has("data") && project.read("page") == "hello");
}

#[test]
fn abandon_names_its_cluster_and_asks_only_on_a_terminal() {
    let (_directory, member) = member();
    let project = Project::on(&member, SHOP);
    project.run("up shop.yaml", 0);
    let (code, screen) = project.terminal("stack abandon shop").answer("no\n");
    assert_eq!(code, 1, "{screen}");
    assert_contains(&screen, &["Stop managing stack shop", &member.address]);
    project.run("stack abandon shop --wait", 0);
    assert!(project.has("data"));
}

#[test]
fn terraform_habits_get_a_tip() {
    let project = Project::new(SHOP);
    for (arguments, code, tip) in [
        ("plan shop.yaml -target=data", 1, "covers the whole stack"),
        ("plan shop.yaml -var-file=a.tfvars", 1, "-e FILE"),
        ("init", 2, "anneal plan FILE, then: anneal apply FILE"),
    ] {
        assert_contains(&project.run(arguments, code).stderr, &[tip]);
    }
}
