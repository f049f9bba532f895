//! Tests for stack changes through the API of a single-member cluster.

use crate::service::{TestServer, file, id, template, up, values};
use anneal_client::{Ended, Error, Read, ResourceName, StackName, Submission, v1};

fn name(name: &str) -> StackName {
    StackName::new(name)
}

/// Template with two values, where the second is derived from the first.
const CHAIN: &str = "
parameters:
  word: {type: string, default: hello}
resources:
  first:
    type: OS::Heat::Value
    properties: {value: {get_param: word}}
  second:
    type: OS::Heat::Value
    properties: {value: {str_replace: {template: W there, params: {W: {get_attr: [first, value]}}}}}
outputs:
  message: {value: {get_attr: [second, value]}}
";

fn output(stack: &v1::Stack, name: &str) -> String {
    let found = stack.outputs.iter().find(|output| output.name == name);
    found.map_or_else(|| format!("no {name}"), |output| output.json.clone())
}

#[tokio::test(flavor = "multi_thread")]
async fn stack_is_created_updated_and_unchanged_on_resubmit() {
    let world = TestServer::new().await;
    let text = template(CHAIN);
    let reply = world.up("web", &text).await.unwrap();
    assert!(reply.created && reply.changed);
    let stack = world.wait_converged("web", &reply).await;
    assert_eq!(output(&stack, "message"), r#""hello there""#);

    let again = world.up("web", &text).await.unwrap();
    assert!(!again.changed && !again.created);
    assert_eq!(again.revision, reply.revision);

    let mut changed = up("web", &text);
    changed.parameters.push(("word".into(), "bye".into()));
    let reply = world.client.submit(&changed).await.unwrap();
    assert_eq!(reply.revision, 2);
    let stack = world.wait_converged("web", &reply).await;
    assert_eq!(output(&stack, "message"), r#""bye there""#);

    // An omitted parameter reverts to its default.
    let stack = world.up_and_converge("web", &text).await;
    assert_eq!(output(&stack, "message"), r#""hello there""#);
}

#[tokio::test(flavor = "multi_thread")]
async fn create_requires_absent_stack_and_update_requires_existing() {
    let world = TestServer::new().await;
    let submit = |verb| {
        let text = template("resources: {}\n");
        let document = file("stack.yaml", &text);
        let submission = Submission::new(verb, name("web"), document);
        let client = world.client.clone();
        async move { client.submit(&submission).await }
    };
    let refused = submit(v1::Verb::Update).await;
    assert!(matches!(refused, Err(Error::NotFound(_))), "{refused:?}");
    submit(v1::Verb::Create).await.unwrap();
    let refused = submit(v1::Verb::Create).await;
    assert!(
        matches!(refused, Err(Error::AlreadyExists(_))),
        "{refused:?}"
    );
    submit(v1::Verb::Update).await.unwrap();
    let invalid_name = world.up("1web", "resources: {}").await;
    assert!(
        matches!(invalid_name, Err(Error::Invalid(_))),
        "{invalid_name:?}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn repeated_request_returns_original_reply() {
    let world = TestServer::new().await;
    let document = file("stack.yaml", &template(CHAIN));
    let submission = Submission::new(v1::Verb::Create, name("web"), document);
    let first = world.client.submit(&submission).await.unwrap();
    let second = world.client.submit(&submission).await.unwrap();
    assert_eq!(
        (first.stack_id, first.revision),
        (second.stack_id, second.revision)
    );
    assert!(
        second.created,
        "a new request would be rejected, so this must be the stored reply"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn stale_base_is_rejected_with_current_revision() {
    let world = TestServer::new().await;
    world.up_and_converge("web", &template(CHAIN)).await;
    let mut mine = up("web", &values(3));
    mine.base_revision = Some(1);
    let mut theirs = up("web", &values(2));
    theirs.base_revision = Some(1);
    world.client.submit(&theirs).await.unwrap();
    let Err(Error::BaseMoved(refusal)) = world.client.submit(&mine).await else {
        panic!("expected `BaseMoved`");
    };
    assert_eq!(refusal.revision, 2);
    // Without a base revision, the second change is applied on top of the first.
    mine.base_revision = None;
    mine.request_id = id();
    assert_eq!(world.client.submit(&mine).await.unwrap().revision, 3);
}

#[tokio::test(flavor = "multi_thread")]
async fn concurrent_submissions_are_serialized() {
    let world = TestServer::new().await;
    world.up_and_converge("web", &values(2)).await;
    let submissions = (3..9)
        .map(|count| up("web", &values(count)))
        .collect::<Vec<_>>();
    let all = submissions
        .iter()
        .map(|submission| world.client.submit(submission));
    let mut revisions: Vec<u64> = futures_util::future::join_all(all)
        .await
        .into_iter()
        .map(|reply| reply.unwrap().revision)
        .collect();
    revisions.sort_unstable();
    assert_eq!(revisions, [2, 3, 4, 5, 6, 7]);
}

#[tokio::test(flavor = "multi_thread")]
async fn concurrent_ups_of_a_new_stack_create_it_once() {
    let world = TestServer::new().await;
    let submissions = Vec::from_iter((1..7).map(|count| up("web", &values(count))));
    let all = submissions.iter().map(|it| world.client.submit(it));
    let replies = futures_util::future::try_join_all(all).await.unwrap();
    assert_eq!(replies.iter().filter(|reply| reply.created).count(), 1);
    let mut revisions = Vec::from_iter(replies.iter().map(|reply| reply.revision));
    revisions.sort_unstable();
    assert_eq!(revisions, [1, 2, 3, 4, 5, 6]);
}

#[tokio::test(flavor = "multi_thread")]
async fn up_succeeds_while_the_deletion_of_its_stack_finishes() {
    let world = TestServer::new().await;
    let web = name("web");
    world.up_and_converge("web", &values(1)).await;
    // The deletion must end after `up` has read the stack and before its change is committed. The
    // sizes vary, so that some rounds meet that window.
    for count in [1, 2, 5, 20, 50, 200].repeat(2) {
        world.client.delete_stack(&id(), &web, None).await.unwrap();
        world.up_and_converge("web", &values(count)).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn all_template_errors_are_reported_with_locations() {
    let world = TestServer::new().await;
    let text = template(
        "resources:\n  a: {type: OS::Heat::Vallue}\n  b:\n    type: OS::Heat::Value\n    properties:\n      \
         value: {get_attr: [c, value]}\n",
    );
    let Err(error @ Error::Invalid(_)) = world.up("web", &text).await else {
        panic!("expected `Invalid`");
    };
    let lines: Vec<u32> = error
        .problems()
        .iter()
        .map(|problem| problem.line)
        .collect();
    assert_eq!(lines, [3, 7], "{error}");
    assert_eq!(error.problems()[0].suggestion, "OS::Heat::Value");
    let problems = world.client.validate(&up("web", &text)).await.unwrap();
    assert_eq!(problems.len(), 2);
}

#[tokio::test(flavor = "multi_thread")]
async fn patch_is_merged_into_stored_template() {
    let world = TestServer::new().await;
    let mut text = up("web", &template(CHAIN));
    text.parameters.push(("word".into(), "bye".into()));
    let reply = world.client.submit(&text).await.unwrap();
    world.wait_converged("web", &reply).await;

    let patch = "resources:\n  third:\n    type: OS::Heat::Value\n    properties: {value: {get_attr: [second, value]}}\n\
                 outputs:\n  third: {value: {get_attr: [third, value]}}\n";
    let reply = world.patch("web", patch).await.unwrap();
    let stack = world.wait_converged("web", &reply).await;
    assert_eq!(
        output(&stack, "third"),
        r#""bye there""#,
        "parameters are kept"
    );
    assert_eq!(output(&stack, "message"), r#""bye there""#);

    let whole = world.template("web").await;
    assert!(
        whole.contains("third:") && whole.contains("second:"),
        "{whole}"
    );
    let mut same = up("web", &whole);
    same.parameters.push(("word".into(), "bye".into()));
    assert!(
        !world.client.submit(&same).await.unwrap().changed,
        "{whole}"
    );

    let reply = world
        .patch("web", "remove: [third]\noutputs: {third: null}\n")
        .await
        .unwrap();
    let stack = world.wait_converged("web", &reply).await;
    assert_eq!(stack.counts.unwrap().total, 2);
}

#[tokio::test(flavor = "multi_thread")]
async fn oversized_change_is_staged_and_committed_atomically() {
    let world = TestServer::new().await;
    let stack = world.up_and_converge("large", &values(12_000)).await;
    assert_eq!(stack.counts.unwrap().settled, 12_000);
    assert_eq!(stack.revision, 1);
    // Removing 11,999 resources is another oversized change, and must likewise add only one
    // revision.
    let stack = world.up_and_converge("large", &values(1)).await;
    assert_eq!((stack.counts.unwrap().total, stack.revision), (1, 2));
}

#[tokio::test(flavor = "multi_thread")]
async fn rollback_targets_last_settled_or_given_revision() {
    let world = TestServer::new().await;
    let first = world.up_and_converge("web", &template(CHAIN)).await;
    world.up_and_converge("web", &values(3)).await;
    let broken = template(
        "resources:\n  v00000:\n    type: OS::Heat::TestResource\n    properties: {value: x, fail: true}\n",
    );
    let reply = world.up("web", &broken).await.unwrap();
    assert!(matches!(
        world.wait_for_outcome("web", &reply).await,
        Ended::Failed(_)
    ));

    let rollback = world
        .client
        .rollback(&id(), &name("web"), None, None)
        .await
        .unwrap();
    let reply = v1::SubmitReply {
        revision: rollback.revision,
        index: rollback.index,
        ..Default::default()
    };
    let stack = world.wait_converged("web", &reply).await;
    assert_eq!(
        stack.counts.unwrap().settled,
        3,
        "the stack should match revision 2"
    );

    let rollback = world
        .client
        .rollback(&id(), &name("web"), Some(1), None)
        .await
        .unwrap();
    let reply = v1::SubmitReply {
        revision: rollback.revision,
        index: rollback.index,
        ..Default::default()
    };
    let stack = world.wait_converged("web", &reply).await;
    assert_eq!(output(&stack, "message"), output(&first, "message"));
}

#[tokio::test(flavor = "multi_thread")]
async fn no_op_rollback_is_deduplicated() {
    let world = TestServer::new().await;
    world.up_and_converge("web", &values(1)).await;
    let request = id();
    let first = world
        .client
        .rollback(&request, &name("web"), Some(1), None)
        .await
        .unwrap();
    assert_eq!((first.revision, first.changed), (1, false));
    world.up_and_converge("web", &values(2)).await;
    // Simulate a delayed retry of the same request.
    let again = world
        .client
        .rollback(&request, &name("web"), Some(1), None)
        .await
        .unwrap();
    assert_eq!((again.revision, again.changed), (1, false));
    assert_eq!(world.show("web").await.revision, 2);
}

#[tokio::test(flavor = "multi_thread")]
async fn on_failure_rollback_reverts_automatically() {
    let world = TestServer::new().await;
    let mut good = up("web", &values(2));
    good.options.on_failure = v1::OnFailure::Rollback.into();
    let reply = world.client.submit(&good).await.unwrap();
    world.wait_converged("web", &reply).await;
    let broken = template(
        "resources:\n  bad:\n    type: OS::Heat::TestResource\n    properties: {value: x, fail: true}\n",
    );
    let reply = world.up("web", &broken).await.unwrap();
    let stack = world.wait_converged("web", &reply).await;
    assert_eq!(
        (stack.revision, stack.counts.unwrap().settled),
        (reply.revision + 1, 2)
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn stack_can_be_paused_resumed_and_deleted() {
    let world = TestServer::new().await;
    let slow = template(
        "resources:\n  a:\n    type: OS::Heat::TestResource\n    properties: {value: x, wait_secs: 0.3}\n  b:\n    \
         type: OS::Heat::Value\n    properties: {value: {get_attr: [a, output]}}\n",
    );
    let reply = world.up("web", &slow).await.unwrap();
    world.client.pause(&id(), &name("web")).await.unwrap();
    let goal = anneal_client::Goal::Quiet;
    let mut quiet = world.client.follow(&name("web"), goal, reply.index);
    let Ended::Reached(stack) = quiet.to_end(None).await.unwrap() else {
        panic!("the stack should become idle");
    };
    assert_eq!(stack.status, "paused");
    world.client.resume(&id(), &name("web")).await.unwrap();
    world.wait_converged("web", &reply).await;

    let deleted = world
        .client
        .delete_stack(&id(), &name("web"), None)
        .await
        .unwrap();
    let goal = anneal_client::Goal::Deleted;
    let mut follow = world.client.follow(&name("web"), goal, deleted.index);
    let ended = follow.to_end(None).await.unwrap();
    assert!(
        matches!(ended, Ended::Reached(_) | Ended::Gone),
        "{ended:?}"
    );
    let shown = world.client.show_stack(&name("web"), Read::default()).await;
    assert!(matches!(shown, Err(Error::NotFound(_))), "{shown:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn protected_stack_and_resource_cannot_be_removed() {
    let world = TestServer::new().await;
    let mut protected = up("web", &values(1));
    protected.options.protect = Some(true);
    let reply = world.client.submit(&protected).await.unwrap();
    world.wait_converged("web", &reply).await;
    let refused = world.client.delete_stack(&id(), &name("web"), None).await;
    assert!(matches!(refused, Err(Error::Refused(_))), "{refused:?}");

    let kept = template(
        "resources:\n  kept:\n    type: OS::Heat::Value\n    protect: true\n    properties: {value: 1}\n",
    );
    world.up_and_converge("other", &kept).await;
    let refused = world.patch("other", "remove: [kept]\n").await;
    assert!(matches!(refused, Err(Error::Refused(_))), "{refused:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn stack_can_be_resubmitted_during_deletion() {
    let world = TestServer::new().await;
    // On a busy machine the deletion may finish before the requests below, so retry with slower
    // deletions.
    for seconds in ["0.3", "3", "30"] {
        let slow = template(&format!(
            "resources:\n  a:\n    type: OS::Heat::TestResource\n    \
             properties: {{value: x, action_wait_secs: {{delete: {seconds}}}}}\n"
        ));
        let first = world.up_and_converge("web", &slow).await;
        let deleted = world
            .client
            .delete_stack(&id(), &name("web"), None)
            .await
            .unwrap();
        let shown = world.client.show_stack(&name("web"), Read::default()).await;
        let patched = world.patch("web", "remove: [a]\n").await;
        let reply = world.up("web", &slow).await.unwrap();
        let stack = world.wait_converged("web", &reply).await;
        assert_eq!(stack.counts.unwrap().settled, 1);
        if reply.stack_id == first.id {
            assert_eq!(reply.revision, deleted.revision + 1);
            assert_eq!(shown.unwrap().status, "deleting");
            assert!(matches!(patched, Err(Error::Refused(_))), "{patched:?}");
            return;
        }
    }
    panic!("the deletion finished before the resubmission in every attempt");
}

#[tokio::test(flavor = "multi_thread")]
async fn failed_resource_is_retried_on_request() {
    let world = TestServer::new().await;
    let broken = template(
        "resources:\n  bad:\n    type: OS::Heat::TestResource\n    properties: {value: x, fail: true}\n",
    );
    let reply = world.up("web", &broken).await.unwrap();
    assert!(matches!(
        world.wait_for_outcome("web", &reply).await,
        Ended::Failed(_)
    ));
    let failures = async || {
        let pages = world
            .client
            .list_events(&name("web"), Some("bad"), Read::default());
        let events = pages.all().await.unwrap();
        events.iter().filter(|event| event.kind == "failed").count()
    };
    let before = failures().await;
    let bad = ResourceName::new(name("web"), "bad");
    let retried = world.client.retry_resource(&id(), &bad).await.unwrap();
    let again = v1::SubmitReply {
        revision: reply.revision,
        index: retried.index,
        ..Default::default()
    };
    assert!(matches!(
        world.wait_for_outcome("web", &again).await,
        Ended::Failed(_)
    ));
    assert_eq!(failures().await, before + 1);
    let missing = ResourceName::new(name("web"), "nobody");
    let refused = world.client.retry_resource(&id(), &missing).await;
    assert!(matches!(refused, Err(Error::NotFound(_))), "{refused:?}");
}

/// A large stack change is first stored (staged), and then applied over several log entries. A
/// patch that arrives in the meantime must already take the whole change into account, including
/// its dependencies and its uses of parameters.
#[tokio::test(flavor = "multi_thread")]
async fn large_stack_can_be_patched_while_staged_change_applies() {
    let world = TestServer::new().await;
    let many = values(6_000);
    let many = many.strip_prefix(&template("")).unwrap();
    let last = "  zz:
    type: OS::Heat::Value
    properties: {value: {str_replace: {template: W N, params: {W: {get_param: word}, N: {get_attr: [v00000, value]}}}}}
";
    let parameters = "parameters:\n  word: {type: string, default: hello}\n";
    let outputs = "outputs:\n  message: {value: {get_attr: [zz, value]}}\n";
    let text = template(&format!("{parameters}{many}{last}{outputs}"));
    let created = world.up("large", &text).await.unwrap();
    assert_eq!(created.revision, 1);
    let refused = world.patch("large", "remove: [v00000]\n").await;
    assert!(
        matches!(&refused, Err(Error::Invalid(problems)) if format!("{problems:?}").contains("zz")),
        "{refused:?}"
    );
    let patch = "resources:\n  v00000:\n    type: OS::Heat::Value\n    properties: {value: 77}\n";
    let patch = format!("{patch}remove: [v05999]\n");
    let mut patch = Submission::patch(name("large"), "patch.yaml", patch);
    patch.parameters.push(("word".into(), "bye".into()));
    let patched = world.client.submit(&patch).await.unwrap();
    assert_eq!(patched.revision, 2);
    let exported = world.template("large").await;
    assert!(exported.contains("77") && exported.contains("v05998") && !exported.contains("v05999"));
    let stack = world.wait_converged("large", &patched).await;
    assert_eq!(output(&stack, "message"), r#""bye 77""#);
    assert_eq!(stack.counts.unwrap_or_default().settled, 6_000);
    // The patched stack is identical to the full template with the same changes.
    let whole = text.replacen("{value: 0}", "{value: 77}", 1);
    let whole = whole.replacen(
        "  v05999:\n    type: OS::Heat::Value\n    properties: {value: 5999}\n",
        "",
        1,
    );
    let mut whole = up("large", &whole);
    whole.parameters.push(("word".into(), "bye".into()));
    let same = world.client.submit(&whole).await.unwrap();
    assert_eq!(same.revision, 2, "the template should be unchanged");
}
