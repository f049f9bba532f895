//! Convergence scenarios on a single in-process member.

use std::sync::Arc;
use std::time::Duration;

use crate::engine::{
    FakeCloud, IMPOSSIBLE, LISTED, change, short_lease_config, start_alone, submit,
    until_converged, until_status,
};
use anneal_proto::v1::{DriftPolicy, OnFailure, StackOptions, Verb};
use anneal_statemachine::command::Change;
use anneal_statemachine::view::{Phase, Status};
use anneal_test_support::eventually_async;

#[tokio::test(flavor = "multi_thread")]
async fn stack_converges_after_create_update_and_removal() {
    let directory = tempfile::tempdir().unwrap();
    let files = tempfile::tempdir().unwrap();
    let world = Arc::new(FakeCloud::new());
    let member = start_alone(short_lease_config(directory.path(), &[], "a"), &world).await;
    let path = files.path().join("config");
    let template = |value: &str| {
        format!(
            r"
heat_template_version: 2021-04-16
resources:
  nothing: {{ type: OS::Heat::None }}
  value: {{ type: OS::Heat::Value, properties: {{ value: {value} }} }}
  thing: {{ type: Test::Thing, properties: {{ value: {{ get_attr: [value, value] }} }} }}
  untouched: {{ type: Test::Thing, properties: {{ value: same }} }}
  file:
    type: Anneal::File
    properties:
      path: {path}
      content: {{ get_attr: [thing, value] }}
",
            path = path.display()
        )
    };
    let stack = submit(&member, Verb::Create, "web", &template("one"), None).await;
    until_converged(&member, stack).await;
    assert_eq!(std::fs::read_to_string(&path).unwrap(), "one");

    submit(&member, Verb::Update, "web", &template("two"), None).await;
    until_converged(&member, stack).await;
    assert_eq!(std::fs::read_to_string(&path).unwrap(), "two");
    assert_eq!(world.effects_on("thing"), ["create", "update"]);
    assert_eq!(
        world.effects_on("untouched"),
        ["create"],
        "an unchanged resource should not be updated"
    );

    let empty = "heat_template_version: 2021-04-16\nresources: {}\n";
    submit(&member, Verb::Update, "web", empty, None).await;
    until_converged(&member, stack).await;
    assert!(!path.exists());
    assert!(world.objects.lock().unwrap().is_empty());
    member.shutdown().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn dependency_chain_needs_few_entries_per_chunk() {
    let directory = tempfile::tempdir().unwrap();
    let world = Arc::new(FakeCloud::new());
    let member = start_alone(short_lease_config(directory.path(), &[], "a"), &world).await;
    let mut template = String::from(
        "heat_template_version: 2021-04-16\nresources:\n  r0: { type: OS::Heat::None }\n",
    );
    const LENGTH: u64 = 200;
    for position in 1..LENGTH {
        let before = position - 1;
        template += &format!("  r{position}: {{ type: OS::Heat::None, depends_on: r{before} }}\n");
    }
    let before = member.replica().progress().1;
    let stack = submit(&member, Verb::Create, "chain", &template, None).await;
    until_converged(&member, stack).await;
    let entries = member.replica().progress().1 - before;
    let chunks = LENGTH.div_ceil(64);
    assert!(
        entries <= 3 * chunks + 3,
        "{entries} entries for {chunks} chunks"
    );
    member.shutdown().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn provider_panic_is_probed_and_retried() {
    let directory = tempfile::tempdir().unwrap();
    let world = Arc::new(FakeCloud::new());
    world.panics.lock().unwrap().push("thing".into());
    let member = start_alone(short_lease_config(directory.path(), &[], "a"), &world).await;
    let template = "
heat_template_version: 2021-04-16
resources:
  thing: { type: Test::Thing, timeout: 2, properties: { value: x } }
";
    let stack = submit(&member, Verb::Create, "web", template, None).await;
    until_converged(&member, stack).await;
    assert!(
        !world.probes.lock().unwrap().is_empty(),
        "the resource should be probed before the retry"
    );
    assert_eq!(world.effects_on("thing"), ["create"]);
    member.shutdown().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn external_change_is_detected_and_repaired() {
    let directory = tempfile::tempdir().unwrap();
    let world = Arc::new(FakeCloud::new());
    let member = start_alone(short_lease_config(directory.path(), &[], "a"), &world).await;
    let template = "
heat_template_version: 2021-04-16
resources:
  thing: { type: Test::Thing, properties: { value: right } }
  gone: { type: Test::Thing, properties: { value: there } }
";
    let options = StackOptions {
        drift: DriftPolicy::Heal.into(),
        observe_interval_ms: Some(500),
        ..StackOptions::default()
    };
    let stack = submit(&member, Verb::Create, "web", template, Some(options)).await;
    until_converged(&member, stack).await;
    {
        let mut things = world.objects.lock().unwrap();
        things.retain(|_, thing| thing.value != "there");
        things
            .values_mut()
            .for_each(|thing| thing.value = "wrong".into());
    }
    eventually_async("both objects are repaired", async || {
        let things = world.objects.lock().unwrap();
        let values: Vec<&str> = things.values().map(|thing| thing.value.as_str()).collect();
        (values.contains(&"right") && values.contains(&"there")).then_some(())
    })
    .await;
    until_converged(&member, stack).await;
    let read_twice = async || {
        let rounds = world.reads() + 4;
        eventually_async("both objects are read two more times", async || {
            (world.reads() >= rounds).then_some(())
        })
        .await;
    };
    // An entry that belongs to the repair can still be on its way when the stack has converged.
    read_twice().await;
    let quiet = member.replica().progress().1;
    read_twice().await;
    assert_eq!(
        member.replica().progress().1,
        quiet,
        "reads without drift should not write log entries"
    );
    member.shutdown().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn batched_type_is_read_concurrently() {
    let directory = tempfile::tempdir().unwrap();
    let world = Arc::new(FakeCloud::new());
    let member = start_alone(short_lease_config(directory.path(), &[], "a"), &world).await;
    let mut template = "heat_template_version: 2021-04-16\nresources:\n".to_owned();
    for n in 0..LISTED {
        template.push_str(&format!(
            "  t{n}: {{ type: Test::Listed, properties: {{ value: x }} }}\n"
        ));
    }
    let options = StackOptions {
        observe_interval_ms: Some(500),
        ..StackOptions::default()
    };
    let stack = submit(&member, Verb::Create, "web", &template, Some(options)).await;
    until_converged(&member, stack).await;
    eventually_async("all objects are read concurrently", async || {
        (world.reads() >= LISTED).then_some(())
    })
    .await;
    member.shutdown().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn failed_stack_resumes_after_template_is_fixed() {
    let directory = tempfile::tempdir().unwrap();
    let world = Arc::new(FakeCloud::new());
    let member = start_alone(short_lease_config(directory.path(), &[], "a"), &world).await;
    let template = |fail: bool| {
        format!(
            "
heat_template_version: 2021-04-16
resources:
  wrong:
    type: Anneal::File
    properties: {{ path: {path}, content: x }}
  after: {{ type: Test::Thing, depends_on: wrong, properties: {{ value: x }} }}
",
            path = if fail {
                "/proc/nowhere/file".to_owned()
            } else {
                directory.path().join("file").display().to_string()
            }
        )
    };
    let stack = submit(&member, Verb::Create, "web", &template(true), None).await;
    until_status(&member, stack, Some(Status::Failed)).await;
    assert!(world.effects_on("after").is_empty());
    submit(&member, Verb::Update, "web", &template(false), None).await;
    until_converged(&member, stack).await;
    assert_eq!(world.effects_on("after"), ["create"]);
    member.shutdown().await.unwrap();
}

/// Returns stack options that roll back a failed change.
fn rollback_options() -> StackOptions {
    StackOptions {
        on_failure: OnFailure::Rollback.into(),
        ..StackOptions::default()
    }
}

/// Returns a template with a single `Test::Thing`.
fn template(value: &str) -> String {
    format!(
        "
heat_template_version: 2021-04-16
resources:
  thing: {{ type: Test::Thing, properties: {{ value: {value} }} }}
"
    )
}

#[tokio::test(flavor = "multi_thread")]
async fn failed_change_is_rolled_back_automatically() {
    let directory = tempfile::tempdir().unwrap();
    let world = Arc::new(FakeCloud::new());
    let member = start_alone(short_lease_config(directory.path(), &[], "a"), &world).await;
    let template = |value: &str, path: &str| {
        format!(
            "
heat_template_version: 2021-04-16
resources:
  thing: {{ type: Test::Thing, properties: {{ value: {value} }} }}
  file: {{ type: Anneal::File, depends_on: thing, properties: {{ path: {path}, content: x }} }}
"
        )
    };
    let path = directory.path().join("file").display().to_string();
    let good = template("good", &path);
    let stack = submit(
        &member,
        Verb::Create,
        "web",
        &good,
        Some(rollback_options()),
    )
    .await;
    until_converged(&member, stack).await;
    let bad = template("bad", "/proc/nowhere/file");
    submit(&member, Verb::Update, "web", &bad, None).await;
    eventually_async("the change is rolled back", async || {
        let things = world.objects.lock().unwrap();
        let back = things.values().all(|thing| thing.value == "good");
        (back && world.effects_on("thing").len() >= 3).then_some(())
    })
    .await;
    until_converged(&member, stack).await;
    assert_eq!(world.effects_on("thing"), ["create", "update", "update"]);
    assert!(std::path::Path::new(&path).exists());
    member.shutdown().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn every_failed_change_is_rolled_back() {
    let directory = tempfile::tempdir().unwrap();
    let world = Arc::new(FakeCloud::new());
    let member = start_alone(short_lease_config(directory.path(), &[], "a"), &world).await;
    let good = template("good");
    let stack = submit(
        &member,
        Verb::Create,
        "web",
        &good,
        Some(rollback_options()),
    )
    .await;
    until_converged(&member, stack).await;
    for rollback_revision in [3, 5] {
        submit(&member, Verb::Update, "web", &template(IMPOSSIBLE), None).await;
        eventually_async("the change is rolled back", async || {
            let revision = member
                .replica()
                .read(|machine| machine.stack(stack).map(|stack| stack.row.revision.0));
            (revision == Some(rollback_revision)).then_some(())
        })
        .await;
        until_converged(&member, stack).await;
        let things = world.objects.lock().unwrap();
        assert!(things.values().all(|thing| thing.value == "good"));
    }
    member.shutdown().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn rollback_due_during_pause_runs_after_resume() {
    let directory = tempfile::tempdir().unwrap();
    let world = Arc::new(FakeCloud::new());
    let member = start_alone(short_lease_config(directory.path(), &[], "a"), &world).await;
    let stack = submit(
        &member,
        Verb::Create,
        "web",
        &template("good"),
        Some(rollback_options()),
    )
    .await;
    until_converged(&member, stack).await;
    world.held.lock().unwrap().push("thing".into());
    submit(&member, Verb::Update, "web", &template(IMPOSSIBLE), None).await;
    eventually_async("the call is in progress", async || {
        (world.effects_on("thing").last() == Some(&"refuse")).then_some(())
    })
    .await;
    change(&member, "web", Change::Pause).await;
    world.release();
    eventually_async("the call has failed", async || {
        let running = member.replica().read(|machine| machine.running_in(stack));
        (running == 0).then_some(())
    })
    .await;
    until_status(&member, stack, Some(Status::Paused)).await;
    change(&member, "web", Change::Resume).await;
    until_converged(&member, stack).await;
    let revision = member
        .replica()
        .read(|machine| machine.stack(stack).map(|stack| stack.row.revision.0));
    assert_eq!(revision, Some(3), "the stack should be rolled back");
    member.shutdown().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn shutdown_waits_for_running_actions() {
    let directory = tempfile::tempdir().unwrap();
    let world = Arc::new(FakeCloud::new());
    world.held.lock().unwrap().push("slow".into());
    let mut config = short_lease_config(directory.path(), &[], "a");
    config.drain_timeout = Duration::from_secs(20);
    let member = start_alone(config.clone(), &world).await;
    let template = "
heat_template_version: 2021-04-16
resources:
  slow: { type: Test::Thing, properties: { value: x } }
  after: { type: Test::Thing, depends_on: slow, properties: { value: x } }
";
    let stack = submit(&member, Verb::Create, "web", template, None).await;
    eventually_async("the call is in progress", async || {
        (!world.effects_on("slow").is_empty()).then_some(())
    })
    .await;
    let mut draining = member.context().draining.subscribe();
    let shutdown = tokio::spawn(member.shutdown());
    draining.wait_for(|draining| *draining).await.unwrap();
    assert!(
        !shutdown.is_finished(),
        "shutdown should wait for the running call"
    );
    world.release();
    shutdown.await.unwrap().unwrap();
    assert!(
        world.effects_on("after").is_empty(),
        "no new action should start"
    );
    let restarted = start_alone(config, &world).await;
    restarted.replica().linearize().await.unwrap();
    let settled = restarted.replica().read(|machine| {
        let slow = machine.resource_named(stack, "slow").unwrap();
        machine.resource(slow).unwrap().phase
    });
    assert_eq!(
        settled,
        Some(Phase::Settled),
        "the running action should have finished and been reported"
    );
    until_converged(&restarted, stack).await;
    assert_eq!(
        world.effects_on("slow"),
        ["create"],
        "expected a single create"
    );
    assert!(
        world.probes.lock().unwrap().is_empty(),
        "no probe should be needed"
    );
    restarted.shutdown().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn waiting_calls_do_not_use_engine_capacity() {
    const THINGS: usize = 200;
    let directory = tempfile::tempdir().unwrap();
    let world = Arc::new(FakeCloud::new());
    let mut config = short_lease_config(directory.path(), &[], "a");
    config.capacity = 4;
    let member = start_alone(config, &world).await;
    let mut template = "heat_template_version: 2021-04-16\nresources:\n".to_owned();
    for n in 0..THINGS {
        world.held.lock().unwrap().push(format!("t{n}"));
        template.push_str(&format!(
            "  t{n}: {{ type: Test::Thing, properties: {{ value: x }} }}\n"
        ));
    }
    let stack = submit(&member, Verb::Create, "web", &template, None).await;
    eventually_async("all calls are in progress concurrently", async || {
        (world.effects.lock().unwrap().len() == THINGS).then_some(())
    })
    .await;
    (0..THINGS).for_each(|_| world.release());
    until_converged(&member, stack).await;
    member.shutdown().await.unwrap();
}
