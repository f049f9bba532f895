//! Tests how a template finds its stack.

use std::fs;

use anneal_operations::local_state::LocalState as _;

use crate::fakes::{COMMIT, Project, SHOP, argument, assert_contains, assert_fails, plan};

#[tokio::test(flavor = "multi_thread")]
async fn template_that_moves_in_a_repository_warns_until_the_link_is_moved() {
    let project = Project::new(&[("shop.yaml", SHOP)]);
    project.add_clone(".");
    project.deploy(argument("shop.yaml")).await;
    fs::remove_file(project.path("shop.yaml")).unwrap();
    project.write("deploy/shop.yaml", SHOP);
    let moved = || argument("deploy/shop.yaml");
    project
        .cluster
        .script([plan("p1", &["update data"]), COMMIT]);
    project.apply(moved().yes()).await.unwrap();
    let warning = "applied from git:example.test/team/infra//shop.yaml";
    assert_contains(&project.terminal.take_notices(), warning);
    assert_eq!(project.cluster.last_template().1.template_link, None);

    project.deploy(moved().stack("shop").move_identity()).await;
    assert!(
        project
            .cluster
            .last_template()
            .1
            .template_link
            .unwrap()
            .is_move
    );
    project.cluster.script([plan("p2", &[])]);
    project.plan(moved()).await.unwrap();
    assert_eq!(project.terminal.take_notices(), "");
}

#[tokio::test(flavor = "multi_thread")]
async fn local_state_refuses_a_template_that_was_applied_on_a_cluster() {
    let mut local = Project::new(&[("shop.yaml", SHOP)]);
    local.endpoints.clear();
    let mut job = Project::new(&[]);
    fs::create_dir(local.path("ci")).unwrap();
    job.environment = local.environment.enter("ci").unwrap();
    job.cluster.script([COMMIT; 2]);
    job.up(argument("../shop.yaml")).await.unwrap();

    assert_fails(
        local.up(argument("shop.yaml")).await,
        "set ANNEAL_ENDPOINTS=",
    );
    assert!(!local.local_state.exists());
    job.delete("shop").await.unwrap();
    local
        .local_state
        .member
        .script([plan("p1", &["create data"])]);
    local.plan(argument("shop.yaml")).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn forgotten_namespace_makes_no_second_stack() {
    let mut project = Project::new(&[("shop.yaml", SHOP)]);
    project.namespace = Some("web");
    project.deploy(argument("shop.yaml")).await;
    project.namespace = None;
    let refused = project.apply(argument("shop.yaml").yes()).await;
    assert_fails(refused, "to use that stack, pass --namespace web");
    project.namespace = Some("default");
    project.deploy(argument("shop.yaml")).await;
}
