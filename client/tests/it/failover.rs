//! Tests for failover between endpoints, and for the errors returned when no member responds.

use std::time::{Duration, Instant};

use crate::fake::{FakeMember, FrozenEndpoint, Script, dead_address, unavailable};
use anneal_client::{Client, Error, Read, RequestId, StackName, Submission};

fn web() -> StackName {
    StackName::new("web")
}

/// The client's timeout for an unresponsive endpoint.
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(2);

/// Asserts that at least one of ten calls finishes within `limit`. A busy machine may delay some
/// calls, but a client that waits needlessly is slow every time.
async fn assert_finishes_within(limit: Duration, mut call: impl AsyncFnMut()) {
    let mut durations = Vec::new();
    for _ in 0..10 {
        let started = Instant::now();
        call().await;
        durations.push(started.elapsed());
        if durations.last() < Some(&limit) {
            return;
        }
    }
    panic!("no call finished within {limit:?}: {durations:?}");
}

#[tokio::test]
async fn client_skips_dead_and_frozen_endpoints_and_remembers_the_healthy_member() {
    let frozen = FrozenEndpoint::start().await;
    let member = FakeMember::start(Script::default()).await;
    let list = format!("{},{},{}", dead_address(), frozen.address, member.address);
    let mut client = Client::connect(&list).unwrap();

    assert_finishes_within(ATTEMPT_TIMEOUT * 2, async || {
        client = Client::connect(&list).unwrap();
        let stack = client.show_stack(&web(), Read::default()).await.unwrap();
        assert_eq!(stack.name, "web");
    })
    .await;
    // The client remembers which endpoint responded, so later calls go to that endpoint first and
    // do not wait for a timeout.
    assert_finishes_within(ATTEMPT_TIMEOUT, async || {
        client.show_stack(&web(), Read::default()).await.unwrap();
    })
    .await;
}

#[tokio::test]
async fn submission_skips_frozen_and_unjoined_members() {
    let frozen = FrozenEndpoint::start().await;
    let waiting = FakeMember::start(Script {
        status: Some(unavailable("not_joined", "", false)),
        ..Default::default()
    })
    .await;
    let member = FakeMember::start(Script::default()).await;
    let list = format!("{},{},{}", frozen.address, waiting.address, member.address);
    let client = Client::connect(&list).unwrap();

    let submission = Submission::up(web(), "web.yaml", "resources: {}");
    let reply = client.submit(&submission).await.unwrap();
    assert_eq!(reply.revision, 1);
    assert!(waiting.script.lock().unwrap().seen_texts.is_empty());
    let texts = member.script.lock().unwrap().seen_texts.clone();
    assert_eq!(texts, [("web.yaml".to_owned(), 13)]);
}

#[tokio::test]
async fn client_follows_redirect_to_unlisted_leader() {
    let leader = FakeMember::start(Script::default()).await;
    let follower = FakeMember::start(Script {
        show: Some(unavailable("not_leader", &leader.address, false)),
        ..Default::default()
    })
    .await;
    let client = Client::connect(&follower.address).unwrap();
    let stack = client.show_stack(&web(), Read::default()).await.unwrap();
    assert_eq!(stack.name, "web");
}

#[tokio::test]
async fn mutation_is_retried_with_the_same_request_id() {
    let member = FakeMember::start(Script {
        pause: vec![
            unavailable("leadership_lost", "", true),
            unavailable("no_leader", "", false),
        ],
        ..Default::default()
    })
    .await;
    let client = Client::connect(&member.address).unwrap();
    let id = RequestId::fresh();
    client.pause(&id, &web()).await.unwrap();
    let seen = member.script.lock().unwrap().seen_pauses.clone();
    assert_eq!(seen.len(), 3);
    assert!(seen.iter().all(|request| request.request_id == id.as_str()));
}

#[tokio::test]
async fn submission_lost_after_the_deadline_is_retried() {
    let deadline = Duration::from_secs(2);
    let member = FakeMember::start(Script {
        fail_submission_after: Some(deadline + Duration::from_millis(100)),
        ..Default::default()
    })
    .await;
    let builder = Client::builder(&member.address).unwrap();
    let client = builder.call_deadline(deadline).build().unwrap();
    let submission = Submission::up(web(), "web.yaml", "resources: {}");
    let reply = client.submit(&submission).await.unwrap();
    assert_eq!(reply.revision, 1);
    assert_eq!(member.script.lock().unwrap().seen_texts.len(), 2);
}

#[tokio::test]
async fn slow_submission_follows_a_change_of_leader_after_the_deadline() {
    let deadline = Duration::from_secs(2);
    let leader = FakeMember::start(Script::default()).await;
    let deposed = FakeMember::start(Script {
        submit: [unavailable("not_leader", &leader.address, false)].into(),
        submit_refusal_delay: deadline + Duration::from_millis(100),
        ..Default::default()
    })
    .await;
    let builder = Client::builder(&deposed.address).unwrap();
    let client = builder.call_deadline(deadline).build().unwrap();
    let submission = Submission::up(web(), "web.yaml", "resources: {}");
    assert_eq!(client.submit(&submission).await.unwrap().revision, 1);
    assert_eq!(leader.script.lock().unwrap().seen_texts.len(), 1);
}

#[tokio::test]
async fn unavailable_is_distinguished_from_unknown_outcome() {
    let id = RequestId::fresh();
    let client_with_deadline = |address: &str, deadline| {
        let builder = Client::builder(address).unwrap();
        builder.call_deadline(deadline).build().unwrap()
    };

    let address = dead_address();
    let client = client_with_deadline(&address, Duration::from_millis(300));
    let Err(Error::Unavailable(attempts)) = client.pause(&id, &web()).await else {
        panic!("an unsent request should fail with `Unavailable`");
    };
    assert_eq!(attempts[0].endpoint, address);

    let frozen = FrozenEndpoint::start().await;
    let mut unknown = None;
    // Try increasing deadlines, because on a busy machine a short deadline may pass before the
    // request is sent.
    for deadline in [300, 3_000, 30_000].map(Duration::from_millis) {
        let client = client_with_deadline(&frozen.address, deadline);
        if let Err(Error::OutcomeUnknown { request_id, .. }) = client.pause(&id, &web()).await {
            unknown = Some((client, request_id));
            break;
        }
    }
    let (client, request_id) =
        unknown.expect("an unanswered request should fail with `OutcomeUnknown`");
    assert_eq!(request_id, id);
    let read = client.show_stack(&web(), Read::default()).await;
    assert!(
        matches!(read, Err(Error::Unavailable(_))),
        "a read has no side effects, so its outcome is never unknown"
    );
}
