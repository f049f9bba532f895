//! Tests plans in a cluster that still runs at an old feature level, from before deletions and
//! replacements could require the user's consent.

use anneal_client::{ConfigurationRequest, PlanOptions, StackName, Submission, Text, v1};
use anneal_node::Config;
use anneal_statemachine::{StateMachine, level::Feature};
use anneal_test_support::eventually_async;
use serde_json::{Value, json};
use tempfile::TempDir;

use super::cloud::IMPOSSIBLE;
use super::{Fixture, STACK, id_of, object, options, rejection, submission};
use crate::levels::{bootstrap_as_first_release, manual_upgrade_config};

fn disk_in(zone: &str) -> Value {
    json!({"disk": object(json!({"zone": zone}))})
}

/// Starts a single-member cluster that stays at the oldest feature level, as if the first release
/// had created it. Then creates a stack and waits until the stack converges.
async fn old_cluster(directory: &TempDir) -> Fixture {
    bootstrap_as_first_release(directory.path()).await;
    let fixture = Fixture::configured(|config| {
        *config = Config {
            capacity: config.capacity,
            ..manual_upgrade_config(directory.path(), &[])
        };
    })
    .await;
    fixture.converge(&submission(&disk_in("a"))).await;
    let replica = fixture.server.member.replica();
    assert!(replica.read(StateMachine::feature_level) < Feature::ConsentRequired.since());
    fixture
}

#[tokio::test(flavor = "multi_thread")]
async fn plan_id_is_verified_and_replace_is_rejected() {
    let directory = tempfile::tempdir().unwrap();
    let fixture = old_cluster(&directory).await;
    let stale = fixture.plan(&disk_in("c")).await;
    let plan = fixture.plan(&disk_in("b")).await;
    assert_eq!(plan.actions(), ["replace disk"]);
    assert_eq!(fixture.apply(&plan).await, ["create disk", "delete disk"]);
    assert_eq!(rejection(fixture.submit(&stale).await).0, "plan_stale");

    let replace = options(|it| it.replace = vec!["disk".into()]);
    let (_, message) = rejection(fixture.try_plan(submission(&disk_in("b")), replace).await);
    assert!(message.contains("anneal cluster upgrade"), "{message}");
}

#[tokio::test(flavor = "multi_thread")]
async fn rollback_and_deletion_are_planned_and_applied() {
    let directory = tempfile::tempdir().unwrap();
    let fixture = old_cluster(&directory).await;
    let plan_deletion = || {
        let delete = Submission::delete(StackName::new(STACK));
        fixture.try_plan(delete, PlanOptions::default())
    };
    fixture.converge(&submission(&disk_in("b"))).await;
    let stale = plan_deletion().await.unwrap();
    let rollback = Submission::rollback(StackName::new(STACK));
    let plan = fixture.try_plan(rollback, options(|it| it.to_revision = Some(1)));
    let plan = plan.await.unwrap();
    assert_eq!(plan.actions(), ["replace disk"]);
    assert_eq!(fixture.apply(&plan).await, ["create disk", "delete disk"]);
    assert_eq!(rejection(fixture.submit(&stale).await).0, "plan_stale");

    let plan = plan_deletion().await.unwrap();
    assert_eq!(plan.actions(), ["delete disk"]);
    fixture.submit(&plan).await.unwrap();
    eventually_async("the stack is deleted", async || {
        plan_deletion().await.is_err()
    })
    .await;
    assert_eq!(fixture.cloud.take_effects(), ["delete disk"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn automatic_rollback_pauses_instead_of_deleting_a_protected_object() {
    let directory = tempfile::tempdir().unwrap();
    let fixture = old_cluster(&directory).await;
    let (client, stack) = (&fixture.server.client, StackName::new(STACK));
    let mut corrected = disk_in("a");
    corrected["database"] = object(json!({"size": 1}));
    corrected["database"]["protect"] = true.into();
    let mut failing = corrected.clone();
    failing["server"] = object(json!({"zone": IMPOSSIBLE, "image": id_of("database")}));
    let mut change = submission(&failing);
    change.options.set_on_failure(v1::OnFailure::Rollback);
    client.submit(&change).await.unwrap();
    eventually_async("the stack is paused", async || {
        client.stack_status(&stack).await.unwrap().status == "paused"
    })
    .await;
    let effects = fixture.cloud.take_effects();
    assert!(!effects.contains(&"delete database".into()), "{effects:?}");
    fixture.converge(&submission(&corrected)).await;

    // A stack that never converged would also lose the objects of its earlier change.
    failing["database"] = object(json!({"size": 2}));
    for (on_failure, status) in [
        (v1::OnFailure::Continue, "failed"),
        (v1::OnFailure::Rollback, "paused"),
    ] {
        let mut change = submission(&failing);
        change.stack = StackName::new("unfinished");
        change.options.set_on_failure(on_failure);
        client.submit(&change).await.unwrap();
        eventually_async(status, async || {
            client.stack_status(&change.stack).await.unwrap().status == status
        })
        .await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn terraform_configuration_is_rejected_with_advice_to_upgrade() {
    let directory = tempfile::tempdir().unwrap();
    let fixture = old_cluster(&directory).await;
    let stack = StackName::new("configuration");
    let mut request = ConfigurationRequest::new(&stack, v1::Configuration::default());
    request.files = vec![Text::new("main.tf", r#"resource "terraform_data" "a" {}"#)];
    let (_, message) = rejection(fixture.server.client.plan_configuration(&request).await);
    assert!(message.contains("anneal cluster upgrade"), "{message}");
}

#[tokio::test(flavor = "multi_thread")]
async fn review_key_and_end_of_reads_are_rejected_with_advice_to_upgrade() {
    let directory = tempfile::tempdir().unwrap();
    let fixture = old_cluster(&directory).await;
    let client = &fixture.server.client;
    let request_id = anneal_client::RequestId::fresh();
    let mut request = submission(&disk_in("b")).review_request(&PlanOptions::default());
    request.key = "pr-1".to_owned();
    let (_, message) = rejection(client.create_review(&request_id, request).await);
    assert!(
        message.contains("--review-key requires a higher"),
        "{message}"
    );
    let (_, message) = rejection(client.end_reads(&request_id, "default", "web").await);
    assert!(message.contains("anneal cluster upgrade"), "{message}");
}
