//! Tests for Heat-style stack operations (export, adopt, check, snapshot, suspend) through the API
//! of a single-member cluster.

use crate::service::{TestServer, file, id, template, up};
use anneal_client::{
    Ended, Error, Goal, Read, ResourceName, StackName, Submission, SubmitOptions, Text,
    v1::{
        self, events_client::EventsClient, resources_client::ResourcesClient,
        signals_client::SignalsClient, stacks_client::StacksClient,
    },
};
use anneal_test_support::{TEST_TIMEOUT, eventually_async};
use serde_json::json;

fn web() -> StackName {
    StackName::new("web")
}

const GREETING: &str = "
parameters:
  word: {type: string, default: hello}
  name: {type: string, default: you}
resources:
  greeting:
    type: OS::Heat::Value
    properties: {value: {list_join: [' ', [{get_param: word}, {get_param: name}]]}}
outputs:
  greeting: {value: {get_attr: [greeting, value]}}
";

/// Waits for the stack to converge after an operation that returns a `ChangeReply`.
async fn converges(world: &TestServer, reply: v1::ChangeReply) -> Box<v1::Stack> {
    let reply = v1::SubmitReply {
        revision: reply.revision,
        index: reply.index,
        ..Default::default()
    };
    world.wait_converged("web", &reply).await
}

/// Submits an update that sets `parameters` and unsets the parameters named in `clear`. The rest of
/// the stack is unchanged.
async fn update(
    world: &TestServer,
    parameters: &[(&str, &str)],
    clear: &[&str],
) -> Result<Box<v1::Stack>, Error> {
    let mut submission = Submission::new(v1::Verb::Update, web(), file("nothing", ""));
    let given = parameters.iter();
    submission.parameters = given.map(|(k, v)| (k.to_string(), v.to_string())).collect();
    let more = SubmitOptions {
        keep_absent: true,
        clear_parameters: clear.iter().map(ToString::to_string).collect(),
        ..SubmitOptions::default()
    };
    let reply = world.client.submit_with(&submission, &more).await?;
    Ok(world.wait_converged("web", &reply).await)
}

fn first_output(stack: &v1::Stack) -> &str {
    &stack.outputs[0].json
}

#[tokio::test(flavor = "multi_thread")]
async fn update_can_keep_omitted_values_and_clear_parameters() {
    let world = TestServer::new().await;
    let mut submission = up("web", &template(GREETING));
    submission.parameters.push(("word".into(), "bye".into()));
    let more = SubmitOptions {
        tags: Some(vec!["blue".into(), "shop".into()]),
        ..SubmitOptions::default()
    };
    let reply = world.client.submit_with(&submission, &more).await.unwrap();
    world.wait_converged("web", &reply).await;
    let stack = world.show("web").await;
    assert_eq!(
        (&*stack.action, &*stack.action_status),
        ("create", "complete")
    );
    assert_eq!(stack.tags, ["blue", "shop"]);
    let shown = |name: &str| stack.parameters.iter().find(|it| it.name == name).cloned();
    let (word, name) = (shown("word").unwrap(), shown("name").unwrap());
    assert_eq!((&*word.json, word.given), ("\"bye\"", true));
    assert_eq!((&*name.json, name.given), ("\"you\"", false));

    let stack = update(&world, &[("name", "all")], &[]).await.unwrap();
    assert_eq!(first_output(&stack), "\"bye all\"");
    assert_eq!(stack.tags, ["blue", "shop"], "omitted tags should be kept");
    assert_eq!(
        (&*stack.action, &*stack.action_status),
        ("update", "complete")
    );
    let stack = update(&world, &[], &["word"]).await.unwrap();
    assert_eq!(first_output(&stack), "\"hello all\"");
    let refused = update(&world, &[], &["world", "wort"]).await.unwrap_err();
    assert!(refused.to_string().contains("world, wort"), "{refused}");

    let listed = async |tags: &[&str], not: &[&str]| {
        let strings = |words: &[&str]| words.iter().map(ToString::to_string).collect();
        let mut pages = world.client.find_stacks(v1::ListStacksRequest {
            tags: strings(tags),
            not_tags_any: strings(not),
            ..Default::default()
        });
        pages.next().await.unwrap().map_or(0, |page| page.len())
    };
    assert_eq!(listed(&["blue"], &["red"]).await, 1);
    assert_eq!(listed(&["blue", "red"], &[]).await, 0);
    assert_eq!(listed(&[], &["shop"]).await, 0);
}

/// Returns a template that creates a file at `path`.
fn page(path: &std::path::Path) -> String {
    let path = path.display();
    template(&format!(
        "
resources:
  page:
    type: Anneal::File
    properties: {{path: {path}, content: {{get_attr: [text, value]}}}}
  text:
    type: OS::Heat::Value
    properties: {{value: hello}}
"
    ))
}

#[tokio::test(flavor = "multi_thread")]
async fn stack_can_be_exported_abandoned_and_adopted() {
    let world = TestServer::new().await;
    let path = world.path("page.html");
    let (page, pages) = (page(&path), world.path("page"));
    let group = format!(
        "  pages:
    type: OS::Heat::ResourceGroup
    properties:
      count: 2
      resource_def: {{type: Anneal::File, properties: {{path: {}-%index%, content: hello}}}}
",
        pages.display()
    );
    let stack = world.up_and_converge("web", &(page + &group)).await;
    let exported = world.client.export_stack(&web(), Read::default()).await;
    let exported = exported.unwrap();
    let read: serde_json::Value = serde_json::from_slice(&exported).unwrap();
    assert_eq!(
        read["resources"]["page"]["resource_id"],
        *path.display().to_string()
    );
    assert_eq!(
        read["template"]["resources"]["page"]["type"],
        "Anneal::File"
    );
    let written = read["template"]["resources"].as_object().unwrap().keys();
    assert!(written.eq(["page", "pages", "text"]), "{read}");
    let member = format!("{}-1", pages.display());
    assert_eq!(read["resources"]["pages/1"]["resource_id"], *member);
    assert_eq!(
        (&read["action"], &read["status"]),
        (&"CREATE".into(), &"COMPLETE".into())
    );

    let reply = world
        .client
        .abandon_stack(&id(), &web(), None)
        .await
        .unwrap();
    let mut follow = world.client.follow(&web(), Goal::Deleted, reply.index);
    let ended = follow.to_end(Some(TEST_TIMEOUT)).await.unwrap();
    assert!(
        matches!(ended, Ended::Reached(_) | Ended::Gone),
        "{ended:?}"
    );
    assert_eq!(
        std::fs::read(&path).unwrap(),
        b"hello",
        "the file should be kept"
    );

    // A deleted stack can still be looked up by id for a while.
    let address = format!("http://{}", world.member.address());
    let mut raw = StacksClient::connect(address).await.unwrap();
    let reference = v1::StackRef {
        id: stack.id,
        ..Default::default()
    };
    let gone = raw.show(reference).await.unwrap().into_inner();
    assert_eq!((&*gone.name, &*gone.status), ("web", "deleted"));
    assert!(gone.deleted_ms >= gone.created_ms && gone.created_ms > 0);

    let mut adopting = Submission::new(v1::Verb::Create, web(), Text::new("web.json", exported));
    adopting.request_id = id();
    let more = SubmitOptions {
        is_export: true,
        ..SubmitOptions::default()
    };
    let reply = world.client.submit_with(&adopting, &more).await.unwrap();
    let stack = world.wait_converged("web", &reply).await;
    assert_eq!(
        (&*stack.action, &*stack.action_status),
        ("adopt", "complete")
    );
    let reply = world
        .client
        .delete_stack(&id(), &web(), None)
        .await
        .unwrap();
    let mut follow = world.client.follow(&web(), Goal::Deleted, reply.index);
    follow.to_end(Some(TEST_TIMEOUT)).await.unwrap();
    assert!(
        !path.exists(),
        "the adopted file should be deleted with the stack"
    );
    assert!(
        !std::path::Path::new(&member).exists(),
        "the adopted group member's file should be deleted too"
    );
}

/// Returns a Heat stack export with files at `page` and `member`, plus the resources in `more`.
fn heat_export(page: &str, member: &str, more: serde_json::Value) -> Submission {
    let file = |path: &str| json!({"path": path, "content": "hello"});
    let mut resources = json!({
        "page": {"type": "Anneal::File", "properties": file(page)},
        "secret": {"type": "OS::Heat::RandomString"},
        "handle": {"type": "OS::Heat::WaitConditionHandle"},
        "ready": {
            "type": "OS::Heat::WaitCondition",
            "properties": {"handle": {"get_resource": "handle"}, "timeout": 3600},
        },
        "deployment": {
            "type": "OS::Heat::SoftwareDeployment",
            "properties": {"server": "s-1", "config": "true"},
        },
        "group": {
            "type": "OS::Heat::ResourceGroup",
            "properties": {"count": 1, "resource_def": {"type": "Anneal::File", "properties": file(member)}},
        },
    });
    let all = resources.as_object_mut().unwrap();
    all.extend(more.as_object().unwrap().clone());
    let of = |id: Option<&str>, data: serde_json::Value| json!({"action": "CREATE", "status": "COMPLETE", "resource_id": id, "resource_data": data});
    let export = json!({
        "template": {
            "heat_template_version": "2021-04-16",
            "resources": resources,
            "outputs": {"secret": {"value": {"get_attr": ["secret", "value"]}}},
        },
        "resources": {
            "page": of(Some(page), json!({})),
            "gone": of(Some("g-1"), json!({})),
            "secret": of(Some("web-secret"), json!({"value": "xyzzy"})),
            "handle": of(Some("h-1"), json!({})),
            "ready": of(None, json!({})),
            "deployment": of(Some("d-1"), json!({})),
            "group": {"resources": {"1": of(Some(member), json!({}))}},
        },
    });
    let text = Text::new("web.json", export.to_string());
    Submission::new(v1::Verb::Create, web(), text)
}

#[tokio::test(flavor = "multi_thread")]
async fn heat_export_is_adopted_with_its_state() {
    let world = TestServer::new().await;
    let (page, member) = (world.path("page"), world.path("other"));
    let (page, member) = (page.display().to_string(), member.display().to_string());
    for path in [&page, &member] {
        std::fs::write(path, "hello").unwrap();
    }
    let adopted = SubmitOptions {
        is_export: true,
        ..SubmitOptions::default()
    };
    // Rolling back a failed adoption leaves the objects in place.
    let fails = json!({"fails": {"type": "OS::Heat::TestResource", "properties": {"fail": true}}});
    let mut failing = heat_export(&page, &member, fails);
    failing.options.on_failure = v1::OnFailure::Rollback.into();
    let reply = world.client.submit_with(&failing, &adopted).await.unwrap();
    let mut follow = world.client.follow(&web(), Goal::Deleted, reply.index);
    follow.to_end(Some(TEST_TIMEOUT)).await.unwrap();
    assert!(std::fs::exists(&page).unwrap() && std::fs::exists(&member).unwrap());

    let whole = heat_export(&page, &member, json!({}));
    let reply = world.client.submit_with(&whole, &adopted).await.unwrap();
    let is_leftover_warning = |it: &v1::Problem| {
        it.message
            .contains("g-1 is not imported and is left unchanged")
    };
    assert!(
        reply.warnings.iter().any(is_leftover_warning),
        "{:?}",
        reply.warnings
    );
    let stack = world.wait_converged("web", &reply).await;
    assert_eq!(first_output(&stack), "\"xyzzy\"");
    let read = Read {
        show_secrets: true,
        ..Read::default()
    };
    let exported = world.client.export_stack(&web(), read).await.unwrap();
    let exported: serde_json::Value = serde_json::from_slice(&exported).unwrap();
    let secret = &exported["resources"]["secret"]["resource_data"];
    assert_eq!(*secret, json!({"value": "xyzzy"}));
    let name = ResourceName::new(web(), "group/1");
    let shown = world.client.show_resource(&name, Read::default()).await;
    assert_eq!(shown.unwrap().physical_id, member);
}

async fn until(
    world: &TestServer,
    description: &str,
    predicate: impl Fn(&v1::Stack) -> bool,
) -> v1::Stack {
    eventually_async(description, async || {
        let stack = world.show("web").await;
        if predicate(&stack) {
            Ok(stack)
        } else {
            Err(format!("{stack:?}"))
        }
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn unhealthy_resource_is_replaced_and_check_is_recorded() {
    let world = TestServer::new().await;
    let path = world.path("page.html");
    world.up_and_converge("web", &page(&path)).await;
    let resource = ResourceName::new(web(), "page");
    let shown = async || {
        let shown = world.client.show_resource(&resource, Read::default()).await;
        shown.unwrap()
    };
    let before = shown().await;
    assert_eq!(
        (&*before.last_action, &*before.last_action_status),
        ("create", "complete")
    );
    assert!(before.created_ms > 0 && before.updated_ms == 0);
    let mark = |name: &str| {
        let resource = ResourceName::new(web(), name);
        let client = world.client.clone();
        async move { client.mark_resource(&id(), &resource, true, "slow").await }
    };
    mark("page").await.unwrap();
    until(&world, "healed", |stack| stack.status == "converged").await;
    let after = shown().await;
    assert!(
        after.instance > before.instance,
        "the instance should be replaced"
    );
    assert!(path.exists());
    let refused = mark("paige").await;
    assert!(matches!(refused, Err(Error::NotFound(_))), "{refused:?}");

    let address = format!("http://{}", world.member.address());
    let mut raw = StacksClient::connect(address).await.unwrap();
    let mut check = async || {
        let request = v1::StackVerbRequest {
            request_id: id().to_string(),
            name: "web".into(),
            ..Default::default()
        };
        raw.begin_check(request).await.unwrap();
        until(&world, "checked", |stack| {
            stack.action == "check" && stack.action_status != "in_progress"
        })
        .await
    };
    assert_eq!(check().await.action_status, "complete");
    // A drift check that the client waits for must also update the stack's `action_status`. Delete
    // the file, so that the check finds drift. The pause keeps the repair from overtaking the check.
    world.client.pause_cluster(&id()).await.unwrap();
    std::fs::remove_file(&path).unwrap();
    let reply = world.client.check(&id(), &web()).await.unwrap();
    world.client.resume_cluster(&id()).await.unwrap();
    assert_eq!(reply.drifts.len(), 1);
    until(&world, "healed", |stack| {
        stack.status == "converged" && stack.action_status == "complete"
    })
    .await;
    assert!(path.exists(), "the file should be restored");
}

#[tokio::test(flavor = "multi_thread")]
async fn snapshot_can_be_restored() {
    let world = TestServer::new().await;
    world.up_and_converge("web", &template(GREETING)).await;
    world
        .client
        .take_snapshot(&id(), &web(), "before")
        .await
        .unwrap();
    let stack = world.show("web").await;
    assert_eq!(
        (&*stack.action, &*stack.action_status),
        ("snapshot", "complete")
    );
    let other = GREETING.replace("default: hello", "default: bye");
    for text in [&other, GREETING, &other] {
        world.up_and_converge("web", &template(text)).await;
    }
    let snapshots = world
        .client
        .snapshots(&web(), Read::default())
        .await
        .unwrap();
    let [snapshot] = &snapshots[..] else {
        panic!("{snapshots:?}");
    };
    assert_eq!((&*snapshot.name, snapshot.revision), ("before", 1));
    let restored = world
        .client
        .restore_snapshot(&id(), &web(), &snapshot.id)
        .await;
    let stack = converges(&world, restored.unwrap()).await;
    assert_eq!(first_output(&stack), "\"hello you\"");
    assert_eq!(
        (&*stack.action, &*stack.action_status),
        ("restore", "complete")
    );
    world
        .client
        .delete_snapshot(&id(), &web(), &snapshot.id)
        .await
        .unwrap();
    let again = world
        .client
        .delete_snapshot(&id(), &web(), &snapshot.id)
        .await;
    assert!(matches!(again, Err(Error::Invalid(_))), "{again:?}");

    // The stack is marked as suspended even though none of its resources supports suspension.
    let reply = world.client.suspend(&id(), &web()).await.unwrap();
    let stack = converges(&world, reply).await;
    assert!(stack.suspended && stack.action == "suspend");
    let reply = world.client.resume(&id(), &web()).await.unwrap();
    let stack = converges(&world, reply).await;
    assert!(!stack.suspended && stack.action == "resume");
}

const NESTING: &str = "
parameters:
  more: {type: boolean, default: true}
  fail: {type: boolean, default: false}
conditions:
  more: {get_param: more}
resources:
  inner: {type: inner.yaml, metadata: {owner: us}, properties: {fail: {get_param: fail}}}
  none:
    type: OS::Heat::ResourceGroup
    properties: {count: 0, resource_def: {type: OS::Heat::None}}
  sometimes:
    type: OS::Heat::ResourceGroup
    condition: more
    properties: {count: 1, resource_def: {type: OS::Heat::None}}
outputs:
  password: {value: {get_attr: [inner, password]}}
  without: {value: {get_attr: [none, resource.0, show]}}
";
const INNER: &str = "
parameters:
  fail: {type: boolean}
resources:
  secret: {type: OS::Heat::RandomString, properties: {length: 9}}
  test: {type: OS::Heat::TestResource, properties: {value: {get_param: fail}, fail: {get_param: fail}}}
outputs:
  password: {value: {get_attr: [secret, value]}}
";

#[tokio::test(flavor = "multi_thread")]
async fn nested_resource_reports_aggregate_status_of_children() {
    let world = TestServer::new().await;
    let change = async |given: &[(&str, &str)]| {
        let mut submission = up("web", &template(NESTING));
        submission.files = vec![file("inner.yaml", &template(INNER))];
        let given = given.iter();
        submission.parameters = given.map(|(k, v)| (k.to_string(), v.to_string())).collect();
        world.client.submit(&submission).await.unwrap()
    };
    let reply = change(&[]).await;
    let stack = world.wait_converged("web", &reply).await;
    let password: String = serde_json::from_str(&stack.outputs[0].json).unwrap();
    assert_eq!(
        password.len(),
        9,
        "the password should be returned in full: {stack:?}"
    );
    assert!(!password.contains('*'), "the password should not be masked");
    let without = &stack.outputs[1].error;
    assert_eq!(without, "Member '0' not found in group resource 'none'.");

    let address = format!("http://{}", world.member.address());
    let mut resources = ResourcesClient::connect(address.clone()).await.unwrap();
    let mut shown = async || {
        let request = v1::ListResourcesRequest {
            stack: Some(v1::StackRef {
                name: "web".into(),
                ..Default::default()
            }),
            path: Some(String::new()),
            ..Default::default()
        };
        let reply = resources.list(request).await.unwrap().into_inner();
        reply.resources
    };
    let statuses = |resources: &[v1::Resource]| {
        let statuses = resources.iter().map(|it| {
            let (action, status) = (&it.last_action, &it.last_action_status);
            format!("{} {action} {status}", it.name)
        });
        statuses.collect::<Vec<_>>()
    };
    let expected = [
        "inner create complete",
        "none create complete",
        "sometimes create complete",
    ];
    assert_eq!(statuses(&shown().await), expected);

    // Disable the conditional resource `sometimes`, which removes it from the listing. The other
    // resources then show `update` as their last action.
    let reply = change(&[("more", "false")]).await;
    world.wait_converged("web", &reply).await;
    let expected = ["inner update complete", "none update complete"];
    assert_eq!(statuses(&shown().await), expected);

    // Look up the metadata by stack id.
    let mut signals = SignalsClient::connect(address).await.unwrap();
    let request = v1::MetadataRequest {
        stack: Some(v1::StackRef {
            id: stack.id,
            ..Default::default()
        }),
        name: "inner".into(),
        ..Default::default()
    };
    let metadata = signals.metadata(request).await.unwrap().into_inner();
    assert_eq!(metadata.json, r#"{"owner":"us"}"#);

    change(&[("more", "false"), ("fail", "true")]).await;
    until(&world, "failed", |stack| stack.action_status == "failed").await;
    let found = shown().await;
    assert_eq!(statuses(&found)[0], "inner update failed");
    let failure = (&*found[0].failed, &*found[0].failure);
    assert_eq!(failure, ("inner/test", "Test Resource failed test"));
}

#[tokio::test(flavor = "multi_thread")]
async fn unhealthy_mark_can_be_cleared() {
    let world = TestServer::new().await;
    world.up_and_converge("web", &template(GREETING)).await;
    let address = format!("http://{}", world.member.address());
    let mut resources = ResourcesClient::connect(address).await.unwrap();
    let mut set_health = async |unhealthy: bool, reason: &str| {
        let request = v1::MarkHealthRequest {
            request_id: id().to_string(),
            stack: "web".into(),
            name: "greeting".into(),
            unhealthy,
            reason: reason.into(),
            with_next_change: true,
            ..Default::default()
        };
        resources.mark_health(request).await.unwrap();
        let name = ResourceName::new(web(), "greeting");
        let shown = world.client.show_resource(&name, Read::default()).await;
        let shown = shown.unwrap();
        (shown.last_action, shown.last_action_status, shown.failure)
    };
    let expect =
        |action: &str, status: &str, failure: &str| (action.into(), status.into(), failure.into());
    assert_eq!(
        set_health(true, "tired").await,
        expect("check", "failed", "tired")
    );
    assert_eq!(
        set_health(false, "rested").await,
        expect("check", "complete", "rested")
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn events_outlive_their_stack_and_record_start_times() {
    let world = TestServer::new().await;
    let path = world.path("page.html");
    let stack = world.up_and_converge("web", &page(&path)).await.id;
    world
        .client
        .delete_stack(&id(), &web(), None)
        .await
        .unwrap();
    let address = format!("http://{}", world.member.address());
    let mut events = EventsClient::connect(address).await.unwrap();
    let listed = eventually_async("the deletion is recorded", async || {
        let request = v1::ListEventsRequest {
            stack: Some(v1::StackRef {
                id: stack,
                ..Default::default()
            }),
            ..Default::default()
        };
        let listed = events.list(request).await.unwrap().into_inner().events;
        if listed.last().is_some_and(|event| event.kind == "deleted") {
            return Ok(listed);
        }
        Err(format!("{listed:?}"))
    })
    .await;
    assert!(
        world
            .client
            .show_stack(&web(), Read::default())
            .await
            .is_err()
    );
    for kind in ["created", "instance_deleted"] {
        let ended = listed.iter().find(|event| event.kind == kind);
        let ended = ended.unwrap_or_else(|| panic!("{kind} is not among {listed:?}"));
        let since = ended.begun_index;
        assert!(since > stack && since < ended.index, "{ended:?}");
        assert!(ended.begun_ms > 0 && ended.begun_ms <= ended.time_ms);
    }
}
