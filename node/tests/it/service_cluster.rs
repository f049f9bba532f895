//! Tests against a three-member cluster. Any member accepts any call, and leader changes are
//! transparent to clients.

use std::time::Duration;

use crate::cluster::{config, until_leading, until_voters};
use crate::service::{id, template, up, values};
use anneal_client::{
    Client, Ended, Error, From, Goal, Read, StackName, Submission, WatchItem,
    v1::{self, stacks_client::StacksClient},
};
use anneal_node::{Config, Member, replica::LeadershipView};
use anneal_provider::{Companion, Registry};
use anneal_test_support::{TEST_TIMEOUT, eventually_async};

fn web() -> StackName {
    StackName::new("web")
}

struct ThreeMembers {
    members: Vec<Member>,
    directories: Vec<tempfile::TempDir>,
}

impl ThreeMembers {
    async fn start() -> Self {
        let mut cluster = Self {
            members: Vec::new(),
            directories: Vec::new(),
        };
        for n in 0..3 {
            let directory = tempfile::tempdir().unwrap();
            let join = cluster
                .members
                .first()
                .map(|first| first.address().to_owned());
            let join: Vec<&str> = join.iter().map(String::as_str).collect();
            let settings = Config {
                capacity: 8,
                host_id: Some(format!("host-{n}")),
                ..config(directory.path(), &join)
            };
            let registry = Registry::built_in(&Companion::this_program());
            let member = crate::cluster::start_with(settings, registry).await;
            if n == 0 {
                until_leading(member.replica()).await;
            }
            cluster.members.push(member);
            cluster.directories.push(directory);
        }
        until_voters(cluster.members[0].replica(), 3).await;
        cluster
    }

    async fn leader(&self) -> usize {
        let leads = |member: &Member| {
            matches!(
                &*member.replica().leadership().borrow(),
                LeadershipView::Leading(_)
            )
        };
        eventually_async("a leader is elected", async || {
            self.members.iter().position(leads)
        })
        .await
    }

    fn client(&self) -> Client {
        let addresses: Vec<&str> = self.members.iter().map(Member::address).collect();
        Client::connect(&addresses.join(",")).unwrap()
    }
}

/// Submits a stack in a single gRPC message instead of a stream. This form of the API serves
/// clients for which streaming is expensive.
async fn submit_single_message(address: &str, name: &str) -> v1::SubmitReply {
    let text = values(1);
    let whole = v1::SubmitWhole {
        header: Some(v1::SubmitHeader {
            request_id: id().to_string(),
            name: name.to_owned(),
            verb: v1::Verb::Create.into(),
            ..Default::default()
        }),
        texts: vec![v1::TextPart {
            kind: v1::text_part::Kind::Template.into(),
            name: "small.yaml".to_owned(),
            data: text.into(),
            ..Default::default()
        }],
    };
    let chunk = v1::SubmitChunk {
        chunk: Some(v1::submit_chunk::Chunk::Whole(whole)),
    };
    let address = format!("http://{address}");
    let mut stacks = StacksClient::connect(address).await.unwrap();
    let response = stacks.submit(tokio_stream::iter([chunk])).await;
    response.unwrap().into_inner()
}

#[tokio::test(flavor = "multi_thread")]
async fn any_member_clears_the_alarm_of_any_other() {
    let cluster = ThreeMembers::start().await;
    for (raiser, asked) in [(0, 1), (1, 2), (2, 0)] {
        let alarms = cluster.members[raiser].replica().alarms();
        alarms.raise("clock_jumped", "the clock jumped".into());
        let client = Client::connect(cluster.members[asked].address()).unwrap();
        eventually_async("the alarm is cleared", async || {
            client
                .clear_alarm("clock_jumped", 0)
                .await
                .is_ok_and(|changed| changed)
        })
        .await;
        assert!(
            alarms
                .all()
                .iter()
                .all(|alarm| alarm.name != "clock_jumped")
        );
    }
    for member in cluster.members {
        member.shutdown().await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn follower_accepts_all_calls_and_reads_are_linearizable() {
    let cluster = ThreeMembers::start().await;
    let leader = cluster.leader().await;
    let follower = &cluster.members[(leader + 1) % 3];
    let client = Client::connect(follower.address()).unwrap();

    let reply = client.submit(&up("web", &values(20))).await.unwrap();
    assert!(reply.created);
    // The committed change is immediately visible on the third member.
    let other = Client::connect(cluster.members[(leader + 2) % 3].address()).unwrap();
    let shown = other.show_stack(&web(), Read::default()).await.unwrap();
    assert_eq!(shown.revision, 1);

    let goal = Goal::Converged { revision: 1 };
    let ended = client
        .follow(&web(), goal, reply.index)
        .to_end(None)
        .await
        .unwrap();
    assert!(matches!(ended, Ended::Reached(_)), "{ended:?}");
    client.pause(&id(), &web()).await.unwrap();
    client.resume(&id(), &web()).await.unwrap();
    let checked = client.check(&id(), &web()).await.unwrap();
    assert!(
        checked.drifts.is_empty() && checked.failures.is_empty(),
        "{checked:?}"
    );
    let wrong = client.submit(&up("web", "resources: [")).await;
    let Err(error @ Error::Invalid(_)) = wrong else {
        panic!("{wrong:?}");
    };
    assert!(
        !error.problems().is_empty(),
        "problems survive the forwarding"
    );

    for member in &cluster.members {
        let name = format!("small-{}", member.replica().member_id());
        let response = submit_single_message(member.address(), &name).await;
        assert!(response.created, "{response:?}");
    }

    let roles = client.members(false).await.unwrap();
    assert_eq!(roles.members.len(), 3);
    let to = roles
        .members
        .iter()
        .find(|member| member.role == "voter")
        .unwrap();
    let verb = v1::MemberVerbRequest {
        member: to.id,
        ..Default::default()
    };
    let moved = client.transfer_leader(verb).await.unwrap();
    assert_eq!(moved.leader, to.id);
    client.delete_stack(&id(), &web(), None).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn client_survives_leader_loss_without_duplicates_or_missed_events() {
    let mut cluster = ThreeMembers::start().await;
    let client = cluster.client();
    let slow = template(
        "resources:\n  a:\n    type: OS::Heat::TestResource\n    properties: {value: x, wait_secs: 1}\n  b:\n    \
         type: OS::Heat::Value\n    properties: {value: {get_attr: [a, output]}}\n",
    );
    let reply = client.submit(&up("web", &slow)).await.unwrap();
    let mut watch = client.watch(&web(), From::Oldest, false);
    watch.next().await.unwrap();

    let leader = cluster.leader().await;
    let leader = cluster.members.remove(leader);
    let shutdown = tokio::spawn(leader.shutdown());
    let submission = up("other", &values(3));
    let other = client.submit(&submission).await.unwrap();
    let again = client.submit(&submission).await.unwrap();
    assert_eq!(
        (other.stack_id, other.revision),
        (again.stack_id, again.revision)
    );

    let goal = Goal::Converged { revision: 1 };
    let mut follow = client.follow(&web(), goal, reply.index);
    let ended = follow.to_end(Some(TEST_TIMEOUT)).await.unwrap();
    assert!(matches!(ended, Ended::Reached(_)), "{ended:?}");
    shutdown.await.unwrap().unwrap();

    let listed = client
        .list_events(&web(), None, Read::default())
        .all()
        .await
        .unwrap();
    let listed: Vec<(u64, u32)> = listed.iter().map(|it| (it.index, it.sequence)).collect();
    let mut seen = Vec::new();
    while seen.last() < listed.last() {
        if let Some(WatchItem::Event(event)) = watch.next().await.unwrap() {
            seen.push((event.index, event.sequence));
        }
    }
    // The watch must have delivered every listed event, except possibly the first. The test
    // consumed one watch item before stopping the leader, and that item is not in `seen`.
    assert!(listed.ends_with(&seen) && listed.len() <= seen.len() + 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn quorum_loss_lists_reachable_members_and_allows_local_reads() {
    let mut cluster = ThreeMembers::start().await;
    let survivor = cluster.members.remove(0);
    let default_client = Client::connect(survivor.address()).unwrap();
    default_client.submit(&up("web", &values(1))).await.unwrap();
    let client = Client::builder(survivor.address())
        .unwrap()
        .call_deadline(Duration::from_secs(4))
        .build()
        .unwrap();
    // Stop the other two members abruptly.
    let mut stops = Vec::new();
    for member in &cluster.members {
        stops.push(tokio::spawn(member.replica().clone().stop()));
        assert_eq!(member.replica().stopped().await, None);
    }
    // The remaining member cannot confirm that it is still the leader, so its state may be stale.
    // Requests for a missing stack must therefore not fail with "not found".
    let missing = StackName::new("nothing");
    let patch = Submission::patch(missing.clone(), "patch.yaml", "remove: [a]");
    let ids = [id(), id()];
    let (patched, back, deleted) = tokio::join!(
        client.submit(&patch),
        client.rollback(&ids[0], &missing, None, None),
        client.delete_stack(&ids[1], &missing, Some(1)),
    );
    for error in [patched.err(), back.err(), deleted.err()] {
        let is_indeterminate = matches!(
            error,
            Some(Error::Unavailable(_) | Error::OutcomeUnknown { .. })
        );
        assert!(is_indeterminate, "{error:?}");
    }
    let error = eventually_async("the loss of quorum is detected", async || {
        client.show_stack(&web(), Read::default()).await.err()
    })
    .await;
    let Error::Unavailable(attempts) = error else {
        panic!("{error:?}");
    };
    assert!(
        attempts[0].why.contains("reachable members: "),
        "{}",
        attempts[0].why
    );
    let local = Read {
        local: true,
        ..Read::default()
    };
    let shown = client.show_stack(&web(), local).await.unwrap();
    assert_eq!(shown.name, "web");
    eventually_async("the member reports the cluster as unhealthy", async || {
        let status = client.cluster_status(true).await.unwrap();
        (!status.healthy && status.leader == 0).then_some(())
    })
    .await;
    let members = client.members(true).await.unwrap().members;
    assert!(members.iter().all(|member| member.role != "leader"));
    let refused = client.pause(&id(), &web()).await;
    assert!(
        matches!(
            refused,
            Err(Error::Unavailable(_) | Error::OutcomeUnknown { .. })
        ),
        "{refused:?}"
    );
    for stop in stops {
        stop.await.unwrap().unwrap();
    }
}
