//! What becomes of calls when an engine, the provider or its keeper ends in the middle.

use std::fs;
use std::path::Path;

use anneal_provider::Seals;
use anneal_seal::Master;
use anneal_terraform::wire::{ApplyResourceChangeResponse, ReadResourceRequest};
use anneal_terraform::{CallError, Client, Outcome};
use anneal_test_support::eventually_async;
use serde_json::{Value as Json, json};

use super::stage::{Stage, Types, kill};

/// A thing whose creation waits for as long as a file is there.
fn waiting(file: &Path) -> Json {
    json!({"name": "slow", "fault": "wait", "while_file": file})
}

/// One whose creation is done, and has no answer for as long as a file is there.
fn hanging(file: &Path) -> Json {
    json!({"name": "slow", "fault": "hang", "while_file": file})
}

async fn until_it_runs(client: &Client, key: &str) {
    eventually_async("the call runs", async || {
        client.outcome(key).await.unwrap() == Outcome::Runs
    })
    .await;
}

fn lost(answer: Result<ApplyResourceChangeResponse, CallError>) -> String {
    match answer {
        Err(CallError::Gone {
            message,
            begun: true,
        }) => message,
        other => panic!("not lost: {other:?}"),
    }
}

#[tokio::test]
async fn a_change_goes_on_without_its_engine_and_is_made_once() {
    let stage = Stage::new().await;
    let (provider, file) = (stage.provider(&[]), stage.file("hold"));
    let client = stage.connect(&stage.host(), &provider).await;
    let creation = Types::of(&client)
        .await
        .creation(&client, &waiting(&file))
        .await;
    assert_eq!(client.outcome("key").await, Ok(Outcome::Unknown));
    let (first, request) = (client.clone(), creation.clone());
    let engine = tokio::spawn(async move { first.apply("key", &request).await });
    until_it_runs(&client, "key").await;
    engine.abort();
    let _ = engine.await;
    drop(client);

    // Another engine, for which the provider is configured in another way, so that another process is.
    let next = stage.host().connect(&provider, "changed").await.unwrap();
    assert_eq!(stage.keepers().len(), 2);
    assert_eq!(next.outcome("key").await, Ok(Outcome::Runs));
    let early = next.taken("key").await;
    assert!(matches!(early, Err(CallError::Refused { .. })), "{early:?}");
    let again = tokio::spawn({
        let (next, creation) = (next.clone(), creation.clone());
        async move { next.apply("key", &creation).await }
    });
    fs::remove_file(&file).unwrap();
    let answer = again.await.unwrap().unwrap();
    assert_eq!((answer.diagnostics.len(), stage.made()), (0, 1));
    assert_eq!(
        next.ended("key").await,
        Ok(Outcome::Answered(Ok(answer.clone())))
    );
    assert_eq!(next.apply("key", &creation).await, Ok(answer));
    assert_eq!(stage.made(), 1);
    next.taken("key").await.unwrap();
    assert_eq!(next.outcome("key").await, Ok(Outcome::Unknown));
    drop(next);
    stage.end().await;
}

#[tokio::test]
async fn a_provider_that_ends_in_mid_call_is_started_and_configured_again() {
    let stage = Stage::new().await;
    let (provider, file) = (stage.provider(&[]), stage.file("hold"));
    let client = stage.connect(&stage.host(), &provider).await;
    let types = Types::of(&client).await;
    let creation = types.creation(&client, &hanging(&file)).await;
    let killed = tokio::spawn({
        let client = client.clone();
        async move { client.apply("killed", &creation).await }
    });
    eventually_async("the provider has the call", async || stage.made() == 1).await;
    kill(stage.providers()[0]);
    let message = lost(killed.await.unwrap());
    assert!(message.contains("killed by signal 9"), "{message}");
    fs::remove_file(&file).unwrap();

    let crashing = json!({"name": "crashing", "fault": "crash_after"});
    let creation = types.creation(&client, &crashing).await;
    let message = lost(client.apply("crashed", &creation).await);
    assert!(
        message.contains("panic: rehearsed in mid-call"),
        "{message}"
    );
    assert_eq!(stage.made(), 2);
    // The same for whoever asks later.
    assert_eq!(lost(client.apply("crashed", &creation).await), message);

    let asked = ReadResourceRequest {
        type_name: "rehearsal_thing".to_owned(),
        current_state: Some(types.thing(&json!({"name": "crashing", "id": "o2"}))),
        ..ReadResourceRequest::default()
    };
    let read = client.read(&asked);
    let read = read.await.unwrap();
    assert_eq!(read.diagnostics, [], "it is configured");
    assert!(!types.read(read.new_state.as_ref()).is_null());
    for key in ["killed", "crashed"] {
        client.taken(key).await.unwrap();
    }
    drop(client);
    stage.end().await;
}

#[tokio::test]
async fn answers_are_found_after_the_end_of_their_keeper_and_what_it_did_not_see_end_is_lost() {
    let stage = Stage::new().await;
    let master = Master::of(&"a".repeat(32)).unwrap();
    let seals = Seals::open(&stage.path("keys"), &[master]).unwrap();
    let (provider, file) = (stage.provider(&[]), stage.file("hold"));
    let client = stage
        .connect(&stage.host_with(seals.clone()), &provider)
        .await;
    let types = Types::of(&client).await;
    let secret = json!({"name": "done", "secret": "swordfish"});
    let done = types.creation(&client, &secret).await;
    let answer = client.apply("done", &done).await.unwrap();
    let running = types.creation(&client, &hanging(&file)).await;
    let cut = tokio::spawn({
        let (client, running) = (client.clone(), running.clone());
        async move { client.apply("cut", &running).await }
    });
    eventually_async("the provider has the call", async || stage.made() == 2).await;
    kill(stage.keepers()[0]);
    lost(cut.await.unwrap());
    eventually_async("the provider ends with its keeper", async || {
        stage.providers().is_empty()
    })
    .await;
    let gone = client.apply("new", &done).await;
    assert!(matches!(gone, Err(CallError::Gone { .. })), "{gone:?}");

    let calls = stage.path(&"host".repeat(40)).join("terraform/calls");
    let kept = fs::read_dir(calls).unwrap().flatten();
    let kept: Vec<_> = kept.map(|file| fs::read(file.path()).unwrap()).collect();
    assert_eq!(kept.len(), 2);
    assert!(!kept.concat().windows(9).any(|part| part == b"swordfish"));

    let client = stage.connect(&stage.host_with(seals), &provider).await;
    assert_eq!(client.apply("done", &done).await, Ok(answer));
    lost(client.apply("cut", &running).await);
    assert_eq!(stage.made(), 2);
    drop(client);
    stage.end().await;
}

#[tokio::test]
async fn all_engines_of_a_host_share_one_process() {
    let stage = Stage::new().await;
    let provider = stage.provider(&[]);
    let connecting: Vec<_> = (0..8)
        .map(|_| {
            let (host, provider) = (stage.host(), provider.clone());
            tokio::spawn(async move { host.connect(&provider, "the same").await })
        })
        .collect();
    let mut clients = Vec::new();
    for client in connecting {
        clients.push(client.await.unwrap().unwrap());
    }
    assert_eq!((stage.keepers().len(), stage.providers().len()), (1, 1));
    for client in &clients {
        stage.configure(client).await;
    }
    // It ends when it is told, also if engines still are connected.
    stage.host().end(&provider, "the same").await;
    eventually_async("it has ended", async || stage.keepers().is_empty()).await;
    let gone = clients[0].schemas().await;
    assert!(matches!(gone, Err(CallError::Gone { .. })), "{gone:?}");
    stage.end().await;
}

#[tokio::test]
async fn what_a_killed_keeper_has_left_goes_with_the_next_one() {
    let stage = Stage::new().await;
    let provider = stage.provider(&[]);
    let killed = stage.host().connect(&provider, "one").await.unwrap();
    kill(stage.keepers()[0]);
    drop(killed);
    eventually_async("it has ended", async || stage.keepers().is_empty()).await;
    // Of another configuration, so that it has a directory of its own.
    drop(stage.host().connect(&provider, "two").await.unwrap());
    stage.end().await;
}
