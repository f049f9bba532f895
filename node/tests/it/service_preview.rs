//! Tests that previews list changes by resource name without side effects, and that a plan is
//! applied exactly or rejected.

use crate::service::{TestServer, id, template, up};
use anneal_client::{Error, RequestId, StackName, Submission};

fn site(content: &str, extra: &str, directory: &str) -> String {
    template(&format!(
        "resources:\n  page:\n    type: Anneal::File\n    properties: {{path: {directory}/page, content: {content}}}\n  \
         note:\n    type: OS::Heat::Value\n    properties: {{value: {{get_attr: [page, digest]}}}}\n{extra}"
    ))
}

const ALONE: &str = "  alone:\n    type: OS::Heat::Value\n    properties: {value: 1}\n";

fn pairs(expected: &[(&str, &str)]) -> Vec<(String, String)> {
    let owned = |(name, action): &(&str, &str)| (name.to_string(), action.to_string());
    expected.iter().map(owned).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn preview_lists_changes_without_side_effects() {
    let world = TestServer::new().await;
    let directory = world.path("").display().to_string();
    let first = up("web", &site("one", ALONE, &directory));
    let (summary, resources) = world.preview(&first).await;
    let expected = [("alone", "create"), ("note", "create"), ("page", "create")];
    assert_eq!(resources, pairs(&expected));
    assert_eq!((summary.create, summary.base_revision), (3, 0));
    let listed = world.client.list_stacks(None, false).all().await.unwrap();
    assert!(listed.is_empty(), "the preview should not create a stack");

    world
        .up_and_converge("web", &site("one", ALONE, &directory))
        .await;
    let (summary, resources) = world
        .preview(&up("web", &site("one", ALONE, &directory)))
        .await;
    assert_eq!(summary.unchanged, 3, "{resources:?}");

    let (summary, resources) = world
        .preview(&up("web", &site("two", "", &directory)))
        .await;
    // `note` references the page's digest, so it is updated too.
    let expected = [("alone", "delete"), ("note", "update"), ("page", "update")];
    assert_eq!(resources, pairs(&expected));
    assert_eq!(summary.base_revision, 1);
    assert_eq!(world.show("web").await.revision, 1);
    assert_eq!(std::fs::read_to_string(world.path("page")).unwrap(), "one");
}

#[tokio::test(flavor = "multi_thread")]
async fn preview_explains_replacement_after_path_change() {
    let world = TestServer::new().await;
    let directory = world.path("").display().to_string();
    world
        .up_and_converge("web", &site("one", "", &directory))
        .await;
    let moved = up(
        "web",
        &site("one", "", &directory).replace("/page,", "/other,"),
    );
    let mut preview = world.client.preview(&moved).await.unwrap();
    let mut page = None;
    while let Some(resource) = preview.next().await.unwrap() {
        if resource.name == "page" {
            page = Some(resource);
        }
    }
    let page = page.unwrap();
    assert_eq!(page.action, "replace");
    assert_eq!(page.properties, ["path"]);
    assert!(page.because.contains("path"), "{}", page.because);
}

#[tokio::test(flavor = "multi_thread")]
async fn plan_is_applied_exactly_or_rejected() {
    let world = TestServer::new().await;
    let directory = world.path("").display().to_string();
    world
        .up_and_converge("web", &site("one", "", &directory))
        .await;
    let change = up("web", &site("two", "", &directory));
    let (summary, _) = world.preview(&change).await;
    let planned = |request_id| Submission {
        plan_id: Some(summary.plan_id.clone()),
        request_id,
        ..change.clone()
    };
    // A concurrent change makes the plan stale.
    let patch = "resources:\n  alone:\n    type: OS::Heat::Value\n    properties: {value: 1}\n";
    world.patch("web", patch).await.unwrap();
    let Err(Error::Refused(refusal)) = world.client.submit(&planned(id())).await else {
        panic!("the stale plan should be rejected");
    };
    assert_eq!(refusal.reason, "plan_stale");

    let (summary, _) = world.preview(&change).await;
    let fresh = Submission {
        plan_id: Some(summary.plan_id),
        request_id: id(),
        ..change.clone()
    };
    let reply = world.client.submit(&fresh).await.unwrap();
    assert_eq!(reply.revision, 3);
    let stack = world.wait_converged("web", &reply).await;
    assert_eq!(stack.name, StackName::new("web").name);
}

#[tokio::test(flavor = "multi_thread")]
async fn replacing_protected_resource_is_rejected_and_shown_in_preview() {
    let world = TestServer::new().await;
    let directory = world.path("").display().to_string();
    let protected = |path: &str, content: &str| {
        template(&format!(
            "resources:\n  page:\n    type: Anneal::File\n    protect: true\n    properties: {{path: {directory}/{path}, content: {content}}}\n"
        ))
    };
    world
        .up_and_converge("web", &protected("page", "one"))
        .await;
    world
        .up_and_converge("web", &protected("page", "two"))
        .await;

    let moved = up("web", &protected("other", "two"));
    let mut preview = world.client.preview(&moved).await.unwrap();
    let page = preview.next().await.unwrap().unwrap();
    assert_eq!(page.action, "replace");
    assert!(
        page.because.contains("would be rejected"),
        "{}",
        page.because
    );

    let refused = world.client.submit(&moved).await.unwrap_err();
    let Error::Refused(refusal) = refused else {
        panic!("{refused}");
    };
    assert_eq!(refusal.reason, "resource_protected");
    assert!(refusal.message.contains("page"), "{}", refusal.message);
    assert_eq!(
        world.show("web").await.revision,
        2,
        "the stack should be unchanged"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn protected_stack_rejects_replacement_and_rollback_to_empty() {
    let world = TestServer::new().await;
    let directory = world.path("").display().to_string();
    let mut first = up("web", &site("one", "", &directory));
    first.options.protect = Some(true);
    let reply = world.client.submit(&first).await.unwrap();
    world.wait_converged("web", &reply).await;

    let moved = site("one", "", &directory).replace("/page,", "/other,");
    let refused = world.client.submit(&up("web", &moved)).await;
    assert!(matches!(refused, Err(Error::Refused(_))), "{refused:?}");
    let stack = StackName::new("web");
    let back = world
        .client
        .rollback(&RequestId::fresh(), &stack, Some(0), None)
        .await;
    assert!(matches!(back, Err(Error::Refused(_))), "{back:?}");
    world
        .up_and_converge("web", &site("two", "", &directory))
        .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn uncreated_resources_are_previewed_as_create() {
    let world = TestServer::new().await;
    let text = template(
        "resources:\n  bad:\n    type: Anneal::File\n    properties: {path: /proc/nowhere/file, content: x}\n  \
         after:\n    type: OS::Heat::Value\n    depends_on: bad\n    properties: {value: 1}\n",
    );
    let reply = world.up("web", &text).await.unwrap();
    let ended = world.wait_for_outcome("web", &reply).await;
    assert!(
        matches!(ended, anneal_client::Ended::Failed(_)),
        "{ended:?}"
    );
    let (_, resources) = world.preview(&up("web", &text)).await;
    let expected = [("after", "create"), ("bad", "create")];
    assert_eq!(resources, pairs(&expected));
}
