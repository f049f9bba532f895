//! Tests the plans of a stack whose previous change has not finished.

use anneal_client::Ended;
use anneal_test_support::eventually_async;
use serde_json::{Value, json};

use super::{Fixture, PreviewedChange, STACK, id_of, object, submission};

impl Fixture {
    /// Submits `resources`, and returns once a provider call for `stalled` is blocked.
    async fn stall(&self, resources: &Value, stalled: &'static str) {
        self.cloud.state().stalled = Some(stalled);
        let submission = submission(resources);
        self.server.client.submit(&submission).await.unwrap();
        eventually_async("the call starts", async || self.cloud.state().is_blocked).await;
    }

    /// Applies `plan` while the call is blocked, and returns the changes made in the fake cloud.
    async fn overtake(&self, plan: &PreviewedChange) -> Vec<String> {
        let reply = self.submit(plan).await.unwrap();
        self.cloud.state().stalled = None;
        let ended = self.server.wait_for_outcome(STACK, &reply).await;
        assert!(matches!(ended, Ended::Reached(_)), "{ended:?}\n{plan:#?}");
        self.cloud.take_effects()
    }
}

fn disk(zone: &str, size: u32) -> Value {
    json!({"disk": object(json!({"zone": zone, "size": size}))})
}

#[tokio::test(flavor = "multi_thread")]
async fn plan_lists_the_replacement_that_follows_a_running_create() {
    let fixture = Fixture::with(&json!({})).await;
    fixture.stall(&disk("a", 1), "disk").await;
    assert_eq!(fixture.plan(&disk("a", 1)).await.actions(), ["create disk"]);
    let plan = fixture.plan(&disk("b", 1)).await;
    assert_eq!(plan.actions(), ["may_replace disk"]);
    assert_eq!(plan.resources["disk"].properties, ["zone"]);
    let effects = fixture.overtake(&plan).await;
    assert_eq!(effects, ["create disk", "create disk", "delete disk"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn plan_lists_the_update_that_reverts_a_running_update() {
    let fixture = Fixture::with(&disk("a", 1)).await;
    fixture.stall(&disk("a", 2), "disk").await;
    let plan = fixture.plan(&disk("a", 1)).await;
    assert_eq!(plan.actions(), ["update disk"]);
    assert_eq!(plan.resources["disk"].properties, ["size"]);
    assert_eq!(fixture.overtake(&plan).await, ["update disk"; 2]);
}

#[tokio::test(flavor = "multi_thread")]
async fn refresh_reads_an_object_that_awaits_deletion_and_is_declared_again() {
    let resources = json!({"db": object(json!({})), "app": object(json!({"size": id_of("db")}))});
    let fixture = Fixture::with(&resources).await;
    fixture.cloud.state().refuses_deletions = true;
    fixture.fail(&json!({})).await;
    fixture.cloud.vanish("db");
    let plan = fixture.plan_refreshed(&resources).await;
    assert_eq!(plan.actions(), ["update app", "create db"]);
    fixture.cloud.state().refuses_deletions = false;
    let mut effects = fixture.apply(&plan).await;
    effects.sort();
    assert_eq!(effects, ["create db", "update app"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn deletion_that_is_queued_behind_another_may_replace() {
    let resources = json!({"db": object(json!({})), "app": object(json!({"size": id_of("db")}))});
    let fixture = Fixture::with(&resources).await;
    fixture.stall(&json!({}), "app").await;
    let plan = fixture.plan(&resources).await;
    assert_eq!(plan.actions(), ["replace app", "may_replace db"]);
    assert_eq!(fixture.overtake(&plan).await, ["delete app", "create app"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn replaced_object_that_is_gone_is_not_reused() {
    let resources = |zone: &str| json!({"db": object(json!({"zone": zone})), "app": object(json!({"size": id_of("db")}))});
    let fixture = Fixture::with(&resources("a")).await;
    fixture.stall(&resources("b"), "app").await;
    let plan = fixture.plan_refreshed(&resources("a")).await;
    assert_eq!(plan.resources["db"].action, "take_back");
    let old_zone = json!("a");
    (fixture.cloud.state().objects).retain(|_, db| db.properties.get("zone") != Some(&old_zone));
    let plan = fixture.plan_refreshed(&resources("a")).await;
    assert_eq!(plan.resources["db"].action, "replace");
    fixture.overtake(&plan).await;
    assert_eq!(fixture.cloud.state().objects.len(), 2);
}
