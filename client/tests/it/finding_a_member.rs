//! Which member a call ends up at, and what the caller is told when there is none.

use std::time::{Duration, Instant};

use crate::fake::{Frozen, Member, Script, dead, unavailable};
use anneal_client::{Client, Error, Read, RequestId, StackName, Submission};

fn web() -> StackName {
    StackName::new("web")
}

/// A silent endpoint is given up after this.
const SILENCE: Duration = Duration::from_secs(2);

/// Calls until one takes less than so long. A busy machine may hold up some calls; a client that waits for whom it need not
/// wait for does so every time.
async fn takes_less_than(limit: Duration, mut call: impl AsyncFnMut()) {
    let mut taken = Vec::new();
    for _ in 0..10 {
        let started = Instant::now();
        call().await;
        taken.push(started.elapsed());
        if taken.last() < Some(&limit) {
            return;
        }
    }
    panic!("never in less than {limit:?}: {taken:?}");
}

#[tokio::test]
async fn a_dead_and_a_frozen_endpoint_are_passed_over_and_not_asked_first_again() {
    let frozen = Frozen::start().await;
    let member = Member::start(Script::default()).await;
    let list = format!("{},{},{}", dead(), frozen.address, member.address);
    let mut client = Client::connect(&list).unwrap();

    takes_less_than(SILENCE * 2, async || {
        client = Client::connect(&list).unwrap();
        let stack = client.show_stack(&web(), Read::default()).await.unwrap();
        assert_eq!(stack.name, "web");
    })
    .await;
    // The good one is asked first now.
    takes_less_than(SILENCE, async || {
        client.show_stack(&web(), Read::default()).await.unwrap();
    })
    .await;
}

#[tokio::test]
async fn a_submission_finds_its_way_past_a_frozen_and_a_not_yet_joined_member() {
    let frozen = Frozen::start().await;
    let waiting = Member::start(Script {
        status: Some(unavailable("not_joined", "", false)),
        ..Default::default()
    })
    .await;
    let member = Member::start(Script::default()).await;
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
async fn the_leader_that_a_refusal_names_is_asked_next_even_if_it_is_not_in_the_list() {
    let leader = Member::start(Script::default()).await;
    let follower = Member::start(Script {
        show: Some(unavailable("not_leader", &leader.address, false)),
        ..Default::default()
    })
    .await;
    let client = Client::connect(&follower.address).unwrap();
    let stack = client.show_stack(&web(), Read::default()).await.unwrap();
    assert_eq!(stack.name, "web");
}

#[tokio::test]
async fn a_change_is_asked_again_under_the_same_request_id_until_it_is_answered() {
    let member = Member::start(Script {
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
async fn a_submission_that_is_lost_after_long_work_is_sent_to_somebody_else() {
    let deadline = Duration::from_secs(2);
    let member = Member::start(Script {
        loses_submission: Some(deadline + Duration::from_millis(100)),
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
async fn unavailable_is_told_apart_from_an_unknown_outcome() {
    let id = RequestId::fresh();
    let patient = |address: &str, deadline| {
        let builder = Client::builder(address).unwrap();
        builder.call_deadline(deadline).build().unwrap()
    };

    let address = dead();
    let client = patient(&address, Duration::from_millis(300));
    let Err(Error::Unavailable(attempts)) = client.pause(&id, &web()).await else {
        panic!("nothing was sent");
    };
    assert_eq!(attempts[0].endpoint, address);

    let frozen = Frozen::start().await;
    let mut unknown = None;
    // A busy machine may need longer than the first deadline to send it.
    for deadline in [300, 3_000, 30_000].map(Duration::from_millis) {
        let client = patient(&frozen.address, deadline);
        if let Err(Error::OutcomeUnknown { request_id, .. }) = client.pause(&id, &web()).await {
            unknown = Some((client, request_id));
            break;
        }
    }
    let (client, request_id) = unknown.expect("it was sent and not answered");
    assert_eq!(request_id, id);
    let read = client.show_stack(&web(), Read::default()).await;
    assert!(
        matches!(read, Err(Error::Unavailable(_))),
        "a read leaves nothing behind"
    );
}
