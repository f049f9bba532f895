//! Tests that plugin processes are replaced when they are too old or their credentials are
//! rejected.

use std::fs;
use std::time::Duration;

use anneal_terraform::wire::ReadResourceRequest;
use anneal_terraform::{Client, Lifetime, Outcome};
use anneal_test_support::eventually_async;
use serde_json::json;

use super::fixture::{PluginFixture, SchemaCodec};

const NEVER: Duration = Duration::from_secs(24 * 60 * 60);

/// Returns whether the provider can serve a read without errors. Reads a nonexistent object, so
/// that no setup is needed.
async fn can_read(client: &Client) -> bool {
    let types = SchemaCodec::fetch(client).await;
    let request = ReadResourceRequest {
        type_name: "rehearsal_thing".to_owned(),
        current_state: Some(types.thing(&json!({"id": "none", "name": "none"}))),
        ..ReadResourceRequest::default()
    };
    client.read(&request).await.unwrap().diagnostics.is_empty()
}

#[tokio::test]
async fn authentication_failures_restart_a_plugin_only_after_its_minimum_lifetime() {
    for (min, restarts) in [(Duration::ZERO, true), (NEVER, false)] {
        let fixture = PluginFixture::new().await;
        let key = fixture.file("key");
        let provider = fixture.provider(&[("REHEARSAL_CREDENTIALS", key.to_str().unwrap())]);
        let host = fixture.host().with_lifetime(Lifetime { min, max: NEVER });
        let client = fixture.connect(&host, &provider).await;
        let first = fixture.providers();
        assert!(can_read(&client).await);
        assert_eq!(fixture.providers(), first);

        fs::write(&key, "renewed").unwrap();
        for _ in 0..3 {
            assert_eq!(can_read(&client).await, restarts);
        }
        drop(client);
        fixture.finish().await;
    }
}

#[tokio::test]
async fn old_plugin_is_replaced_only_after_its_changes() {
    let fixture = PluginFixture::new().await;
    let (provider, hold) = (fixture.provider(&[]), fixture.file("hold"));
    let host = fixture.host().with_lifetime(Lifetime {
        min: Duration::ZERO,
        max: Duration::ZERO,
    });
    let client = fixture.connect(&host, &provider).await;
    let thing = json!({"name": "slow", "fault": "hang", "while_file": hold});
    let creation = SchemaCodec::fetch(&client)
        .await
        .plan_create(&client, &thing)
        .await;
    let caller = client.clone();
    let call = tokio::spawn(async move { caller.apply("slow-1", &creation).await });
    eventually_async("the object exists", async || fixture.created_count() == 1).await;
    eventually_async("one process remains", async || {
        fixture.providers().len() == 1
    })
    .await;
    let old = fixture.providers()[0];

    assert!(can_read(&client).await);
    assert_eq!(fixture.providers(), [old]);
    assert_eq!(client.outcome("slow-1").await.unwrap(), Outcome::Runs);
    fs::remove_file(&hold).unwrap();
    assert_eq!(call.await.unwrap().unwrap().diagnostics, []);
    eventually_async("the old process exits", async || {
        assert!(can_read(&client).await);
        !fixture.providers().contains(&old)
    })
    .await;
    drop(client);
    fixture.finish().await;
}
