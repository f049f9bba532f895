//! Tests the plans of deletions, rollbacks, requested replacements and the stored template.

use anneal_client::{
    PlanOptions, StackName, Submission, Text,
    v1::{self, stacks_client::StacksClient},
};
use anneal_test_support::eventually_async;
use serde_json::json;

use super::{Fixture, STACK, document, group, id_of, object, options, rejection, submission};
use crate::service::id;

fn stored_template() -> Submission {
    Submission::new(v1::Verb::Update, StackName::new(STACK), Text::new("", ""))
}

fn replacing(names: &[&str]) -> PlanOptions {
    options(|it| {
        it.submit.keep_absent = true;
        it.replace = names.iter().map(ToString::to_string).collect();
    })
}

#[tokio::test(flavor = "multi_thread")]
async fn deletion_is_planned_and_applied_unless_stale() {
    let resources = |size: u32| json!({"disk": object(json!({"size": size}))});
    let fixture = Fixture::with(&resources(1)).await;
    let plan_deletion = || {
        let delete = Submission::delete(StackName::new(STACK));
        fixture.try_plan(delete, PlanOptions::default())
    };
    let stale = plan_deletion().await.unwrap();
    fixture.converge(&submission(&resources(2))).await;
    assert_eq!(rejection(fixture.submit(&stale).await).0, "plan_stale");

    let plan = plan_deletion().await.unwrap();
    assert_eq!(plan.actions(), ["delete disk"]);
    assert!(plan.summary.has_changes && plan.resources["disk"].stateful);
    assert!(fixture.submit(&plan).await.unwrap().changed);
    eventually_async("the stack is deleted", async || {
        plan_deletion().await.is_err()
    })
    .await;
    assert_eq!(rejection(plan_deletion().await).0, "stack_not_found");
    assert_eq!(fixture.cloud.take_effects(), ["delete disk"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn rollback_is_planned_and_applied() {
    let fixture = Fixture::with(&json!({"disk": object(json!({"zone": "a"}))})).await;
    let second = json!({"disk": object(json!({"zone": "b"})), "extra": object(json!({}))});
    fixture.converge(&submission(&second)).await;
    let plan_rollback = |to: Option<u64>| {
        let rollback = Submission::rollback(StackName::new(STACK));
        fixture.try_plan(rollback, options(|it| it.to_revision = to))
    };
    assert!(!plan_rollback(None).await.unwrap().summary.has_changes);
    let (_, message) = rejection(plan_rollback(Some(9)).await);
    assert!(message.contains('9'), "{message}");
    let plan = plan_rollback(Some(1)).await.unwrap();
    assert_eq!(plan.actions(), ["replace disk", "delete extra"]);
    assert_eq!(fixture.apply(&plan).await.len(), 3);
    assert_eq!(fixture.server.show(STACK).await.action, "rollback");
}

#[tokio::test(flavor = "multi_thread")]
async fn replace_selects_resources_and_groups_of_the_stored_template() {
    let mut protected = object(json!({}));
    protected["protect"] = json!(true);
    let fixture = Fixture::with(&json!({
        "all": group(json!(2), object(json!({}))),
        "allowed": protected,
        "port": object(json!({})),
        "server": object(json!({"zone": id_of("port")})),
    }))
    .await;
    let plan = |names| fixture.try_plan(stored_template(), replacing(names));
    let unchanged = plan(&[]).await.unwrap();
    assert!(!unchanged.summary.has_changes, "{unchanged:#?}");
    let (reason, message) = rejection(plan(&["prot"]).await);
    assert_eq!(reason, "invalid_argument");
    assert!(message.contains("cannot replace prot"), "{message}");
    assert_eq!(rejection(plan(&["allowed"]).await).0, "resource_protected");

    let mut plan = plan(&["all", "port"]).await.unwrap();
    let expected = [
        "replace all/0",
        "replace all/1",
        "replace port",
        "may_replace server",
    ];
    assert_eq!(plan.actions(), expected);
    let requested = std::mem::replace(&mut plan.options, replacing(&["port"]));
    assert_eq!(rejection(fixture.submit(&plan).await).0, "plan_stale");
    plan.options = requested;
    assert_eq!(fixture.apply(&plan).await.len(), 8);
    assert_eq!(fixture.server.show(STACK).await.revision, 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn inputs_that_the_verb_would_ignore_are_rejected() {
    let resources = json!({"disk": object(json!({}))});
    let fixture = Fixture::with(&resources).await;
    let delete = || Submission::delete(StackName::new(STACK));
    let mut with_parameter = delete();
    with_parameter.parameters.push(("a".into(), "b".into()));
    for (submission, options) in [
        (with_parameter, PlanOptions::default()),
        (delete(), replacing(&["disk"])),
        (
            submission(&resources),
            options(|it| it.to_revision = Some(1)),
        ),
    ] {
        let result = fixture.server.client.apply(&submission, &options).await;
        assert_eq!(rejection(result).0, "invalid_argument");
    }
    assert_eq!(fixture.server.show(STACK).await.revision, 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn validation_of_a_partial_update_uses_stored_parameters_and_reads_no_object() {
    let template = |property: &str| {
        let mut template =
            document(&json!({"disk": object(json!({property: {"get_param": "zone"}}))}));
        template["parameters"] = json!({"zone": {"type": "string"}});
        template.to_string()
    };
    let fixture = Fixture::new().await;
    let mut first = submission(&json!({}));
    first.document = Text::new("stack.json", template("zone"));
    first.parameters.push(("zone".into(), "a".into()));
    fixture.converge(&first).await;
    let reads = fixture.cloud.state().reads;
    let address = format!("http://{}", fixture.server.member.address());
    let mut stacks = StacksClient::connect(address).await.unwrap();
    for (property, expected) in [("size", &[][..]), ("sise", &["unknown_property"])] {
        let header = v1::SubmitHeader {
            name: STACK.into(),
            verb: v1::Verb::Update.into(),
            keep_absent: true,
            ..Default::default()
        };
        let text = v1::TextPart {
            kind: v1::text_part::Kind::Template.into(),
            name: "stack.json".into(),
            data: template(property).into(),
            ..Default::default()
        };
        let whole = v1::SubmitWhole {
            header: Some(header),
            texts: vec![text],
        };
        let chunk = Some(v1::submit_chunk::Chunk::Whole(whole));
        let reply = stacks.validate(tokio_stream::iter([v1::SubmitChunk { chunk }]));
        let problems = reply.await.unwrap().into_inner().problems;
        let codes: Vec<&str> = problems.iter().map(|it| &*it.code).collect();
        assert_eq!(codes, expected);
    }
    assert_eq!(fixture.cloud.state().reads, reads);
}

#[tokio::test(flavor = "multi_thread")]
async fn plan_for_a_new_stack_is_stale_once_that_stack_is_abandoned() {
    let (fixture, resources) = (Fixture::new().await, json!({"disk": object(json!({}))}));
    let plan = fixture.plan(&resources).await;
    assert_eq!(fixture.apply(&plan).await, ["create disk"]);
    let (client, stack) = (&fixture.server.client, StackName::new(STACK));
    client.abandon_stack(&id(), &stack, None).await.unwrap();
    eventually_async("the stack is gone", async || {
        client.show_stack(&stack, Default::default()).await.is_err()
    })
    .await;
    assert_eq!(rejection(fixture.submit(&plan).await).0, "plan_stale");
    let plan = fixture.plan(&resources).await;
    assert_eq!(fixture.apply(&plan).await, ["create disk"]);
}
