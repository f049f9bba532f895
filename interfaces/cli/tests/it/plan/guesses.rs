//! Tests that `up` and `down` ask or warn where they would act on a guess, and nowhere else.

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

    // A script that captures the output would wait forever at an invisible question.
    project.run("up shop.yaml", 0);
    assert_eq!(project.terminal("down 2>log").finish().0, 0);
    assert_contains(&project.read("log"), &["warning: no stack was"]);
}

#[test]
fn template_of_another_project_asks_on_a_terminal_and_warns_in_a_script() {
    let (_directory, member) = member();
    let (first, second) = (Project::on(&member, SHOP), Project::on(&member, BLOG));
    first.run("up shop.yaml", 0);
    let (code, screen) = second.terminal("up shop.yaml").answer("no\n");
    assert_eq!(code, 1, "{screen}");
    assert_contains(&screen, &["may belong to another project", "2 to delete"]);
    assert!(first.has("data") && !second.has("posts"));
    assert_eq!(second.terminal("up shop.yaml").answer("yes\n").0, 0);
    assert!(second.has("posts"));

    let result = first.run("up shop.yaml", 0);
    assert_contains(&result.stderr, &["may belong to another project"]);
    // An explicit stack name is not a guess.
    assert_eq!(second.terminal("up shop -f shop.yaml").finish().0, 0);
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
