//! Tests that protection rejects a destructive change before any part of the change is applied.

use anneal_client::{PlanOptions, Read, StackName, Submission, v1};
use anneal_test_support::eventually_async;
use serde_json::{Value, json};

use super::cloud::IMPOSSIBLE;
use super::{Fixture, STACK, capacity_of, document, id_of, object, options, rejection, submission};
use crate::service::{id, up};

fn with_protection(resources: &Value, protect: bool) -> Submission {
    let mut submission = submission(resources);
    submission.options.protect = Some(protect);
    submission
}

#[tokio::test(flavor = "multi_thread")]
async fn protected_stack_rejects_every_way_of_removing_stateful_resources() {
    let first = json!({"net": object(json!({}))});
    let fixture = Fixture::with(&first).await;
    let (client, stack) = (&fixture.server.client, StackName::new(STACK));
    client.take_snapshot(&id(), &stack, "first").await.unwrap();
    let snapshot = client
        .snapshots(&stack, Read::default())
        .await
        .unwrap()
        .remove(0)
        .id;
    let second = json!({"net": object(json!({})), "disk": object(json!({"size": 1}))});
    fixture.converge(&with_protection(&second, true)).await;

    let mut excluded = second.clone();
    excluded["disk"]["condition"] = json!(false);
    let patch = Submission::patch(stack.clone(), "patch.yaml", "remove: [disk]");
    let to_first = options(|it| it.to_revision = Some(1));
    let mut rejections = vec![
        rejection(client.rollback(&id(), &stack, Some(1), None).await),
        rejection(client.restore_snapshot(&id(), &stack, &snapshot).await),
    ];
    for (change, options) in [
        (submission(&first), PlanOptions::default()),
        (submission(&json!({})), PlanOptions::default()),
        (submission(&excluded), PlanOptions::default()),
        (with_protection(&first, false), PlanOptions::default()),
        (patch, PlanOptions::default()),
        (Submission::rollback(stack.clone()), to_first),
    ] {
        rejections.push(rejection(client.apply(&change, &options).await));
        rejections.push(rejection(fixture.try_plan(change, options).await));
    }
    for (reason, message) in rejections {
        assert_eq!(reason, "stack_protected");
        assert!(message.contains("would delete disk"), "{message}");
    }
    let deletion = fixture.try_plan(Submission::delete(stack), PlanOptions::default());
    assert_eq!(rejection(deletion.await).0, "stack_protected");
    assert_eq!(fixture.server.show(STACK).await.revision, 2);
    assert_eq!(fixture.cloud.take_effects(), [""; 0]);
}

#[tokio::test(flavor = "multi_thread")]
async fn protected_stack_accepts_removals_that_lose_no_data() {
    let with = |key: &str, value: Value| {
        let mut resource = object(json!({"size": key}));
        resource[key] = value;
        resource
    };
    let resources = json!({
        "old": object(json!({})),
        "kept": with("deletion_policy", json!("retain")),
        "cache": with("stateful", json!(false)),
        "note": {"type": "OS::Heat::Value", "properties": {"value": 1}},
    });
    let fixture = Fixture::new().await;
    fixture.converge(&with_protection(&resources, true)).await;
    let mut template = document(&json!({"new": object(json!({}))}));
    template["moved"] = json!({"old": "new"});
    let plan = fixture.try_plan(up(STACK, &template.to_string()), PlanOptions::default());
    assert_eq!(fixture.apply(&plan.await.unwrap()).await, ["delete cache"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn replacing_a_dependency_of_a_protected_resource_is_rejected() {
    let resources = |zone: &str, size: u32, protect: bool| {
        let mut data = object(json!({"zone": [id_of("home"), capacity_of("quota")]}));
        data["protect"] = json!(protect);
        json!({
            "home": object(json!({"zone": zone})),
            "quota": object(json!({"size": 1, "image": size})),
            "data": data,
        })
    };
    let fixture = Fixture::with(&resources("a", 1, true)).await;
    let data = &fixture.plan(&resources("b", 1, true)).await.resources["data"];
    assert!(data.may_be_replaced, "{data:?}");
    assert!(data.because.contains("would be rejected"), "{data:?}");
    for change in [
        resources("b", 1, true),
        resources("b", 1, false),
        resources("a", 2, false),
    ] {
        let result = fixture.server.client.submit(&submission(&change)).await;
        assert_eq!(rejection(result).0, "resource_protected");
    }
    assert_eq!(fixture.cloud.take_effects(), [""; 0]);
    // A protected resource may be updated in place, as long as it stays protected. This is safe: if
    // the provider later demanded a replacement, the protection would block that replacement.
    fixture
        .converge(&submission(&resources("a", 2, true)))
        .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn rejected_replacement_request_names_the_protection_that_applies() {
    let mut guarded = object(json!({}));
    guarded["protect"] = json!(true);
    let resources = json!({"disk": object(json!({})), "guarded": guarded});
    let fixture = Fixture::new().await;
    fixture.converge(&with_protection(&resources, true)).await;
    for (name, reason) in [
        ("disk", "stack_protected"),
        ("guarded", "resource_protected"),
    ] {
        let replace = options(|it| it.replace = vec![name.into()]);
        let plan = fixture.try_plan(submission(&resources), replace).await;
        assert_eq!(rejection(plan).0, reason);
    }
}

fn disk(zone: &str, protect: bool) -> Value {
    let mut disk = object(json!({"zone": zone}));
    disk["protect"] = json!(protect);
    json!({"disk": disk})
}

#[tokio::test(flavor = "multi_thread")]
async fn adding_protection_with_a_replacing_edit_is_rejected() {
    let fixture = Fixture::with(&disk("a", false)).await;
    for change in [
        submission(&disk("b", true)),
        with_protection(&disk("b", false), true),
    ] {
        let plan = fixture.try_plan(change.clone(), PlanOptions::default());
        let plan = plan.await.unwrap();
        let reason = &plan.resources["disk"].because;
        assert!(reason.contains("this change would be rejected"), "{reason}");
        let planned = fixture.submit(&plan).await;
        assert_eq!(rejection(planned).0, "resource_protected");
        let unplanned = fixture.server.client.submit(&change).await;
        assert_eq!(rejection(unplanned).0, "resource_protected");
    }
    assert_eq!(fixture.server.show(STACK).await.revision, 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn planned_rollback_that_replaces_a_protected_object_is_rejected() {
    let fixture = Fixture::with(&disk("a", true)).await;
    fixture.converge(&submission(&disk("a", false))).await;
    fixture.converge(&submission(&disk("b", false))).await;
    let rollback = Submission::rollback(StackName::new(STACK));
    let plan = fixture.try_plan(rollback, options(|options| options.to_revision = Some(1)));
    let result = fixture.submit(&plan.await.unwrap()).await;
    assert_eq!(rejection(result).0, "resource_protected");
    assert_eq!(fixture.cloud.take_effects(), [""; 0]);
}

#[tokio::test(flavor = "multi_thread")]
async fn protection_can_be_lifted_while_a_replacement_is_pending() {
    let resources = |size: u32, protect: bool| {
        let mut resources = disk("a", protect);
        resources["disk"]["properties"]["zone"] = capacity_of("quota");
        resources["quota"] = object(json!({"size": size}));
        resources
    };
    let fixture = Fixture::with(&resources(1, true)).await;
    fixture.fail(&resources(2, true)).await;
    let plan = fixture.plan(&resources(2, false)).await;
    assert_eq!(fixture.apply(&plan).await, ["create disk", "delete disk"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn protected_object_that_a_rollback_leaves_behind_can_be_moved_but_not_deleted() {
    let fixture = Fixture::with(&json!({})).await;
    let mut failing = disk("a", true);
    failing["server"] = object(json!({"zone": IMPOSSIBLE, "image": id_of("disk")}));
    let mut change = submission(&failing);
    change.options.set_on_failure(v1::OnFailure::Rollback);
    fixture.server.client.submit(&change).await.unwrap();
    eventually_async("the deletion is held", async || {
        fixture.held(STACK).await == ["delete disk"]
    })
    .await;
    fixture.cloud.take_effects();

    let plan = fixture.plan(&json!({})).await;
    assert!(plan.resources["disk"].because.contains("would be rejected"));
    let (_, message) = rejection(fixture.submit(&plan).await);
    assert!(message.contains("its object is protected"), "{message}");

    let replacing = fixture
        .server
        .client
        .submit(&submission(&disk("b", false)))
        .await;
    assert_eq!(rejection(replacing).0, "resource_protected");

    let mut template = document(&json!({"volume": disk("a", true)["disk"]}));
    template["moved"] = json!({"disk": "volume"});
    let plan = fixture.try_plan(up(STACK, &template.to_string()), PlanOptions::default());
    let plan = plan.await.unwrap();
    assert_eq!(plan.actions(), ["take_back volume"]);
    assert_eq!(fixture.apply(&plan).await, [""; 0]);
}
