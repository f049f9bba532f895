//! Tests that an applied plan approves exactly the deletions and replacements that it lists.

use anneal_client::{Ended, StackName};
use anneal_statemachine::command::MAX_APPROVALS_PER_ENTRY;
use anneal_test_support::eventually_async;
use serde_json::json;

use super::{Fixture, STACK, cloud::IMPOSSIBLE, group, id_of, object, rejection};
use crate::service::id;

impl Fixture {
    /// Runs a drift check, and waits until all remaining actions are waiting for approval. Returns
    /// the number of those actions.
    pub(super) async fn check_until_held(&self) -> u64 {
        let stack = StackName::new(STACK);
        self.server.client.check(&id(), &stack).await.unwrap();
        let held = eventually_async("only held actions remain", async || {
            let stack = self.server.show(STACK).await;
            (stack.held > 0 && stack.status != "converging").then_some(stack.held)
        });
        let held = held.await;
        self.cloud.take_effects();
        held
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn unlisted_replacement_is_held_until_a_plan_lists_it() {
    let resources = |size: u32| json!({"disk": object(json!({"size": size}))});
    let fixture = Fixture::with(&resources(1)).await;
    fixture.cloud.state().replaces_unexpectedly = true;
    let plan = fixture.plan(&resources(2)).await;
    assert_eq!(plan.actions(), ["update disk"]);
    let reply = fixture.submit(&plan).await.unwrap();
    let ended = fixture.server.wait_for_outcome(STACK, &reply).await;
    assert!(matches!(ended, Ended::Failed(_)), "{ended:?}");
    assert_eq!(fixture.held(STACK).await, ["replace disk"]);
    assert_eq!(fixture.cloud.take_effects(), [""; 0]);

    let plan = fixture.plan(&resources(2)).await;
    assert_eq!(plan.actions(), ["replace disk"]);
    assert_eq!(fixture.apply(&plan).await, ["create disk", "delete disk"]);
    assert_eq!(fixture.server.show(STACK).await.revision, reply.revision);
}

#[tokio::test(flavor = "multi_thread")]
async fn plan_lists_and_releases_a_replacement_held_by_drift_repair() {
    let mut resources = json!({
        "port": object(json!({})),
        "server": object(json!({"zone": id_of("port")})),
        "volume": object(json!({"zone": id_of("server")})),
    });
    resources["port"]["drift"] = "heal".into();
    let fixture = Fixture::with(&resources).await;
    fixture.cloud.vanish("port");
    assert_eq!(fixture.check_until_held().await, 1);
    let plan = fixture.plan(&resources).await;
    assert_eq!(plan.actions(), ["replace server", "may_replace volume"]);
    assert_eq!(fixture.apply(&plan).await.len(), 4);
}

#[tokio::test(flavor = "multi_thread")]
async fn plan_releases_the_brake_on_objects_that_vanished_together() {
    let resources = json!({"all": group(json!(6), object(json!({})))});
    let fixture = Fixture::with(&resources).await;
    for is_logged in [true, false] {
        fixture.cloud.state().objects.clear();
        let missing = if is_logged {
            fixture.check_until_held().await
        } else {
            6
        };
        let plan = fixture.plan_refreshed(&resources).await;
        assert_eq!(
            (plan.summary.create, plan.summary.drifted),
            (missing, missing)
        );
        assert_eq!(fixture.apply(&plan).await.len() as u64, missing);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn plan_is_stale_if_drift_adds_an_action() {
    let resources = json!({"disk": object(json!({"zone": "a"}))});
    let fixture = Fixture::with(&resources).await;
    let plan = fixture.plan_refreshed(&resources).await;
    fixture.cloud.tamper("disk", "zone", "b");
    assert_eq!(rejection(fixture.submit(&plan).await).0, "plan_stale");

    // A plan created with `refresh` can be applied by a request that does not set `refresh`.
    let mut plan = fixture.plan_refreshed(&resources).await;
    assert_eq!(plan.actions(), ["may_replace disk"]);
    plan.options.refresh = false;
    assert_eq!(fixture.apply(&plan).await, ["create disk", "delete disk"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn renamed_resource_is_approved_under_its_old_name() {
    let fixture = Fixture::with(&json!({"old": object(json!({"zone": "a"}))})).await;
    let mut template = super::document(&json!({"new": object(json!({"zone": "b"}))}));
    template["moved"] = json!({"old": "new"});
    let change = crate::service::up(STACK, &template.to_string());
    let plan = fixture.try_plan(change, Default::default()).await.unwrap();
    assert_eq!(plan.actions(), ["replace new"]);
    assert_eq!(fixture.apply(&plan).await, ["create new", "delete new"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn plan_after_a_failed_replacement_covers_the_old_object() {
    let resources = |zone: &str| json!({"disk": object(json!({"zone": zone}))});
    let fixture = Fixture::with(&resources("a")).await;
    fixture.fail(&resources(IMPOSSIBLE)).await;
    let retry = fixture.plan(&resources(IMPOSSIBLE)).await;
    assert_eq!(retry.actions(), ["create disk"]);
    assert_eq!(retry.resources["disk"].delete_replaced, 1);
    let revert = fixture.plan(&resources("a")).await;
    assert_eq!(revert.actions(), ["take_back disk"]);
    assert_eq!(revert.resources["disk"].delete_replaced, 0);
    let plan = fixture.plan(&resources("b")).await;
    assert_eq!(plan.actions(), ["replace disk"]);
    assert_eq!(fixture.apply(&plan).await, ["create disk", "delete disk"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn approvals_beyond_one_log_entry_are_committed_too() {
    let count = MAX_APPROVALS_PER_ENTRY + 1;
    let resources = |zone: &str| json!({"all": group(json!(count), object(json!({"zone": zone})))});
    let fixture = Fixture::with(&resources("a")).await;
    let plan = fixture.plan(&resources("b")).await;
    assert_eq!(fixture.apply(&plan).await.len(), 2 * count);
}
