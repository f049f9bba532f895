//! Membership and leadership scenarios, with in-process members on loopback.

use std::time::Duration;

use crate::cluster::{
    allocate, config, propose, register, registered, start, until_leading, until_voters,
};
use anneal_node::{
    Config, Member,
    member::MemberError,
    replica::{COMMAND_BYTES, MembershipError, ProposeError, Role, types::MemberNode},
};
use anneal_provider::Registry;
use anneal_statemachine::outcome::Outcome;
use anneal_test_support::{TEST_TIMEOUT, eventually_async};

#[tokio::test(flavor = "multi_thread")]
async fn transfer_to_a_stopped_voter_does_not_report_a_lost_quorum() {
    let directories = [(); 3].map(|()| tempfile::tempdir().unwrap());
    let first = start(config(directories[0].path(), &[])).await;
    let second = start(config(directories[1].path(), &[first.address()])).await;
    let third = start(config(directories[2].path(), &[first.address()])).await;
    until_voters(first.replica(), 3).await;
    let stopped = third.replica().member_id();
    third.shutdown().await.unwrap();
    // Either of the remaining members may win the election that follows.
    match first.replica().transfer_leader(Some(stopped)).await {
        Ok(leader) => assert_eq!(leader.member_id, second.replica().member_id()),
        Err(error) => assert!(
            matches!(error, MembershipError::TransferFailed(_)),
            "{error}"
        ),
    }
    second.shutdown().await.unwrap();
    first.shutdown().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn fresh_directory_bootstraps_cluster_that_survives_restart() {
    let directory = tempfile::tempdir().unwrap();
    let member = start(config(directory.path(), &[])).await;
    until_leading(member.replica()).await;
    let cluster_id = member.replica().addressee().cluster_id.clone();
    let outcome = propose(&[&member], register(1, "first")).await;
    assert!(matches!(outcome, Outcome::Registered(_)), "{outcome:?}");
    let index = member.replica().linearize().await.unwrap();
    assert_eq!(member.replica().progress().1, index);
    let members = member.replica().members().await;
    assert_eq!(members.len(), 1);
    assert_eq!(
        (members[0].role, members[0].address.as_str()),
        (Role::Leader, member.address())
    );
    member.shutdown().await.unwrap();

    let again = start(config(directory.path(), &["127.0.0.1:1"])).await;
    until_leading(again.replica()).await;
    assert_eq!(again.replica().addressee().cluster_id, cluster_id);
    assert!(again.replica().linearize().await.unwrap() > index);
    // The in-memory state is rebuilt from the persisted row.
    assert!(registered(again.replica(), 1));
    // The member restarted on a new port, so the membership must be updated.
    eventually_async("the membership has the new address", async || {
        let members = again.replica().members().await;
        (members[0].address == again.address()).then_some(())
    })
    .await;
    again.shutdown().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn joining_member_catches_up_and_becomes_voter() {
    let directories: Vec<_> = (0..3).map(|_| tempfile::tempdir().unwrap()).collect();
    let first = start(config(directories[0].path(), &[])).await;
    until_leading(first.replica()).await;
    propose(&[&first], register(1, "before")).await;
    let address = first.address().to_owned();
    let second = start(config(directories[1].path(), &[&address])).await;
    // Join through a follower instead of the leader.
    let through_second = second.address().to_owned();
    let third = start(config(directories[2].path(), &[&through_second])).await;
    until_voters(first.replica(), 3).await;

    let ids = [&first, &second, &third].map(|member| member.replica().member_id());
    assert!(ids[0] < ids[1] && ids[1] != ids[2], "{ids:?}");
    for member in [&second, &third] {
        member.replica().linearize().await.unwrap();
        assert!(registered(member.replica(), 1));
        let refused = member.replica().propose(allocate()).await;
        assert!(
            matches!(refused, Err(ProposeError::NotLeader(_))),
            "{refused:?}"
        );
    }
    for member in [first, second, third] {
        member.shutdown().await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn new_leader_has_all_committed_entries() {
    let directories: Vec<_> = (0..3).map(|_| tempfile::tempdir().unwrap()).collect();
    let first = start(config(directories[0].path(), &[])).await;
    until_leading(first.replica()).await;
    let address = first.address().to_owned();
    let second = start(config(directories[1].path(), &[&address])).await;
    let third = start(config(directories[2].path(), &[&address])).await;
    until_voters(first.replica(), 3).await;
    propose(&[&first], register(7, "decided")).await;
    let before = first.replica().state_ms();
    let term = first.replica().cluster().term;

    first.shutdown().await.unwrap();
    propose(&[&second, &third], register(8, "after")).await;
    for member in [&second, &third] {
        member.replica().linearize().await.unwrap();
        assert!(registered(member.replica(), 7));
        assert!(registered(member.replica(), 8));
        assert!(
            member.replica().state_ms() >= before,
            "state time jumped back"
        );
        assert!(member.replica().cluster().term > term);
    }
    second.shutdown().await.unwrap();
    third.shutdown().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn member_behind_purged_log_receives_checkpoint() {
    let directories: Vec<_> = (0..2).map(|_| tempfile::tempdir().unwrap()).collect();
    let mut small = config(directories[0].path(), &[]);
    small.replica.limits = crate::cluster::small_log();
    let first = start(small).await;
    until_leading(first.replica()).await;
    for engine in 0..200 {
        propose(&[&first], register(engine, "many")).await;
    }
    eventually_async("the log is purged", async || {
        (first.replica().cluster().purged_index > 100).then_some(())
    })
    .await;
    propose(&[&first], register(1000, "after the checkpoint")).await;

    let address = first.address().to_owned();
    let second = start(config(directories[1].path(), &[&address])).await;
    until_voters(first.replica(), 2).await;
    second.replica().linearize().await.unwrap();
    assert!(
        second.replica().cluster().checkpoint_index > 100,
        "the member should have received a checkpoint, not the log"
    );
    for engine in [0, 199, 1000] {
        assert!(registered(second.replica(), engine));
    }
    // The installed checkpoint survives a restart.
    let id = second.replica().member_id();
    second.shutdown().await.unwrap();
    let second = start(config(directories[1].path(), &[])).await;
    assert_eq!(second.replica().member_id(), id);
    assert!(registered(second.replica(), 199));
    first.shutdown().await.unwrap();
    second.shutdown().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn membership_changes_preserve_quorum() {
    let directories: Vec<_> = (0..3).map(|_| tempfile::tempdir().unwrap()).collect();
    let first = start(config(directories[0].path(), &[])).await;
    until_leading(first.replica()).await;
    let own = first.replica().member_id();
    let alone = first.replica().remove(own).await;
    assert!(
        matches!(alone, Err(MembershipError::LosesQuorum { .. })),
        "{alone:?}"
    );

    let address = first.address().to_owned();
    let mut learner = config(directories[1].path(), &[&address]);
    learner.learner = true;
    let second = start(learner).await;
    let second_id = second.replica().member_id();
    eventually_async("the learner is listed", async || {
        let members = first.replica().members().await;
        let found = members.into_iter().find(|member| member.id == second_id)?;
        (found.role == Role::Learner).then_some(())
    })
    .await;
    first.replica().promote(second_id).await.unwrap();
    first
        .replica()
        .promote(second_id)
        .await
        .expect("promoting a voter should succeed");
    until_voters(first.replica(), 2).await;

    // When asked to demote itself, the leader only transfers leadership. The request must then be
    // repeated on the new leader.
    let moved = first.replica().demote(own).await;
    let Err(MembershipError::NotLeader(Some(leader))) = moved else {
        panic!("{moved:?}")
    };
    assert_eq!(leader.member_id, second_id);
    until_leading(second.replica()).await;
    second.replica().demote(own).await.unwrap();
    until_voters(second.replica(), 1).await;
    let unknown = second.replica().remove(999).await;
    assert_eq!(unknown, Err(MembershipError::NoSuchMember(999)));
    second.replica().remove(own).await.unwrap();
    eventually_async("the removed member leaves the membership", async || {
        let members = second.replica().members().await;
        (members.len() == 1).then_some(())
    })
    .await;
    first.shutdown().await.unwrap();
    propose(&[&second], register(3, "alone again")).await;
    second.shutdown().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn live_voter_cannot_be_removed_while_another_is_down() {
    let directories: Vec<_> = (0..3).map(|_| tempfile::tempdir().unwrap()).collect();
    let first = start(config(directories[0].path(), &[])).await;
    until_leading(first.replica()).await;
    let address = first.address().to_owned();
    let second = start(config(directories[1].path(), &[&address])).await;
    let third = start(config(directories[2].path(), &[&address])).await;
    until_voters(first.replica(), 3).await;
    let (second_id, third_id) = (second.replica().member_id(), third.replica().member_id());
    third.shutdown().await.unwrap();
    // Removing a live voter would lose the quorum, but the stopped voter can be removed.
    let refused = eventually_async("the leader detects the stopped voter", async || match first
        .replica()
        .remove(second_id)
        .await
    {
        Err(error @ MembershipError::LosesQuorum { .. }) => Some(error),
        Err(MembershipError::Unavailable(_)) => None,
        other => panic!("{other:?}"),
    })
    .await;
    let expected = MembershipError::LosesQuorum {
        member_id: second_id,
        live: 1,
        voters: 2,
    };
    assert_eq!(refused, expected);
    first.replica().remove(third_id).await.unwrap();
    first.shutdown().await.unwrap();
    second.shutdown().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn directory_cannot_be_shared_or_join_another_cluster() {
    let (own, other) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let first = start(config(own.path(), &[])).await;
    let second = Member::start(config(own.path(), &[]), Registry::empty()).await;
    let error = second
        .err()
        .expect("two members should not share a directory");
    assert!(
        error.to_string().contains("in use by another process"),
        "{error}"
    );

    let elsewhere = start(config(other.path(), &[])).await;
    first.shutdown().await.unwrap();
    let join_address = elsewhere.address().to_owned();
    let moved =
        crate::cluster::try_start(config(own.path(), &[&join_address]), Registry::empty()).await;
    let error = moved.err().expect("joining a second cluster should fail");
    assert!(matches!(error, MemberError::OtherCluster { .. }), "{error}");
    elsewhere.shutdown().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn port_in_use_reports_clear_error() {
    let (one, two) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let first = start(config(one.path(), &[])).await;
    let mut taken = config(two.path(), &[]);
    taken.listen = Some(first.address().into());
    let error = Member::start(taken, Registry::empty())
        .await
        .err()
        .expect("two members should not share a port");
    assert!(
        error.to_string().starts_with("cannot listen on 127.0.0.1:"),
        "{error}"
    );
    first.shutdown().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn oversized_command_is_rejected_before_append() {
    let directory = tempfile::tempdir().unwrap();
    let member = start(config(directory.path(), &[])).await;
    until_leading(member.replica()).await;
    let last = member.replica().progress().0;
    let huge = "a".repeat(COMMAND_BYTES + 1);
    let refused = member.replica().propose(register(1, &huge)).await;
    assert!(
        matches!(refused, Err(ProposeError::TooLarge { bytes }) if bytes > COMMAND_BYTES),
        "{refused:?}"
    );
    assert_eq!(member.replica().progress().0, last);
    propose(&[&member], register(1, "small")).await;
    member.shutdown().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn proposal_during_quorum_loss_is_undecided() {
    let directories: Vec<_> = (0..2).map(|_| tempfile::tempdir().unwrap()).collect();
    let first = start(config(directories[0].path(), &[])).await;
    until_leading(first.replica()).await;
    let address = first.address().to_owned();
    let second = start(config(directories[1].path(), &[&address])).await;
    until_voters(first.replica(), 2).await;
    // Propose continuously, so that a proposal is in flight when the other voter stops abruptly.
    let refused = async {
        loop {
            if let Err(error) = first.replica().propose(allocate()).await {
                return error;
            }
        }
    };
    let refused = tokio::time::timeout(TEST_TIMEOUT, refused);
    let (refused, stopped) = tokio::join!(refused, second.replica().clone().stop());
    stopped.unwrap();
    assert_eq!(
        refused.expect("the proposal should return before the timeout"),
        ProposeError::Undecided
    );
    first.shutdown().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn member_fails_when_critical_task_exits_or_panics() {
    for (expected, panics) in [
        ("a part has panicked: lost its way", true),
        ("a part exited unexpectedly", false),
    ] {
        let directory = tempfile::tempdir().unwrap();
        let member = start(config(directory.path(), &[])).await;
        let replica = member.replica();
        // A finished one-off task and an aborted task are not failures.
        replica.supervise_finite("an errand", tokio::spawn(async {}));
        let aborted = tokio::spawn(std::future::pending());
        aborted.abort();
        replica.supervise("what was aborted", aborted);
        replica.supervise(
            "a part",
            tokio::spawn(async move { assert!(!panics, "lost its way") }),
        );
        let reason = tokio::time::timeout(TEST_TIMEOUT, member.failed()).await;
        let reason = reason.expect("the member should fail");
        assert!(reason.starts_with(expected), "{reason}");
        member.shutdown().await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn graceful_shutdown_is_not_a_failure() {
    let directory = tempfile::tempdir().unwrap();
    let with_engine = Config {
        capacity: 1,
        ..config(directory.path(), &[])
    };
    let member = start(with_engine).await;
    until_leading(member.replica()).await;
    let replica = member.replica().clone();
    let failed = tokio::spawn(async move { replica.failed().await });
    member.shutdown().await.unwrap();
    assert!(!failed.is_finished());
    failed.abort();
}

#[tokio::test(flavor = "multi_thread")]
async fn member_removed_while_offline_cannot_rejoin() {
    let directories: Vec<_> = (0..3).map(|_| tempfile::tempdir().unwrap()).collect();
    let first = start(config(directories[0].path(), &[])).await;
    until_leading(first.replica()).await;
    let address = first.address().to_owned();
    let second = start(config(directories[1].path(), &[&address])).await;
    let third = start(config(directories[2].path(), &[&address])).await;
    until_voters(first.replica(), 3).await;
    third.replica().linearize().await.unwrap();
    let id = third.replica().member_id();
    third.shutdown().await.unwrap();
    first.replica().remove(id).await.unwrap();

    // The member is unaware of its removal, and announces its new address after the restart.
    let third = start(config(directories[2].path(), &[])).await;
    assert_eq!(third.replica().member_id(), id);
    let enlisted = first.replica().add_or_update_member(
        id,
        MemberNode {
            address: third.address().to_owned(),
            becomes_voter: true,
        },
        true,
    );
    assert_eq!(enlisted.await, Err(MembershipError::NoSuchMember(id)));
    // The member retries every 200 ms. Watch several attempts to confirm that it is not readmitted.
    let rejoined = async {
        while first.replica().membership().get_node(&id).is_none() {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    let watched = tokio::time::timeout(Duration::from_secs(2), rejoined).await;
    assert!(watched.is_err(), "the removed member rejoined");
    for member in [first, second, third] {
        member.shutdown().await.unwrap();
    }
}
