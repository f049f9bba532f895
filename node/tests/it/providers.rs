//! Tests that provider calls receive the location and credentials configured in the template.

use std::sync::Arc;

use crate::engine::{FakeCloud, short_lease_config, start_alone, submit, until_converged};
use anneal_node::Member;
use anneal_node::submit::{ChangeContext, Compiler, Submitter};
use anneal_proto::v1::{StackOptions, Verb};
use anneal_statemachine::id::{RequestId, Revision, StackId};
use anneal_test_support::eventually_async;
use serde_json::{Value, json};

/// Returns a template with a `Test::Rented` resource and a configuration for its fake provider.
/// `street` selects where the provider creates objects, like a region. `key` is the provider's
/// credential.
fn template(street: &str, key: &str, value: &str) -> String {
    format!(
        "
heat_template_version: 2021-04-16
parameters:
  key: {{ type: string, hidden: true, default: {key} }}
providers:
  landlord:
    source: landlord
    config: {{ street: {street}, login: {{ pass_token: {{ get_param: key }} }} }}
resources:
  home: {{ type: Test::Rented, properties: {{ value: {value} }} }}
"
    )
}

fn provider_config(street: &str, key: &str) -> Value {
    json!({"street": street, "login": {"pass_token": key}})
}

impl FakeCloud {
    /// Returns and clears the recorded calls, excluding reads.
    fn take_calls(&self) -> Vec<(&'static str, Value)> {
        let mut calls = std::mem::take(&mut *self.configured_calls.lock().unwrap());
        calls.retain(|(operation, _)| *operation != "read");
        calls
    }
}

fn revision(member: &Member, stack: StackId) -> Revision {
    let state = |machine: &anneal_statemachine::StateMachine| {
        machine.stack(stack).map(|stack| stack.row.revision)
    };
    member
        .replica()
        .read(state)
        .expect("the stack should exist")
}

#[tokio::test(flavor = "multi_thread")]
async fn new_credential_keeps_object_and_new_location_replaces_it() {
    let directory = tempfile::tempdir().unwrap();
    let world = Arc::new(FakeCloud::new());
    let member = start_alone(short_lease_config(directory.path(), &[], "a"), &world).await;
    let change = async |verb, text: &str| {
        let stack = submit(&member, verb, "web", text, None).await;
        until_converged(&member, stack).await;
        stack
    };
    let stack = change(Verb::Create, &template("main", "first", "a")).await;
    assert_eq!(
        world.take_calls(),
        [("create", provider_config("main", "first"))]
    );
    assert_eq!(revision(&member, stack), Revision(1));
    change(Verb::Update, &template("main", "first", "a")).await;
    assert_eq!(
        revision(&member, stack),
        Revision(1),
        "the revision should be unchanged"
    );

    change(Verb::Update, &template("main", "second", "a")).await;
    assert_eq!(revision(&member, stack), Revision(2));
    assert_eq!(
        world.take_calls(),
        [],
        "a new key alone should not trigger a call"
    );
    change(Verb::Update, &template("main", "second", "b")).await;
    assert_eq!(
        world.take_calls(),
        [("update", provider_config("main", "second"))]
    );

    // A patch can also rotate the credential.
    change(Verb::Patch, "parameters: { key: third }").await;
    assert_eq!(world.take_calls(), []);

    // Change both the provider's location (`main` to `side`) and its credential (`third` to
    // `fourth`), which replaces the object. The old object must be deleted with the old location
    // and credential.
    change(Verb::Update, &template("side", "fourth", "b")).await;
    let moved = [
        ("create", provider_config("side", "fourth")),
        ("delete", provider_config("main", "third")),
    ];
    assert_eq!(world.take_calls(), moved);
    let now = revision(&member, stack);
    change(Verb::Update, &template("side", "fourth", "b")).await;
    assert_eq!(
        revision(&member, stack),
        now,
        "the retained configuration should not count as a change"
    );

    let empty = "heat_template_version: 2021-04-16\nresources: {}\n";
    change(Verb::Update, empty).await;
    assert_eq!(
        world.take_calls(),
        [("delete", provider_config("side", "fourth"))]
    );
    member.shutdown().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn rollback_keeps_current_credential() {
    let directory = tempfile::tempdir().unwrap();
    let world = Arc::new(FakeCloud::new());
    let member = start_alone(short_lease_config(directory.path(), &[], "a"), &world).await;
    for (verb, key, value) in [
        (Verb::Create, "first", "a"),
        (Verb::Update, "second", "a"),
        (Verb::Update, "second", "b"),
    ] {
        let text = template("main", key, value);
        let stack = submit(&member, verb, "web", &text, None).await;
        until_converged(&member, stack).await;
    }
    world.take_calls();
    let compiler = Compiler::new(
        Arc::clone(&member.context().frontend),
        Arc::new(member.context().providers.clone()),
    );
    let request = ChangeContext {
        request: RequestId(*uuid::Uuid::now_v7().as_bytes()),
        namespace: "default".into(),
        name: "web".into(),
        base: None,
        by: None,
        credentials: None,
        authorship: anneal_changes::submitter::Authorship::Inherited,
    };
    let submitter = Submitter::new(member.replica().clone(), compiler);
    let back = submitter
        .rollback(
            &request,
            anneal_changes::submitter::RollbackTarget::Named(Revision(1)),
        )
        .await
        .unwrap();
    until_converged(&member, back.stack).await;
    assert_eq!(
        world.take_calls(),
        [("update", provider_config("main", "second"))]
    );
    // Changes after the rollback also use the current credential.
    let patch = "resources: { home: { type: Test::Rented, properties: { value: c } } }";
    let stack = submit(&member, Verb::Patch, "web", patch, None).await;
    until_converged(&member, stack).await;
    assert_eq!(
        world.take_calls(),
        [("update", provider_config("main", "second"))]
    );
    member.shutdown().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn refresh_receives_provider_configuration() {
    let directory = tempfile::tempdir().unwrap();
    let world = Arc::new(FakeCloud::new());
    let member = start_alone(short_lease_config(directory.path(), &[], "a"), &world).await;
    let options = StackOptions {
        observe_interval_ms: Some(200),
        ..StackOptions::default()
    };
    let text = template("main", "first", "a");
    submit(&member, Verb::Create, "web", &text, Some(options)).await;
    eventually_async("the object is read with the configured key", async || {
        let calls = world.configured_calls.lock().unwrap();
        let read = ("read", provider_config("main", "first"));
        calls.contains(&read).then_some(())
    })
    .await;
    member.shutdown().await.unwrap();
}
