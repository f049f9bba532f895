//! Tests for reading stacks: pagination, dependencies, secrets, explanations, events and watches.

use crate::service::{TestServer, template, up, values};
use anneal_client::{
    Cursor, Ended, Error, From, Goal, Read, RequestId, ResourceName, StackName, WatchItem,
};
use anneal_proto::v1::{self, stacks_client::StacksClient};
use anneal_statemachine::{
    command::{ActionResult, CommandKind, ReportItem, ReportedObject},
    id::{EngineRef, InstanceId, Revision, StackId, Token},
};
use anneal_test_support::{TEST_TIMEOUT, eventually_async};
use tokio_util::sync::CancellationToken;
use tonic::Code;

fn web() -> StackName {
    StackName::new("web")
}

const SECRETS: &str = "
parameters:
  password: {type: string, hidden: true, default: swordfish}
resources:
  plain:
    type: OS::Heat::Value
    properties: {value: {get_param: password}}
  random: {type: OS::Heat::RandomString, properties: {length: 12}}
outputs:
  plain: {value: {get_attr: [plain, value]}}
  direct: {value: {list_join: ['-', [a, {get_param: password}]]}}
  random: {value: {get_attr: [random, value]}}
";

#[tokio::test(flavor = "multi_thread")]
async fn hidden_parameter_values_are_masked_unless_requested() {
    let world = TestServer::new().await;
    world.up_and_converge("web", &template(SECRETS)).await;
    let shown = world.show("web").await;
    let output = |name: &str| shown.outputs.iter().find(|it| it.name == name).unwrap();
    assert_eq!(output("plain").json, r#""******""#);
    assert_eq!(output("direct").json, r#""******""#);
    assert!(output("plain").hidden && output("plain").sensitive);
    assert!(output("random").sensitive && !output("random").hidden);
    assert_eq!(
        output("random").json.len(),
        14,
        "the JSON value should not be masked"
    );

    let secrets = Read {
        show_secrets: true,
        ..Read::default()
    };
    let shown = world.client.show_stack(&web(), secrets).await.unwrap();
    let output = |name: &str| shown.outputs.iter().find(|it| it.name == name).unwrap();
    assert_eq!(output("plain").json, r#""swordfish""#);
    assert_eq!(output("direct").json, r#""a-swordfish""#);

    let plain = ResourceName::new(web(), "plain");
    let resource = world
        .client
        .show_resource(&plain, Read::default())
        .await
        .unwrap();
    let value = resource
        .attributes
        .iter()
        .find(|it| it.name == "value")
        .unwrap();
    assert_eq!(value.json, r#""******""#);
}

#[tokio::test(flavor = "multi_thread")]
async fn stack_status_omits_only_outputs_and_parameters() {
    let world = TestServer::new().await;
    world.up_and_converge("web", &template(SECRETS)).await;
    let mut shown = world.show("web").await;
    assert!(!shown.outputs.is_empty() && !shown.parameters.is_empty());
    (shown.outputs, shown.parameters) = Default::default();
    let status = world.client.stack_status(&web()).await.unwrap();
    // A drift check may finish between the two reads.
    shown.verified_ms = status.verified_ms;
    shown.sync.clone_from(&status.sync);
    assert_eq!(status, shown);
}

#[tokio::test(flavor = "multi_thread")]
async fn listings_are_paginated_in_name_order() {
    let world = TestServer::new().await;
    world.up_and_converge("web", &values(2500)).await;
    let mut pages = world.client.list_resources(&web(), Read::default(), true);
    let mut sizes = Vec::new();
    let mut names = Vec::new();
    while let Some(page) = pages.next().await.unwrap() {
        sizes.push(page.len());
        names.extend(page.into_iter().map(|resource| resource.name));
    }
    assert_eq!(sizes, [1000, 1000, 500]);
    let expected: Vec<String> = (0..2500).map(|n| format!("v{n:05}")).collect();
    assert_eq!(names, expected);
    let graph = world.client.graph(&web(), Read::default()).await.unwrap();
    assert_eq!(graph.len(), 2500);

    for name in ["a", "b", "c"] {
        world
            .up_and_converge(name, &template("resources: {}\n"))
            .await;
    }
    let stacks = world.client.list_stacks(None, false).all().await.unwrap();
    let names: Vec<&str> = stacks.iter().map(|stack| stack.name.as_str()).collect();
    assert_eq!(names, ["a", "b", "c", "web"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn explain_reports_parallelism_limit() {
    let world = TestServer::new().await;
    let mut submission = up(
        "web",
        &template(
            "resources:\n  a:\n    type: OS::Heat::TestResource\n    properties: {value: x, wait_secs: 600}\n  b:\n    \
             type: OS::Heat::TestResource\n    properties: {value: x, wait_secs: 600}\n",
        ),
    );
    submission.options.parallelism = Some(1);
    world.client.submit(&submission).await.unwrap();
    let explanation = eventually_async("one resource is running", async || {
        let explanation = world.client.explain(&web(), None, Read::default()).await;
        let explanation = explanation.unwrap().reasons.join("\n");
        explanation
            .contains("in progress on engine")
            .then_some(explanation)
    })
    .await;
    assert!(
        explanation.contains("ready, waiting for a free slot: the stack's parallelism is 1"),
        "{explanation}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn failure_has_reason_and_dependents_name_it_as_blocker() {
    let world = TestServer::new().await;
    let text = template(
        "resources:\n  bad:\n    type: OS::Heat::TestResource\n    properties: {value: x, fail: true}\n  after:\n    \
         type: OS::Heat::Value\n    properties: {value: {get_attr: [bad, output]}}\n",
    );
    let reply = world.up("web", &text).await.unwrap();
    let Ended::Failed(stack) = world.wait_for_outcome("web", &reply).await else {
        panic!("the stack should fail");
    };
    assert!(stack.reason.contains("bad"), "{}", stack.reason);
    let bad = ResourceName::new(web(), "bad");
    let bad = world
        .client
        .show_resource(&bad, Read::default())
        .await
        .unwrap();
    assert_eq!(
        (bad.phase.as_str(), bad.required_by),
        ("failed", vec!["after".to_owned()])
    );
    assert!(
        bad.reason.len() > "failed after 1 attempt: ".len(),
        "{}",
        bad.reason
    );
    let explained = world
        .client
        .explain(&web(), Some("after"), Read::default())
        .await
        .unwrap();
    assert_eq!(explained.status, "waiting");
    assert_eq!(explained.blockers, ["bad"]);
    assert!(
        explained
            .reasons
            .iter()
            .any(|reason| reason.starts_with("bad: "))
    );
    let stack = world
        .client
        .explain(&web(), None, Read::default())
        .await
        .unwrap();
    assert!(
        stack.reasons.iter().any(|reason| reason.contains("bad")),
        "{stack:?}"
    );
    let unknown = world
        .client
        .explain(&web(), Some("nobody"), Read::default())
        .await;
    assert!(matches!(unknown, Err(Error::NotFound(_))));
}

#[tokio::test(flavor = "multi_thread")]
async fn resumed_watch_sees_each_event_once() {
    let world = TestServer::new().await;
    world.up_and_converge("web", &values(50)).await;
    let listed = world
        .client
        .list_events(&web(), None, Read::default())
        .all()
        .await
        .unwrap();
    let listed: Vec<(u64, u32)> = listed
        .iter()
        .map(|event| (event.index, event.sequence))
        .collect();
    assert!(listed.len() > 50 && listed.is_sorted());

    let mut watch = world.client.watch(&web(), From::Oldest, false);
    let mut seen = Vec::new();
    while seen.len() < 20 {
        if let Some(WatchItem::Event(event)) = watch.next().await.unwrap() {
            seen.push((event.index, event.sequence));
        }
    }
    let cursor = watch.cursor().unwrap();
    drop(watch);
    let mut watch = world.client.watch(&web(), From::After(cursor), false);
    while seen.len() < listed.len() {
        if let Some(WatchItem::Event(event)) = watch.next().await.unwrap() {
            seen.push((event.index, event.sequence));
        }
    }
    assert_eq!(seen, listed);
}

#[tokio::test(flavor = "multi_thread")]
async fn snapshot_follows_the_events_that_led_to_it() {
    let world = TestServer::new().await;
    world.client.submit(&up("web", &values(100))).await.unwrap();
    let mut watch = world.client.watch(&web(), From::Oldest, true);
    let mut snapshot_index = 0;
    let mut last_event = String::new();
    loop {
        match watch.next().await.unwrap().unwrap() {
            WatchItem::Event(event) => {
                assert!(event.index > snapshot_index, "{event:?} is late");
                last_event = event.kind;
            }
            WatchItem::Stack { stack, .. } if stack.status == "converged" => break,
            WatchItem::Stack { index, .. } => snapshot_index = index,
            WatchItem::Progress(_) => {}
        }
    }
    assert_eq!(last_event, "converged");
}

#[tokio::test(flavor = "multi_thread")]
async fn watch_from_now_sees_new_events_until_stack_is_deleted() {
    let world = TestServer::new().await;
    world.up_and_converge("web", &values(1)).await;
    let mut watch = world.client.watch(&web(), From::Now, true);
    while watch.cursor().is_none() {
        watch.next().await.unwrap();
    }
    let deleted = world
        .client
        .delete_stack(&crate::service::id(), &web(), None)
        .await
        .unwrap();
    let mut kinds = Vec::new();
    let mut last = String::new();
    while let Some(item) = watch.next().await.unwrap() {
        match item {
            WatchItem::Event(event) => {
                assert!(
                    event.index >= deleted.index,
                    "the watch should skip earlier events"
                );
                kinds.push(event.kind);
            }
            WatchItem::Stack { stack, .. } => last = stack.status,
            WatchItem::Progress(_) => {}
        }
    }
    assert_eq!(kinds.last().unwrap(), "deleted");
    assert_eq!(last, "deleted");
}

#[tokio::test(flavor = "multi_thread")]
async fn single_member_cluster_reports_status_engines_and_types() {
    let world = TestServer::new().await;
    let members = world.client.members(false).await.unwrap();
    assert_eq!(members.members.len(), 1);
    assert_eq!(members.members[0].role, "leader");
    assert_eq!(members.members[0].address, world.member.address());
    world.up_and_converge("web", &values(3)).await;
    let status = world.client.cluster_status(false).await.unwrap();
    assert_eq!((status.stacks, status.resources, status.voters), (1, 3, 1));
    assert!(status.healthy);
    let engines = world.client.engines(false).await.unwrap();
    assert_eq!(engines[0].lease, "live");
    let types = world
        .client
        .provider_types(Some("Anneal::File"))
        .await
        .unwrap();
    assert!(types[0].schema_json.contains("content"));
    let unknown = world.client.provider_types(Some("Anneal::Fille")).await;
    let Err(Error::NotFound(refusal)) = unknown else {
        panic!("expected `NotFound`");
    };
    assert!(
        refusal.message.contains("Anneal::File?"),
        "{}",
        refusal.message
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn check_detects_manual_change() {
    let world = TestServer::new().await;
    let path = world.path("page");
    let text = template(&format!(
        "resources:\n  page:\n    type: Anneal::File\n    properties: {{path: {}, content: one}}\n",
        path.display()
    ));
    let mut submission = up("web", &text);
    submission.options.drift = anneal_client::v1::DriftPolicy::Report.into();
    submission.options.observe_interval_ms = Some(0);
    let reply = world.client.submit(&submission).await.unwrap();
    world.wait_converged("web", &reply).await;
    let checked = world
        .client
        .check(&crate::service::id(), &web())
        .await
        .unwrap();
    assert_eq!((checked.read, checked.drifts.len()), (1, 0), "{checked:?}");
    std::fs::write(&path, "by hand").unwrap();
    let checked = world
        .client
        .check(&crate::service::id(), &web())
        .await
        .unwrap();
    assert_eq!(checked.drifts[0].resource, "page");
    assert!(!checked.drifts[0].differences.is_empty());
    assert!(world.show("web").await.reason.contains("drifted"));
}

#[tokio::test(flavor = "multi_thread")]
async fn namespace_watch_merges_stack_histories_in_order() {
    let world = TestServer::new().await;
    world.up_and_converge("first", &values(30)).await;
    world.up_and_converge("second", &values(30)).await;
    world.up_and_converge("first", &values(5)).await;
    let mut expected = Vec::new();
    for name in ["first", "second"] {
        let name = StackName::new(name);
        let events = world.client.list_events(&name, None, Read::default());
        let events = events.all().await.unwrap();
        expected.extend(
            events
                .into_iter()
                .map(|it| (it.index, it.sequence, it.stack)),
        );
    }
    expected.sort();
    let mut watch = world.client.watch_namespace("default", From::Oldest);
    let mut seen = Vec::new();
    while seen.len() < expected.len() {
        if let Some(WatchItem::Event(event)) = watch.next().await.unwrap() {
            seen.push((event.index, event.sequence, event.stack));
        }
    }
    assert_eq!(seen, expected);
    // The watch also covers a stack that is created later.
    world.up_and_converge("third", &values(1)).await;
    loop {
        if let Some(WatchItem::Event(event)) = watch.next().await.unwrap()
            && (event.stack.as_str(), event.kind.as_str()) == ("third", "converged")
        {
            break;
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn expired_history_returns_errors() {
    let world = TestServer::with(|config| {
        config.history = anneal_node::dispatch::HistoryLimits {
            event_bytes: 2_000,
            revisions: 4,
        };
    })
    .await;
    let mut last = 0;
    for value in 0..30 {
        let text = format!(
            "resources:\n  one:\n    type: OS::Heat::Value\n    properties: {{value: {value}}}\n"
        );
        world.up_and_converge("web", &template(&text)).await;
        last = world.show("web").await.revision;
    }
    assert_eq!(last, 30);
    let client = &world.client;
    eventually_async("old events are dropped", async || {
        let start = From::After(Cursor {
            index: 2,
            sequence: 0,
        });
        let mut watch = client.watch(&web(), start, false);
        matches!(watch.next().await, Err(Error::HistoryGone(_)))
    })
    .await;
    let back = client
        .rollback(&RequestId::fresh(), &web(), Some(1), None)
        .await;
    assert!(matches!(back, Err(Error::NotFound(_))), "{back:?}");
    let near = client
        .rollback(&RequestId::fresh(), &web(), Some(29), None)
        .await;
    assert_eq!(
        near.unwrap().revision,
        31,
        "rollback to a retained revision should succeed"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn copy_of_random_string_is_sensitive_but_not_hidden() {
    let world = TestServer::new().await;
    let text = "resources:\n  random: {type: OS::Heat::RandomString, properties: {length: 12}}\n  \
        copy:\n    type: OS::Heat::Value\n    properties: {value: {get_attr: [random, value]}}\n\
        outputs:\n  copy: {value: {get_attr: [copy, value]}}\n";
    let stack = world.up_and_converge("web", &template(text)).await;
    let shown = world.show("web").await;
    assert!(
        shown.outputs[0].sensitive && !shown.outputs[0].hidden,
        "{stack:?}"
    );
    let copy = ResourceName::new(web(), "copy");
    let copy = world
        .client
        .show_resource(&copy, Read::default())
        .await
        .unwrap();
    let value = copy
        .attributes
        .iter()
        .find(|it| it.name == "value")
        .unwrap();
    assert!(value.sensitive && !value.hidden, "{value:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn namespace_watch_reports_already_deleted_stacks() {
    let world = TestServer::new().await;
    let empty = template("resources: {}\n");
    world.up_and_converge("before", &empty).await;
    let mut watch = world.client.watch_namespace("default", From::Now);
    while watch.cursor().is_none() {
        watch.next().await.unwrap();
    }
    // An empty stack is removed by the same log entry that requests its deletion.
    for name in ["before", "brief"] {
        if name == "brief" {
            world.up(name, &empty).await.unwrap();
        }
        let (id, name) = (crate::service::id(), StackName::new(name));
        world.client.delete_stack(&id, &name, None).await.unwrap();
    }
    let mut gone = Vec::new();
    while gone.len() < 2 {
        if let Some(WatchItem::Event(event)) = watch.next().await.unwrap()
            && event.kind == "deleted"
        {
            gone.push(event.stack);
        }
    }
    assert_eq!(gone, ["before", "brief"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn namespace_watch_fails_on_gap_after_cursor() {
    let world = TestServer::new().await;
    world.up_and_converge("kept", &values(1)).await;
    let cursor = Cursor::through(world.member.replica().progress().1);
    let passing = world.up_and_converge("passing", &values(1)).await;
    let from = From::After(cursor);
    let mut watch = world.client.watch_namespace("default", from);
    assert!(watch.next().await.is_ok());
    drop(watch);

    let (id, name) = (crate::service::id(), StackName::new("passing"));
    world.client.delete_stack(&id, &name, None).await.unwrap();
    let mut follow = world.client.follow(&name, Goal::Deleted, passing.id);
    follow.to_end(None).await.unwrap();
    let mut watch = world.client.watch_namespace("default", from);
    let refused = watch.next().await;
    assert!(matches!(refused, Err(Error::HistoryGone(_))), "{refused:?}");
    // Two other watches still work: one from the oldest event that is still stored, and one on a
    // namespace that has lost no events.
    let mut watch = world.client.watch_namespace("default", From::Oldest);
    assert!(watch.next().await.is_ok());
    let mut watch = world.client.watch_namespace("other", from);
    assert!(watch.next().await.is_ok());

    let cursor = Cursor::through(world.member.replica().progress().1);
    let kept = world.up_and_converge("kept", &values(2)).await;
    let expire = CommandKind::ExpireHistory {
        stack: StackId(kept.id),
        revisions_through: Revision(0),
        events_before: world.member.replica().progress().1,
    };
    world.member.replica().propose(expire).await.unwrap();
    let mut watch = world.client.watch_namespace("default", From::After(cursor));
    let refused = watch.next().await;
    assert!(matches!(refused, Err(Error::HistoryGone(_))), "{refused:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn cursor_inside_deletion_entry_returns_history_gone() {
    let world = TestServer::new().await;
    world
        .up_and_converge("brief", &template("resources: {}\n"))
        .await;
    let mut watch = world.client.watch_namespace("default", From::Now);
    while watch.cursor().is_none() {
        watch.next().await.unwrap();
    }
    // Produce a log entry with several events. Deleting an empty stack does that, because a single
    // entry both starts and completes the deletion.
    let (id, name) = (crate::service::id(), StackName::new("brief"));
    world.client.delete_stack(&id, &name, None).await.unwrap();
    let mut received = Vec::new();
    let through = loop {
        match watch.next().await.unwrap() {
            Some(WatchItem::Event(event)) => received.push(event),
            Some(WatchItem::Progress(index)) if !received.is_empty() => break index,
            _ => {}
        }
    };
    let gone = received.last().unwrap();
    assert_eq!((gone.kind.as_str(), gone.index), ("deleted", through));
    assert!(gone.sequence > 0, "{received:?}");
    let before = Cursor {
        index: gone.index,
        sequence: gone.sequence - 1,
    };
    let from = |cursor| world.client.watch_namespace("default", From::After(cursor));
    let refused = from(before).next().await;
    assert!(matches!(refused, Err(Error::HistoryGone(_))), "{refused:?}");
    world.up("later", &values(1)).await.unwrap();
    let later = from(Cursor::through(through)).next().await;
    assert!(later.is_ok(), "{later:?}");
}

/// Collects events from `watch` until its progress reaches `index`.
async fn events_through(
    watch: &mut anneal_client::Watch,
    index: u64,
) -> Vec<anneal_client::v1::Event> {
    let mut received = Vec::new();
    loop {
        let item = tokio::time::timeout(TEST_TIMEOUT, watch.next());
        match item
            .await
            .expect("timed out waiting for the watch")
            .unwrap()
        {
            Some(WatchItem::Progress(through)) if through >= index => return received,
            Some(WatchItem::Event(event)) => received.push(event),
            _ => {}
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn long_history_is_readable_after_another_stack_is_deleted() {
    let world = TestServer::new().await;
    let mut resources = String::from("resources:\n");
    for n in 0..1100 {
        resources.push_str(&format!("  v{n}: {{type: OS::Heat::None}}\n"));
    }
    world.up_and_converge("long", &template(&resources)).await;
    world
        .up_and_converge("brief", &template("resources: {}\n"))
        .await;
    let (id, name) = (crate::service::id(), StackName::new("brief"));
    let gone = world.client.delete_stack(&id, &name, None).await.unwrap();
    let mut watch = world.client.watch_namespace("default", From::Oldest);
    let received = events_through(&mut watch, gone.index).await;
    let created = received.iter().filter(|event| event.kind == "created");
    assert_eq!(created.count(), 1100);
}

#[tokio::test(flavor = "multi_thread")]
async fn namespace_watch_reports_leftovers_of_deleted_stack() {
    let world = TestServer::new().await;
    let path = world.path("file");
    let file = template(&format!(
        "resources:\n  made: {{type: Anneal::File, properties: {{path: {path:?}, content: a}}}}\n"
    ));
    world.up_and_converge("web", &file).await;
    let created = ResourceName::new(web(), "made");
    let read = Read::default();
    let created = world.client.show_resource(&created, read).await.unwrap();
    let engines = world.client.engines(false).await.unwrap();
    let late = |instance, physical_id: &str| {
        let item = ReportItem {
            id_scope: Default::default(),
            instance: InstanceId(instance),
            token: Token(1),
            engine: EngineRef {
                member: engines[0].member_id,
                incarnation: engines[0].incarnation,
            },
            result: ActionResult::Done(ReportedObject {
                physical_id: Some(physical_id.into()),
                ..ReportedObject::default()
            }),
        };
        world
            .member
            .replica()
            .propose(CommandKind::Report { items: vec![item] })
    };
    // Simulate an engine that reports a second object, `/another`, after the create has already
    // finished. Anneal tracks that object as a new instance, with id `created.instance + 1`. An
    // engine then finds that the object does not exist, which produces the `gone` event.
    let now = Cursor::through(world.member.replica().progress().1);
    late(created.instance, "/another").await.unwrap();
    let mut watch = world.client.watch(&web(), From::After(now), false);
    until_event(&mut watch, "gone").await;
    let reply = world
        .client
        .delete_stack(&crate::service::id(), &web(), None)
        .await
        .unwrap();
    until_event(&mut watch, "deleted").await;
    // Simulate a create result that arrives after the stack was deleted. Anneal temporarily
    // restores the stack to track the created object, and emits an `id_kept` event.
    //
    // Once an engine has checked the object, the stack and its events are removed again. That can
    // happen before the watch starts, so retry until the watch sees the event.
    for _ in 0..50 {
        let cursor = Cursor::through(world.member.replica().progress().1);
        late(created.instance + 1, "/third").await.unwrap();
        let from = From::After(cursor);
        let mut watch = world.client.watch_namespace("default", from);
        match watch.next().await {
            Err(Error::HistoryGone(_)) => {}
            Ok(Some(WatchItem::Event(event))) => {
                let actual = (event.kind.as_str(), event.stack_id);
                assert_eq!(actual, ("id_kept", reply.stack_id));
                return;
            }
            other => panic!("the watch skipped the leftover stack: {other:?}"),
        }
    }
    panic!("the watch never saw the leftover stack");
}

/// Waits for an event of the given kind.
async fn until_event(watch: &mut anneal_client::Watch, kind: &str) {
    loop {
        let item = tokio::time::timeout(TEST_TIMEOUT, watch.next());
        match item
            .await
            .expect("timed out waiting for the watch")
            .unwrap()
        {
            Some(WatchItem::Event(event)) if event.kind == kind => return,
            Some(_) => {}
            None => panic!("the watch ended without a {kind} event"),
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn resource_lists_all_of_many_dependents() {
    const DEPENDENTS: usize = 10_001;
    let world = TestServer::new().await;
    let mut resources =
        String::from("resources:\n  hub: {type: OS::Heat::Value, properties: {value: 0}}\n");
    for n in 0..DEPENDENTS {
        resources.push_str(&format!(
            "  v{n:05}: {{type: OS::Heat::Value, properties: {{value: 1}}, depends_on: hub}}\n"
        ));
    }
    world.up_and_converge("web", &template(&resources)).await;
    let read = Read::default();
    let hub = ResourceName::new(web(), "hub");
    let hub = world.client.show_resource(&hub, read).await.unwrap();
    assert_eq!(hub.required_by.len(), DEPENDENTS);
    assert!(hub.required_by.is_sorted() && hub.requires.is_empty());
    let mut pages = world.client.list_resources(&web(), read, false);
    let page = pages.next().await.unwrap().unwrap();
    assert_eq!(page[0].required_by, hub.required_by);
    assert_eq!(page[1].requires, ["hub"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn read_during_deletion_returns_whole_stack_or_not_found() {
    let world = TestServer::new().await;
    let address = format!("http://{}", world.member.address());
    // Use the raw gRPC client, because `Client` would hide errors by retrying.
    let stacks = StacksClient::connect(address).await.unwrap();
    let stop = CancellationToken::new();
    let readers = (0..6).map(|number| {
        let mut stacks = stacks.clone();
        let stack = v1::StackRef {
            name: "web".into(),
            path: ["", "", "inside"][number % 3].into(),
            local: true,
            ..Default::default()
        };
        let outputs = v1::OutputsRequest {
            stack: Some(stack.clone()),
            ..Default::default()
        };
        tokio::spawn(stop.clone().run_until_cancelled_owned(async move {
            loop {
                let found = match number % 3 {
                    0 => stacks
                        .outputs(outputs.clone())
                        .await
                        .map(|it| it.into_inner().outputs),
                    _ => stacks
                        .show(stack.clone())
                        .await
                        .map(|it| it.into_inner().outputs),
                };
                match found {
                    Ok(outputs) => assert!(!stack.path.is_empty() || outputs.len() == 1),
                    Err(status) => assert_eq!(status.code(), Code::NotFound, "{status}"),
                }
            }
        }))
    });
    let readers: Vec<_> = readers.collect();
    // Use a stack without resources. Deleting such a stack takes a single log entry, so the stack
    // disappears abruptly while the readers are running.
    let text = template(
        "parameters: {size: {type: number, default: 1}}\noutputs: {size: {value: {get_param: size}}}",
    );
    for _ in 0..150 {
        world.up("web", &text).await.unwrap();
        let (id, name) = (RequestId::fresh(), web());
        world.client.delete_stack(&id, &name, None).await.unwrap();
    }
    stop.cancel();
    for reader in readers {
        reader.await.unwrap();
    }
}

#[tokio::test]
async fn explain_follows_the_failed_blocker_first() {
    let world = TestServer::new().await;
    let body = "resources:
  handle: {type: OS::Heat::WaitConditionHandle}
  awaited: {type: OS::Heat::WaitCondition, properties: {handle: {get_resource: handle}, timeout: 3600}}
  wrong: {type: Anneal::File, properties: {path: /dev/null/wrong, content: x}}
  last: {type: OS::Heat::None, depends_on: [awaited, wrong]}
  after_awaited: {type: OS::Heat::None, depends_on: awaited}
  after_wrong: {type: OS::Heat::None, depends_on: wrong}
  far: {type: OS::Heat::None, depends_on: [after_awaited, after_wrong, awaited]}
";
    world.up("web", &template(body)).await.unwrap();
    eventually_async("a resource fails", async || {
        world.show("web").await.counts.unwrap().failed > 0
    })
    .await;
    let name = web();
    let explained = world.client.explain(&name, Some("last"), Read::default());
    let explained = explained.await.unwrap();
    assert_eq!(explained.blockers, ["wrong", "awaited"]);
    assert!(explained.reasons[1].starts_with("wrong: "), "{explained:?}");

    let explained = world.client.explain(&name, Some("far"), Read::default());
    let explained = explained.await.unwrap();
    assert_eq!(explained.blockers[0], "after_wrong");
    assert_eq!(explained.blockers.len(), 3);
    assert!(explained.reasons[2].starts_with("wrong: "), "{explained:?}");
}
