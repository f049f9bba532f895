//! Tests the prompts and warnings that `up` and `down` show if they may have selected the wrong
//! stack or template. Also tests that other runs show neither.

use super::project::{Project, SHOP, assert_contains, member};

const BLOG: &str = "
resources:
  posts: { type: Anneal::Directory, properties: { path: HOME/posts } }
";

#[test]
fn mistyped_template_is_not_a_stack_name() {
    let project = Project::new(SHOP);
    project.write_template("anneal.yaml", BLOG);
    let result = project.run("up shpo.yaml", 2);
    let expected = ["shpo.yaml does not exist", "did you mean shop.yaml?"];
    assert_contains(&result.stderr, &expected);
    assert!(!project.has("posts") && !project.has(".anneal"));
}

#[test]
fn bare_down_in_a_cluster_asks_on_a_terminal_and_warns_in_a_script() {
    let (_directory, member) = member();
    let project = Project::on(&member, SHOP);
    project.run("up shop.yaml", 0);
    let (code, screen) = project.terminal("down").answer("no\n");
    assert_eq!(code, 1, "{screen}");
    assert_contains(&screen, &["Delete stack shop"]);
    assert!(project.has("data"));
    assert_eq!(project.terminal("down").answer("yes\n").0, 0);
    assert!(!project.has("data"));

    project.run("up shop.yaml", 0);
    assert_contains(&project.run("down", 0).stderr, &["warning: no stack was"]);
    assert!(!project.has("data"));

    // With standard error redirected, `down` must warn instead of prompting. A script that captures
    // the output would otherwise wait forever at a prompt that nobody sees.
    project.run("up shop.yaml", 0);
    assert_eq!(project.terminal("down 2>log").finish().0, 0);
    assert_contains(&project.read("log"), &["warning: no stack was"]);
}

#[test]
fn template_without_resources_asks_on_a_terminal_and_warns_in_a_script() {
    let project = Project::deployed(SHOP);
    project.write_template("emptied.yaml", "\n");
    let (code, screen) = project.terminal("up shop -f emptied.yaml").answer("no\n");
    assert_eq!(code, 1, "{screen}");
    assert_contains(&screen, &["declares no resources", "will be DESTROYED"]);
    assert!(project.has("data"));
    let result = project.run("up shop -f emptied.yaml", 0);
    assert_contains(
        &result.stderr,
        &["warning: emptied.yaml declares no resources"],
    );
    assert!(!result.stderr.contains("--yes"), "{}", result.stderr);
    assert!(!project.has("data"));

    project.run("up shop.yaml", 0);
    assert_eq!(
        project.terminal("up shop -f emptied.yaml --yes").finish().0,
        0
    );
    assert!(!project.has("data"));
}

#[test]
fn ordinary_changes_ask_nothing() {
    let project = Project::new(SHOP);
    let run = |arguments: &str| {
        let (code, screen) = project.terminal(arguments).finish();
        assert_eq!(code, 0, "{screen}");
        assert!(!screen.contains("warning"), "{screen}");
    };
    run("up shop.yaml");
    run("up shop.yaml -p folder=new");
    project.write_template("shop.yaml", SHOP.split("  page:").next().unwrap());
    run("up shop.yaml");
    run("down");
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
