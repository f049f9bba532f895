//! Tests that a deletion honours the settings in local files, even if they were never applied.

use std::fs;
use std::sync::Arc;

use anneal_client::v1;

use crate::fakes::{COMMIT, MAIN, Project, SHOP, argument, assert_contains, assert_fails, plan};

fn protected() -> String {
    SHOP.replace("data: {", "data: { protect: true,")
}

#[tokio::test(flavor = "multi_thread")]
async fn destroy_honours_protection_in_a_nested_template() {
    let outer = SHOP.replace(
        "data: { type: OS::Heat::RandomString",
        "inner: { type: inner.yaml",
    );
    let project = Project::deployed(&[("shop.yaml", &outer), ("inner.yaml", SHOP)]).await;
    project.write("inner.yaml", protected());
    project.cluster.script([plan("p1", &["delete inner/data"])]);
    let destroyed = project.destroy(argument("shop.yaml").yes()).await;
    assert_fails(destroyed, "inner/data has `protect: true` in inner.yaml");
}

#[tokio::test(flavor = "multi_thread")]
async fn destroy_warns_about_other_parameters_and_uses_the_applied_ones() {
    let destroy = || argument("shop.yaml").yes();
    for arguments in [
        destroy().parameter("folder=other"),
        destroy().with(|it| it.change.inputs.environments.push("other.yaml".into())),
    ] {
        let other = ("other.yaml", "parameters: { folder: other }");
        let project = Project::deployed(&[("shop.yaml", SHOP), other]).await;
        project
            .cluster
            .script([plan("p1", &["delete data"]), COMMIT]);
        project.destroy(arguments).await.unwrap();
        assert_contains(
            &project.terminal.take_notices(),
            "warning: -p and -e are ignored",
        );
        let (sent, _) = project.cluster.last_template();
        assert_eq!(sent.verb, v1::Verb::Delete);
        assert!(sent.parameters.is_empty() && sent.environments.is_empty());
    }
}

/// Returns a project whose stack was applied with `env=prod`, `size=2` and a hidden `token`.
/// Another stack has `env=staging` and `size=3`.
async fn production() -> Project {
    let staging = ("staging.yaml", "parameters: { env: staging }");
    let prod = ("prod.yaml", "parameters: { env: prod, size: 2.0 }");
    let project = Project::deployed(&[("shop.yaml", SHOP), staging, prod]).await;
    let values = [("env", "\"prod\""), ("size", "2"), ("token", "\"******\"")];
    let parameters = values.map(|(name, json)| v1::ParameterValue {
        name: name.to_owned(),
        json: json.to_owned(),
        hidden: name == "token",
        given: true,
    });
    let mut staging = v1::Stack {
        name: "shop-staging".to_owned(),
        namespace: "default".to_owned(),
        parameters: parameters.to_vec(),
        ..Default::default()
    };
    staging.parameters[0].json = "\"staging\"".to_owned();
    staging.parameters[1].json = "3".to_owned();
    project.cluster.state().stacks[0].parameters = parameters.into();
    project.cluster.state().stacks.push(staging);
    project
}

#[tokio::test(flavor = "multi_thread")]
async fn destroy_refuses_the_parameters_of_another_deployment() {
    let destroy = || argument("shop.yaml").yes();
    for arguments in [
        destroy().parameter("env=staging"),
        destroy().parameter("size=3"),
        destroy().with(|it| it.change.inputs.environments.push("staging.yaml".into())),
    ] {
        let project = production().await;
        assert_fails(project.destroy(arguments).await, "shop-staging");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn destroy_accepts_parameters_that_describe_no_other_stack_and_any_for_a_named_stack() {
    let destroy = || argument("shop.yaml").yes();
    for arguments in [
        destroy().with(|it| it.change.inputs.environments.push("prod.yaml".into())),
        destroy().parameter("env=prod").parameter("token=renewed"),
        destroy().parameter("size=4"),
        destroy().parameter("env=staging").stack("shop"),
    ] {
        let project = production().await;
        project
            .cluster
            .script([plan("p1", &["delete data"]), COMMIT]);
        project.destroy(arguments).await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn second_build_directory_selects_the_stack_and_can_protect_it() {
    let first = Project::deployed(&[("shop.yaml", SHOP)]).await;
    let mut second = Project::new(&[("shop.yaml", SHOP)]);
    second.cluster = Arc::clone(&first.cluster);
    second.cluster.script([plan("p1", &[])]);
    second.apply(argument("shop.yaml").yes()).await.unwrap();
    assert_contains(
        &second.terminal.take_notices(),
        "warning: stack shop was applied from",
    );

    drop(first);
    second.write("shop.yaml", protected());
    second.cluster.script([plan("p2", &["delete data"])]);
    assert_fails(second.delete("shop").await, "has `protect: true`");
    second.write("shop.yaml", SHOP);
    second
        .cluster
        .script([plan("p3", &["delete data"]), COMMIT]);
    second.destroy(argument("shop.yaml").yes()).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn deletion_by_name_honours_protection_in_the_linked_template() {
    let mut project = Project::new(&[("prod/db.yaml", SHOP)]);
    project.endpoints.clear();
    let member = &project.local_state.member;
    member.script([COMMIT]);
    project.up(argument("prod/db.yaml")).await.unwrap();
    let renamed = protected().replace("data", "new") + "moved: { data: new }";
    project.write("prod/db.yaml", renamed);
    member.script(vec![plan("p1", &["delete data"]); 2]);
    assert_fails(
        project.destroy(argument("db").yes()).await,
        "has `protect: true`",
    );
    assert_fails(project.delete("db").await, "has `protect: true`");

    project.write("prod/db.yaml", "resources: [");
    let error = assert_fails(project.delete("db").await, "cannot check");
    assert_contains(&error, "rename");
    // The stack is not linked to the renamed file.
    fs::rename(project.path("prod/db.yaml"), project.path("db.yaml")).unwrap();
    member.script([COMMIT]);
    project.delete("db").await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn deletion_by_name_honours_an_unapplied_retention() {
    let project = Project::deployed(&[("main.tf", MAIN)]).await;
    let retained = "resource \"terraform_data\" \"a\" {\n lifecycle { destroy = false }\n}";
    project.write("main.tf", retained);
    project
        .cluster
        .script([plan("p1", &["delete terraform_data.a"])]);
    assert_fails(project.delete("app").await, "`destroy = false`");
}
