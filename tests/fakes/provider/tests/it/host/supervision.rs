//! Tests calls that are in progress when an engine, the provider or the plugin supervisor exits.

use std::fs;
use std::path::Path;

use anneal_provider::{Sandbox, SandboxSettings, Seals};
use anneal_seal::Master;
use anneal_terraform::wire::{ApplyResourceChangeResponse, ReadResourceRequest};
use anneal_terraform::{CallError, Client, Outcome, PluginSandbox};
use anneal_test_support::eventually_async;
use serde_json::{Value as Json, json};

use super::fixture::{PluginFixture, SchemaCodec, kill};

/// Returns a resource configuration that makes the provider wait until `file` is removed before
/// creating the object.
fn blocked_config(file: &Path) -> Json {
    json!({"name": "slow", "fault": "wait", "while_file": file})
}

/// Returns a resource configuration that makes the provider create the object, then wait until
/// `file` is removed before responding.
fn hanging_config(file: &Path) -> Json {
    json!({"name": "slow", "fault": "hang", "while_file": file})
}

async fn wait_until_running(client: &Client, key: &str) {
    eventually_async("the call is running", async || {
        client.outcome(key).await.unwrap() == Outcome::Runs
    })
    .await;
}

fn expect_lost(result: Result<ApplyResourceChangeResponse, CallError>) -> String {
    match result {
        Err(CallError::Gone {
            message,
            begun: true,
        }) => message,
        other => panic!("expected a lost call, got {other:?}"),
    }
}

#[tokio::test]
async fn namespace_gets_its_own_process_and_finds_calls_from_before_its_isolation() {
    let fixture = PluginFixture::new().await;
    let (provider, file) = (fixture.provider(&[]), fixture.file("hold"));
    let shared = fixture.connect(&fixture.host(), &provider).await;
    let codec = SchemaCodec::fetch(&shared).await;
    let creation = codec.plan_create(&shared, &blocked_config(&file)).await;
    let caller = shared.clone();
    let call = tokio::spawn(async move { caller.apply("key", &creation).await });
    wait_until_running(&shared, "key").await;

    let mut clients = Vec::new();
    for namespace in ["red", "blue", "red"] {
        let mut settings = SandboxSettings::default();
        settings.namespace = namespace.to_owned();
        let sandbox = PluginSandbox::of(&Sandbox::new(settings), false).unwrap();
        clients.push(
            fixture
                .connect(&fixture.host().in_sandbox(sandbox), &provider)
                .await,
        );
    }
    assert_eq!(fixture.supervisors().len(), 3);
    assert_eq!(clients[0].outcome("key").await, Ok(Outcome::Runs));
    fs::remove_file(&file).unwrap();
    let expected = Outcome::Answered(Ok(call.await.unwrap().unwrap()));
    assert_eq!(clients[0].wait_for_outcome("key").await, Ok(expected));
    drop((shared, clients));
    fixture.finish().await;
}

#[tokio::test]
async fn apply_survives_engine_loss_and_runs_once() {
    let fixture = PluginFixture::new().await;
    let (provider, file) = (fixture.provider(&[]), fixture.file("hold"));
    let client = fixture.connect(&fixture.host(), &provider).await;
    let creation = SchemaCodec::fetch(&client)
        .await
        .plan_create(&client, &blocked_config(&file))
        .await;
    assert_eq!(client.outcome("key").await, Ok(Outcome::Unknown));
    let (first, request) = (client.clone(), creation.clone());
    let engine = tokio::spawn(async move { first.apply("key", &request).await });
    wait_until_running(&client, "key").await;
    engine.abort();
    let _ = engine.await;
    drop(client);

    // A second engine connects with a different provider configuration, which starts a second
    // process.
    let next = fixture.host().connect(&provider, "changed").await.unwrap();
    assert_eq!(fixture.supervisors().len(), 2);
    assert_eq!(next.outcome("key").await, Ok(Outcome::Runs));
    let early = next.acknowledge("key").await;
    assert!(matches!(early, Err(CallError::Refused { .. })), "{early:?}");
    let again = tokio::spawn({
        let (next, creation) = (next.clone(), creation.clone());
        async move { next.apply("key", &creation).await }
    });
    fs::remove_file(&file).unwrap();
    let result = again.await.unwrap().unwrap();
    assert_eq!((result.diagnostics.len(), fixture.created_count()), (0, 1));
    assert_eq!(
        next.wait_for_outcome("key").await,
        Ok(Outcome::Answered(Ok(result.clone())))
    );
    assert_eq!(next.apply("key", &creation).await, Ok(result));
    assert_eq!(fixture.created_count(), 1);
    next.acknowledge("key").await.unwrap();
    assert_eq!(next.outcome("key").await, Ok(Outcome::Unknown));
    drop(next);
    fixture.finish().await;
}

#[tokio::test]
async fn provider_is_restarted_and_reconfigured_after_crash() {
    let fixture = PluginFixture::new().await;
    let (provider, file) = (fixture.provider(&[]), fixture.file("hold"));
    let client = fixture.connect(&fixture.host(), &provider).await;
    let types = SchemaCodec::fetch(&client).await;
    let creation = types.plan_create(&client, &hanging_config(&file)).await;
    let killed = tokio::spawn({
        let client = client.clone();
        async move { client.apply("killed", &creation).await }
    });
    eventually_async("the provider has created the object", async || {
        fixture.created_count() == 1
    })
    .await;
    kill(fixture.providers()[0]);
    let message = expect_lost(killed.await.unwrap());
    assert!(message.contains("killed by signal 9"), "{message}");
    fs::remove_file(&file).unwrap();

    let crashing = json!({"name": "crashing", "fault": "crash_after"});
    let creation = types.plan_create(&client, &crashing).await;
    let message = expect_lost(client.apply("crashed", &creation).await);
    assert!(
        message.contains("panic: rehearsed in mid-call"),
        "{message}"
    );
    assert_eq!(fixture.created_count(), 2);
    // Repeating the call returns the same error.
    assert_eq!(
        expect_lost(client.apply("crashed", &creation).await),
        message
    );

    let read_request = ReadResourceRequest {
        type_name: "rehearsal_thing".to_owned(),
        current_state: Some(types.thing(&json!({"name": "crashing", "id": "o2"}))),
        ..ReadResourceRequest::default()
    };
    let read = client.read(&read_request);
    let read = read.await.unwrap();
    assert_eq!(
        read.diagnostics,
        [],
        "the restarted provider should be configured"
    );
    assert!(!types.decode_thing(read.new_state.as_ref()).is_null());
    for key in ["killed", "crashed"] {
        client.acknowledge(key).await.unwrap();
    }
    drop(client);
    fixture.finish().await;
}

#[tokio::test]
async fn supervisor_crash_keeps_completed_results_and_loses_running_calls() {
    let fixture = PluginFixture::new().await;
    let master = Master::from_secret(&"a".repeat(32)).unwrap();
    let seals = Seals::open(&fixture.path("keys"), &[master]).unwrap();
    let (provider, file) = (fixture.provider(&[]), fixture.file("hold"));
    let client = fixture
        .connect(&fixture.host_with(seals.clone()), &provider)
        .await;
    let types = SchemaCodec::fetch(&client).await;
    let secret = json!({"name": "done", "secret": "swordfish"});
    let done = types.plan_create(&client, &secret).await;
    let result = client.apply("done", &done).await.unwrap();
    let running = types.plan_create(&client, &hanging_config(&file)).await;
    let interrupted = tokio::spawn({
        let (client, running) = (client.clone(), running.clone());
        async move { client.apply("cut", &running).await }
    });
    eventually_async("the provider has created the object", async || {
        fixture.created_count() == 2
    })
    .await;
    kill(fixture.supervisors()[0]);
    expect_lost(interrupted.await.unwrap());
    eventually_async("the provider exits with its supervisor", async || {
        fixture.providers().is_empty()
    })
    .await;
    let gone = client.apply("new", &done).await;
    assert!(matches!(gone, Err(CallError::Gone { .. })), "{gone:?}");

    let calls = fixture.path(&"host".repeat(40)).join("terraform/calls");
    let records = fs::read_dir(calls).unwrap().flatten();
    let records: Vec<_> = records.map(|file| fs::read(file.path()).unwrap()).collect();
    assert_eq!(records.len(), 2);
    assert!(!records.concat().windows(9).any(|part| part == b"swordfish"));

    let client = fixture.connect(&fixture.host_with(seals), &provider).await;
    assert_eq!(client.apply("done", &done).await, Ok(result));
    expect_lost(client.apply("cut", &running).await);
    assert_eq!(fixture.created_count(), 2);
    drop(client);
    fixture.finish().await;
}

#[tokio::test]
async fn engines_on_same_host_share_plugin_process() {
    let fixture = PluginFixture::new().await;
    let provider = fixture.provider(&[]);
    let connecting: Vec<_> = (0..8)
        .map(|_| {
            let (host, provider) = (fixture.host(), provider.clone());
            tokio::spawn(async move { host.connect(&provider, "the same").await })
        })
        .collect();
    let mut clients = Vec::new();
    for client in connecting {
        clients.push(client.await.unwrap().unwrap());
    }
    assert_eq!(
        (fixture.supervisors().len(), fixture.providers().len()),
        (1, 1)
    );
    for client in &clients {
        fixture.configure(client).await;
    }
    // The supervisor exits on request, even while engines are connected.
    fixture.host().shut_down(&provider, "the same").await;
    eventually_async("the supervisor has exited", async || {
        fixture.supervisors().is_empty()
    })
    .await;
    let gone = clients[0].schemas().await;
    assert!(matches!(gone, Err(CallError::Gone { .. })), "{gone:?}");
    fixture.finish().await;
}

#[tokio::test]
async fn next_supervisor_removes_files_of_killed_supervisor() {
    let fixture = PluginFixture::new().await;
    let provider = fixture.provider(&[]);
    let killed = fixture.host().connect(&provider, "one").await.unwrap();
    kill(fixture.supervisors()[0]);
    drop(killed);
    // Check that a new plugin supervisor removes the directory that the killed supervisor left
    // behind. Use a different provider configuration, because the same configuration would simply
    // reuse that directory.
    drop(fixture.host().connect(&provider, "two").await.unwrap());
    fixture.finish().await;
}
