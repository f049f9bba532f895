//! Tests when a command asks, and what `--yes` approves.

use anneal_client::v1;
use anneal_template::ProblemCode;

use crate::fakes::{
    COMMIT, MAIN, NONE, Project, Reply, SHOP, Shown, argument, assert_contains, assert_fails,
    changes, no_argument, plan,
};

const EMPTY: &str = "heat_template_version: 2021-04-16\n";

#[tokio::test(flavor = "multi_thread")]
async fn apply_and_destroy_change_nothing_without_terminal_or_yes() {
    let project = Project::deployed(&[("shop.yaml", SHOP)]).await;
    project
        .cluster
        .script([plan("p1", &["update data"]), plan("p2", &["delete data"])]);
    assert_fails(
        project.apply(argument("shop.yaml")).await,
        "nobody can answer",
    );
    assert_fails(
        project.destroy(argument("shop.yaml")).await,
        "nobody can answer",
    );
    let expected = [
        Shown::Plan("p1".into()),
        Shown::Question("Apply this plan to stack shop?".into()),
        Shown::Plan("p2".into()),
        Shown::Question("Destroy stack shop and all its resources?".into()),
    ];
    assert_eq!(project.terminal.take_shown(), expected);

    project.cluster.script([plan("p3", &[])]);
    project.apply(argument("shop.yaml")).await.unwrap();
    assert_eq!(project.terminal.take_shown(), [Shown::Unchanged]);
    assert_eq!(project.cluster.take_requests(), ["plan shop"; 3]);
}

#[tokio::test(flavor = "multi_thread")]
async fn ordinary_changes_ask_nothing() {
    let mut project = Project::new(&[("shop.yaml", SHOP)]);
    project.endpoints.clear();
    project.terminal.answer(&[]);
    let member = &project.local_state.member;
    member.script([COMMIT; 4]);
    project.up(argument("shop.yaml")).await.unwrap();
    member
        .state()
        .resources
        .insert("shop".into(), vec![v1::Resource::default()]);
    project
        .up(argument("shop.yaml").parameter("size=2"))
        .await
        .unwrap();
    project.write("shop.yaml", SHOP.replace("data", "other"));
    project.up(argument("shop.yaml")).await.unwrap();
    project.delete("shop").await.unwrap();
    let up = "apply shop unplanned";
    assert_eq!(member.take_requests(), [up, up, up, "delete shop"]);
    assert_eq!(project.terminal.take_notices(), "");
}

#[tokio::test(flavor = "multi_thread")]
async fn template_without_resources_asks_on_a_terminal_and_warns_in_a_script() {
    let mut project = Project::deployed(&[("shop.yaml", SHOP), ("emptied.yaml", EMPTY)]).await;
    let resources = vec![v1::Resource::default()];
    project
        .cluster
        .state()
        .resources
        .insert("shop".into(), resources);
    let emptied = || argument("shop").with(|it| it.change.file = Some("emptied.yaml".into()));
    let warning = "warning: emptied.yaml declares no resources";

    project
        .cluster
        .script([plan("p1", &["delete data"]), COMMIT]);
    project.up(emptied()).await.unwrap();
    let notices = project.terminal.take_notices();
    assert!(
        notices.contains(warning) && !notices.contains("--yes"),
        "{notices}"
    );
    assert_eq!(
        project.cluster.take_requests(),
        ["plan shop", "apply shop unplanned"]
    );
    assert_eq!(project.terminal.take_questions(), NONE);

    project.terminal.answer(&["no", "yes"]);
    project.cluster.script([plan("p2", &["delete data"])]);
    assert_fails(project.up(emptied()).await, "cancelled");
    assert_contains(&project.terminal.take_notices(), warning);
    assert_eq!(project.terminal.take_shown()[0], Shown::Plan("p2".into()));
    assert_eq!(project.cluster.take_requests(), ["plan shop"]);

    project
        .cluster
        .script([plan("p3", &["delete data"]), COMMIT, COMMIT]);
    project.up(emptied()).await.unwrap();
    project.up(emptied().yes()).await.unwrap();
    let expected = ["plan shop", "apply shop p3", "apply shop unplanned"];
    assert_eq!(project.cluster.take_requests(), expected);
}

#[tokio::test(flavor = "multi_thread")]
async fn yes_does_not_approve_a_possible_duplicate() {
    let mut project = Project::new(&[("shop.yaml", SHOP)]);
    let mut risky = changes("p1", &["create data"]);
    risky.summary.warnings.push(v1::Problem {
        code: ProblemCode::PossibleDuplicate.to_string(),
        arguments: [("resources".to_owned(), "data".to_owned())].into(),
        ..Default::default()
    });
    let risky = Reply::Plan(Ok(risky));
    let adopt = || argument("shop.yaml").with(|it| it.change.adopt = true);
    project.terminal.answer(&["yes"]);
    project.cluster.script([risky.clone(), risky, COMMIT]);
    assert_fails(project.apply(adopt().yes()).await, "may create duplicates");
    project.apply(adopt()).await.unwrap();
    assert_contains(&project.terminal.take_questions()[0], "create data even if");
}

/// Scripts a first plan that defers a block, and the plan of that block.
fn script_deferred(project: &Project, action: &str) {
    let mut first = changes("p1", &["create source"]);
    first.summary.deferred.push("terraform_data.each".into());
    let second = plan("p2", &[&format!("{action} each")]);
    project
        .cluster
        .script([Reply::Plan(Ok(first)), COMMIT, second]);
}

#[tokio::test(flavor = "multi_thread")]
async fn yes_covers_deferred_creations_but_no_deferred_deletion() {
    let project = Project::new(&[("main.tf", MAIN)]);
    script_deferred(&project, "create");
    project.cluster.script([COMMIT]);
    project.apply(no_argument().yes()).await.unwrap();
    let requests = ["plan app", "apply app p1", "plan app", "apply app p2"];
    assert_eq!(project.cluster.take_requests(), requests);

    for action in ["delete", "replace", "update"] {
        script_deferred(&project, action);
        let replace = no_argument().with(|it| it.change.replace = vec!["terraform_data.a".into()]);
        let applied = project.apply(replace.yes()).await;
        assert_fails(applied, "--yes does not approve the remaining");
        assert_eq!(project.cluster.take_requests(), requests[..3]);
        assert_eq!(project.cluster.last_configuration().header.replace, NONE);
        assert_eq!(
            project.terminal.take_shown().pop(),
            Some(Shown::Plan("p2".into()))
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn auto_approve_also_covers_a_deferred_update() {
    let mut project = Project::new(&[("main.tf", MAIN)]);
    project.use_compatible_commands();
    script_deferred(&project, "update");
    project.cluster.script([COMMIT]);
    project.apply(no_argument().yes()).await.unwrap();

    script_deferred(&project, "replace");
    assert_fails(project.apply(no_argument().yes()).await, "does not approve");
}

#[tokio::test(flavor = "multi_thread")]
async fn each_deferred_plan_needs_its_own_answer() {
    let mut project = Project::new(&[("main.tf", MAIN)]);
    project.terminal.answer(&["yes", "no", "yes", "yes"]);
    script_deferred(&project, "create");
    let error = assert_fails(project.apply(no_argument()).await, "earlier changes remain");
    assert!(!error.contains("nothing was changed"), "{error}");

    script_deferred(&project, "delete");
    project.cluster.script([COMMIT]);
    project.apply(no_argument()).await.unwrap();
}
