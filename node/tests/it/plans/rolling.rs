//! Tests that a rollback follows a group's `rolling_update` policy.

use std::time::{Duration, Instant};

use anneal_client::{RequestId, StackName};
use anneal_test_support::eventually_async;
use serde_json::{Value, json};

use super::{Fixture, STACK, group, object, submission};

fn servers(size: u32, pause_time: f64) -> Value {
    let mut servers = group(json!(3), object(json!({"size": size})));
    let batches = json!({"max_batch_size": 1, "pause_time": pause_time});
    servers["update_policy"] = json!({"rolling_update": batches});
    json!({"servers": servers})
}

#[tokio::test(flavor = "multi_thread")]
async fn rollback_to_the_first_revision_updates_one_batch_at_a_time() {
    for pause_time in [0.0, 0.2] {
        let fixture = Fixture::with(&servers(1, pause_time)).await;
        fixture.converge(&submission(&servers(2, pause_time))).await;
        fixture.cloud.state().stalled = Some("servers/0");
        let (client, stack) = (&fixture.server.client, StackName::new(STACK));
        let request = RequestId::fresh();
        client
            .rollback(&request, &stack, Some(1), None)
            .await
            .unwrap();
        eventually_async("the first batch starts", async || {
            fixture.cloud.state().is_blocked
        })
        .await;
        assert_eq!(fixture.cloud.take_effects(), [""; 0]);

        let released = Instant::now();
        fixture.cloud.state().stalled = None;
        eventually_async("the rollback ends", async || {
            fixture.server.show(STACK).await.status == "converged"
        })
        .await;
        assert!(released.elapsed() >= Duration::from_secs_f64(pause_time));
        let in_order = ["update servers/0", "update servers/1", "update servers/2"];
        assert_eq!(fixture.cloud.take_effects(), in_order);
        let plan = fixture.plan(&servers(1, pause_time)).await;
        assert!(!plan.summary.has_changes, "{plan:#?}");
    }
}
