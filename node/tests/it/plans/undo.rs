//! Tests that stopping or undoing a change never destroys data or lifts protection unannounced.

use anneal_client::{Ended, Read, ResourceName, StackName, Submission, v1};
use serde_json::json;

use super::{Fixture, STACK, cloud::IMPOSSIBLE, id_of, object, rejection, submission};
use crate::service::id;

async fn outcome(fixture: &Fixture, reply: v1::ChangeReply) -> Ended {
    let reply = v1::SubmitReply {
        revision: reply.revision,
        index: reply.index,
        ..Default::default()
    };
    fixture.server.wait_for_outcome(STACK, &reply).await
}

#[tokio::test(flavor = "multi_thread")]
async fn paused_deletion_survives_unrelated_requests_and_is_rolled_back() {
    let net = object(json!({}));
    let fixture = Fixture::with(&json!({"net": net, "disk": object(json!({"size": 1}))})).await;
    let (client, stack) = (&fixture.server.client, StackName::new(STACK));
    let earlier = Submission::patch(stack.clone(), "patch.yaml", "outputs: {two: {value: 2}}");
    fixture.converge(&earlier).await;
    client.pause_cluster(&id()).await.unwrap();
    let mistake = submission(&json!({"net": net}));
    client.submit(&mistake).await.unwrap();
    client.pause(&id(), &stack).await.unwrap();
    client.resume_cluster(&id()).await.unwrap();

    let patch = Submission::patch(stack.clone(), "patch.yaml", "outputs: {one: {value: 1}}");
    for (_, message) in [
        rejection(client.suspend(&id(), &stack).await),
        rejection(client.submit(&patch).await),
    ] {
        assert!(message.contains("stateful object of disk"), "{message}");
        assert!(message.contains("`anneal stack rollback"), "{message}");
    }
    // The retry of a committed patch receives the original response.
    assert_eq!(client.submit(&earlier).await.unwrap().revision, 2);
    // A mark does not end the pause, and so is harmless.
    let resource = ResourceName {
        stack: stack.clone(),
        name: "net".to_owned(),
    };
    let marked = client.mark_resource(&id(), &resource, false, "").await;
    marked.unwrap();

    let reply = client.rollback(&id(), &stack, None, None).await.unwrap();
    assert!(reply.changed);
    assert!(matches!(outcome(&fixture, reply).await, Ended::Reached(_)));

    // A replacement that has not begun is covered too.
    let moved = |zone| json!({"net": net, "disk": object(json!({"size": 1, "zone": zone}))});
    client.pause_cluster(&id()).await.unwrap();
    client.submit(&submission(&moved("b"))).await.unwrap();
    let checked = client.check(&id(), &stack).await.unwrap();
    assert_eq!(checked.losing_data, ["disk"]);
    client.pause(&id(), &stack).await.unwrap();
    let (_, message) = rejection(client.suspend(&id(), &stack).await);
    assert!(message.contains("stateful object of disk"), "{message}");
    let plan = fixture.plan(&moved("c")).await;
    fixture.submit(&plan).await.unwrap();
    client.pause(&id(), &stack).await.unwrap();
    let (_, message) = rejection(client.submit(&patch).await);
    assert!(message.contains("stateful object of disk"), "{message}");
    assert_eq!(fixture.cloud.take_effects(), [""; 0]);
}

#[tokio::test(flavor = "multi_thread")]
async fn rollback_to_a_named_revision_replaces_and_deletes_as_a_submission_does() {
    let fixture = Fixture::with(&json!({"disk": object(json!({"zone": "a"}))})).await;
    let newer = json!({"disk": object(json!({"zone": "b"})), "net": object(json!({}))});
    fixture.converge(&submission(&newer)).await;
    let (client, stack) = (&fixture.server.client, StackName::new(STACK));
    let reply = client.rollback(&id(), &stack, Some(1), None).await.unwrap();
    assert!(matches!(outcome(&fixture, reply).await, Ended::Reached(_)));
    let mut effects = fixture.cloud.take_effects();
    effects.sort();
    assert_eq!(effects, ["create disk", "delete disk", "delete net"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn return_to_a_snapshot_deletes_newer_objects_but_no_protected_one() {
    let (net, disk) = (object(json!({"zone": "a"})), object(json!({"size": 1})));
    let fixture = Fixture::with(&json!({"net": net})).await;
    let (client, stack) = (&fixture.server.client, StackName::new(STACK));
    client.take_snapshot(&id(), &stack, "first").await.unwrap();
    let snapshots = client.snapshots(&stack, Read::default()).await.unwrap();
    let snapshot = &snapshots[0].id;

    // Returning would replace `net`.
    let mut resources = json!({"net": object(json!({"zone": "b"})), "disk": disk});
    fixture.converge(&submission(&resources)).await;
    resources["net"]["protect"] = true.into();
    fixture.converge(&submission(&resources)).await;
    for (_, message) in [
        rejection(client.rollback(&id(), &stack, Some(1), None).await),
        rejection(client.restore_snapshot(&id(), &stack, snapshot).await),
    ] {
        assert!(message.contains("net is protected"), "{message}");
    }

    resources["net"]["protect"] = false.into();
    fixture.converge(&submission(&resources)).await;
    let reply = client.restore_snapshot(&id(), &stack, snapshot).await;
    let ended = outcome(&fixture, reply.unwrap()).await;
    assert!(matches!(ended, Ended::Reached(_)), "{ended:?}");
    let mut effects = fixture.cloud.take_effects();
    effects.sort();
    assert_eq!(effects, ["create net", "delete disk", "delete net"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn rollback_keeps_protection_of_a_revision_with_unfinished_deletions() {
    let net = object(json!({}));
    let fixture = Fixture::with(&json!({"net": net, "disk": object(json!({"size": 1}))})).await;
    let (client, stack) = (&fixture.server.client, StackName::new(STACK));
    let mut resources = json!({"net": net});
    resources["net"]["protect"] = true.into();
    client.pause_cluster(&id()).await.unwrap();
    client.submit(&submission(&resources)).await.unwrap();

    let (_, message) = rejection(client.rollback(&id(), &stack, None, None).await);
    assert!(message.contains("`protect` from resource net"), "{message}");
}

#[tokio::test(flavor = "multi_thread")]
async fn replaced_object_outlives_the_creates_of_new_dependents() {
    let fixture = Fixture::with(&json!({"disk": object(json!({"zone": "a"}))})).await;
    let with_copy = |zone| {
        json!({
            "disk": object(json!({"zone": "b"})),
            "mount": object(json!({"size": id_of("disk")})),
            "copy": object(json!({"size": id_of("mount"), "zone": zone})),
        })
    };
    // The second plan must keep the order, although `mount` exists by then.
    for expected in [&["create disk", "create mount"][..], &[]] {
        let plan = fixture.plan(&with_copy(IMPOSSIBLE)).await;
        let reply = fixture.submit(&plan).await.unwrap();
        let ended = fixture.server.wait_for_outcome(STACK, &reply).await;
        assert!(matches!(ended, Ended::Failed(_)), "{ended:?}");
        assert_eq!(fixture.cloud.take_effects(), expected);
    }
    // A change without a plan keeps the order too.
    let mut extended = with_copy(IMPOSSIBLE);
    extended["note"] = json!({"type": "OS::Heat::None"});
    fixture.fail(&extended).await;
    let plan = fixture.plan(&with_copy("b")).await;
    assert_eq!(fixture.apply(&plan).await, ["create copy", "delete disk"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn replaced_object_is_not_kept_on_a_dependency_that_is_deleted_first() {
    let mut resources =
        json!({"net": object(json!({"zone": "a"})), "disk": object(json!({"zone": id_of("net")}))});
    resources["net"]["replacement_policy"] = "delete_first".into();
    let fixture = Fixture::with(&resources).await;
    resources["net"]["properties"]["zone"] = "b".into();
    resources["disk"] = object(json!({"zone": "b"}));
    resources["copy"] = object(json!({"size": id_of("disk"), "zone": IMPOSSIBLE}));
    let reply = fixture
        .submit(&fixture.plan(&resources).await)
        .await
        .unwrap();
    fixture.server.wait_for_outcome(STACK, &reply).await;
    assert!(
        fixture
            .cloud
            .take_effects()
            .contains(&"delete disk".to_owned())
    );
}
