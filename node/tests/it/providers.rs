//! What calls are told of the provider that a template configures: where and as whom they act.

use std::sync::Arc;

use crate::engine::{World, quick, start_alone, submit, until_converged};
use anneal_node::Member;
use anneal_node::submit::{Asked, Compiler, Submitter};
use anneal_proto::v1::{StackOptions, Verb};
use anneal_statemachine::id::{RequestId, Revision, StackId};
use anneal_test_support::eventually_async;
use serde_json::{Value, json};

/// One rented thing, in a street and with the key to it.
fn template(street: &str, key: &str, value: &str) -> String {
    format!(
        "
heat_template_version: 2021-04-16
parameters:
  key: {{ type: string, hidden: true, default: {key} }}
providers:
  landlord:
    source: landlord
    config: {{ street: {street}, door: {{ pass_token: {{ get_param: key }} }} }}
resources:
  home: {{ type: Test::Rented, properties: {{ value: {value} }} }}
"
    )
}

fn with(street: &str, key: &str) -> Value {
    json!({"street": street, "door": {"pass_token": key}})
}

impl World {
    /// The calls since the last time, but for observations.
    fn calls(&self) -> Vec<(&'static str, Value)> {
        let mut calls = std::mem::take(&mut *self.rented_with.lock().unwrap());
        calls.retain(|(what, _)| *what != "read");
        calls
    }
}

fn revision(member: &Member, stack: StackId) -> Revision {
    let state = |machine: &anneal_statemachine::StateMachine| {
        machine.stack(stack).map(|stack| stack.row.revision)
    };
    member.replica().read(state).expect("it is there")
}

#[tokio::test(flavor = "multi_thread")]
async fn another_key_changes_nothing_and_another_street_is_another_home() {
    let directory = tempfile::tempdir().unwrap();
    let world = Arc::new(World::new());
    let member = start_alone(quick(directory.path(), &[], "a"), &world).await;
    let change = async |verb, text: &str| {
        let stack = submit(&member, verb, "web", text, None).await;
        until_converged(&member, stack).await;
        stack
    };
    let stack = change(Verb::Create, &template("main", "first", "a")).await;
    assert_eq!(world.calls(), [("create", with("main", "first"))]);
    assert_eq!(revision(&member, stack), Revision(1));
    change(Verb::Update, &template("main", "first", "a")).await;
    assert_eq!(revision(&member, stack), Revision(1), "nothing has changed");

    change(Verb::Update, &template("main", "second", "a")).await;
    assert_eq!(revision(&member, stack), Revision(2));
    assert_eq!(world.calls(), [], "only the next call has the new key");
    change(Verb::Update, &template("main", "second", "b")).await;
    assert_eq!(world.calls(), [("update", with("main", "second"))]);

    // By a patch too.
    change(Verb::Patch, "parameters: { key: third }").await;
    assert_eq!(world.calls(), []);

    // The old one is left with the key that fits there.
    change(Verb::Update, &template("side", "fourth", "b")).await;
    let moved = [
        ("create", with("side", "fourth")),
        ("delete", with("main", "third")),
    ];
    assert_eq!(world.calls(), moved);
    let now = revision(&member, stack);
    change(Verb::Update, &template("side", "fourth", "b")).await;
    assert_eq!(revision(&member, stack), now, "what is kept is no change");

    let empty = "heat_template_version: 2021-04-16\nresources: {}\n";
    change(Verb::Update, empty).await;
    assert_eq!(world.calls(), [("delete", with("side", "fourth"))]);
    member.shutdown().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn going_back_keeps_the_key_of_now() {
    let directory = tempfile::tempdir().unwrap();
    let world = Arc::new(World::new());
    let member = start_alone(quick(directory.path(), &[], "a"), &world).await;
    for (verb, key, value) in [
        (Verb::Create, "first", "a"),
        (Verb::Update, "second", "a"),
        (Verb::Update, "second", "b"),
    ] {
        let text = template("main", key, value);
        let stack = submit(&member, verb, "web", &text, None).await;
        until_converged(&member, stack).await;
    }
    world.calls();
    let compiler = Compiler::new(
        Arc::clone(&member.context().frontend),
        Arc::new(member.context().providers.clone()),
    );
    let asked = Asked {
        request: RequestId(*uuid::Uuid::now_v7().as_bytes()),
        namespace: "default".into(),
        name: "web".into(),
        base: None,
        by: None,
    };
    let submitter = Submitter::new(member.replica().clone(), compiler);
    let back = submitter.rollback(&asked, Some(Revision(1))).await.unwrap();
    until_converged(&member, back.stack).await;
    assert_eq!(world.calls(), [("update", with("main", "second"))]);
    // What is changed from there on too.
    let patch = "resources: { home: { type: Test::Rented, properties: { value: c } } }";
    let stack = submit(&member, Verb::Patch, "web", patch, None).await;
    until_converged(&member, stack).await;
    assert_eq!(world.calls(), [("update", with("main", "second"))]);
    member.shutdown().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn observation_has_the_configuration_too() {
    let directory = tempfile::tempdir().unwrap();
    let world = Arc::new(World::new());
    let member = start_alone(quick(directory.path(), &[], "a"), &world).await;
    let options = StackOptions {
        observe_interval_ms: Some(200),
        ..StackOptions::default()
    };
    let text = template("main", "first", "a");
    submit(&member, Verb::Create, "web", &text, Some(options)).await;
    eventually_async("it is read with its key", async || {
        let calls = world.rented_with.lock().unwrap();
        let read = ("read", with("main", "first"));
        calls.contains(&read).then_some(())
    })
    .await;
    member.shutdown().await.unwrap();
}
