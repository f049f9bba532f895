//! Tests whether an argument means a template, a directory or a stack.

use anneal_client::v1;
use anneal_operations::local_state::LocalState as _;
use anneal_report::exit::USAGE;

use crate::fakes::{
    COMMIT, MAIN, NONE, Project, SHOP, Shown, argument, assert_contains, assert_fails, no_argument,
    plan,
};

#[tokio::test(flavor = "multi_thread")]
async fn mistyped_template_is_not_a_stack_name() {
    let mut project = Project::new(&[("shop.yaml", SHOP), ("anneal.yaml", SHOP)]);
    project.endpoints.clear();
    let failure = project.up(argument("shpo.yaml")).await.unwrap_err();
    assert_eq!(failure.code(), USAGE);
    assert_contains(
        &failure.to_string(),
        "shpo.yaml does not exist\n  did you mean shop.yaml?",
    );
    assert!(!project.local_state.exists());
}

#[tokio::test(flavor = "multi_thread")]
async fn mistyped_directory_gets_a_suggestion() {
    let mut project = Project::new(&[("envs/site/main.tf", MAIN)]);
    for (directory, typo, message) in [
        (
            ".",
            "envs/stie",
            "envs/stie does not exist\n  did you mean envs/site?",
        ),
        ("envs", "stie", "did you mean site?"),
    ] {
        project.enter(directory);
        assert_fails(project.plan(argument(typo)).await, message);
        assert_fails(project.plan(argument(typo).stack("web")).await, message);
        assert_fails(project.apply(argument(typo)).await, message);
        assert_fails(project.destroy(argument(typo)).await, message);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn destroy_never_guesses_a_stack_in_a_cluster() {
    let project = Project::deployed(&[("shop.yaml", SHOP)]).await;
    assert_fails(project.destroy(no_argument().yes()).await, "--stack NAME");
    assert_eq!(project.cluster.take_requests(), NONE);

    project
        .cluster
        .script([plan("p1", &["delete data"]), COMMIT]);
    project.destroy(argument("shop").yes()).await.unwrap();
    assert_eq!(
        project.cluster.take_requests(),
        ["plan shop", "apply shop p1"]
    );
    assert_eq!(
        project.terminal.take_shown().pop(),
        Some(Shown::Reached("deleted".into()))
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn any_file_or_standard_input_is_a_template_unless_a_stack_has_that_name() {
    let mut project = Project::new(&[("shop.yaml", SHOP), ("shop.template", SHOP)]);
    assert_fails(
        project.plan(argument("shop")).await,
        "did you mean shop.yaml?",
    );
    project.cluster.script([plan("p1", &["create data"])]);
    project
        .plan(argument("shop.template").out("saved"))
        .await
        .unwrap();
    assert_fails(project.plan(argument("saved")).await, "anneal apply saved");
    assert_eq!(project.deploy(argument("shop.template")).await, "shop");

    project.terminal.input = "piped: 1".into();
    project.cluster.script([plan("p2", &[])]);
    project.plan(argument("-").stack("shop")).await.unwrap();
    assert_eq!(project.cluster.last_template().0.document.data, "piped: 1");

    // The stack wins over a file with the same name, which would empty the stack.
    project.write("shop", "empty: 1");
    project.cluster.script([plan("p3", &[]), plan("p4", &[])]);
    project.apply(argument("shop").yes()).await.unwrap();
    let (sent, options) = project.cluster.last_template();
    assert!(sent.document.data.is_empty() && options.submit.keep_absent);
    project.plan(argument("./shop")).await.unwrap();
    assert_eq!(project.cluster.last_template().0.document.data, "empty: 1");

    project.write("anneal.yaml", SHOP);
    let file = || argument("shop.template").yes();
    assert_fails(project.apply(file()).await, "pass ./shop.template");
    project
        .cluster
        .script([plan("p5", &["delete data"]), COMMIT]);
    project.destroy(file()).await.unwrap();
    let (sent, _) = project.cluster.last_template();
    assert_eq!((sent.verb, &*sent.stack.name), (v1::Verb::Delete, "shop"));
}
