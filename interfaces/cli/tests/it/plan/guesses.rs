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
fn template_of_another_project_asks_on_a_terminal_and_warns_in_a_script() {
    let (_directory, member) = member();
    let (first, second) = (Project::on(&member, SHOP), Project::on(&member, BLOG));
    first.run("up shop.yaml", 0);
    let (code, screen) = second.terminal("up shop.yaml").answer("no\n");
    assert_eq!(code, 1, "{screen}");
    assert_contains(&screen, &["may belong to another project", "2 to destroy"]);
    assert!(first.has("data") && !second.has("posts"));
    assert_eq!(second.terminal("up shop.yaml").answer("yes\n").0, 0);
    assert!(second.has("posts"));

    let result = first.run("up shop.yaml", 0);
    assert_contains(&result.stderr, &["may belong to another project"]);
    // No prompt appears if the operator names the stack explicitly.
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
fn plan_and_apply_warn_about_a_template_of_another_project() {
    // A stack that is not named after its template has no link, which would add a warning.
    let project = Project::new(SHOP);
    project.write_template("first.yaml", SHOP);
    project.run("up shop -f first.yaml", 0);
    std::fs::create_dir(project.path("other")).unwrap();
    project.write_template("other/shop.yaml", BLOG);
    for (arguments, code) in [("plan other/shop.yaml", 0), ("apply other/shop.yaml", 1)] {
        let result = project.run(arguments, code);
        assert_contains(
            &result.stdout,
            &["Changes to shop (at revision 1, named after other/shop.yaml):"],
        );
        let advice = "anneal apply other/shop.yaml --stack NAME";
        assert_contains(&result.stderr, &["may belong to another project", advice]);
    }
    let result = project.run("plan --stack shop -f other/shop.yaml", 0);
    assert_contains(&result.stdout, &["Changes to shop (at revision 1):"]);
    assert_eq!(result.stderr, "");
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
