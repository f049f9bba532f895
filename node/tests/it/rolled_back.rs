//! Tests that a member refuses to run from a restored or duplicated data directory, and that no
//! acknowledged entry is lost.

use std::{fs, path::Path};

use crate::cluster::{config, propose, register, registered, start, until_leading, until_voters};
use anneal_node::{Config, Member, member::MemberError};
use anneal_proto::{
    log::v1::{LogId, Vote},
    peer::v1::{
        AdmitRequest, AppendRequest, admission_client::AdmissionClient, peer_client::PeerClient,
    },
};
use anneal_provider::Registry;
use anneal_statemachine::{command::CommandKind, level::NEWEST};
use anneal_test_support::{TEST_TIMEOUT, eventually_async, free_address};
use tempfile::TempDir;
use tonic::Code;

fn copy(from: &Path, to: &Path) {
    fs::create_dir_all(to).unwrap();
    for entry in fs::read_dir(from).unwrap() {
        let entry = entry.unwrap();
        let to = to.join(entry.file_name());
        if entry.file_type().unwrap().is_dir() {
            copy(&entry.path(), &to);
        } else {
            fs::copy(entry.path(), to).unwrap();
        }
    }
}

fn restore_directory(old: &Path, directory: &Path) {
    fs::remove_dir_all(directory).unwrap();
    copy(old, directory);
}

async fn start_error(config: Config) -> MemberError {
    let started = tokio::time::timeout(
        TEST_TIMEOUT,
        crate::cluster::try_start(config, Registry::empty()),
    )
    .await;
    started
        .expect("the start should return before the timeout")
        .err()
        .expect("the start should fail")
}

/// A three-member cluster with fixed addresses. `old` holds an outdated copy of the second member's
/// data directory.
struct StaleCopyFixture {
    directories: Vec<TempDir>,
    addresses: [String; 3],
    old: TempDir,
    members: Vec<Member>,
}

impl StaleCopyFixture {
    async fn new() -> Self {
        let mut fixture = Self {
            directories: (0..3).map(|_| tempfile::tempdir().unwrap()).collect(),
            addresses: [(); 3].map(|()| free_address()),
            old: tempfile::tempdir().unwrap(),
            members: Vec::new(),
        };
        for member in 0..3 {
            let join = fixture.addresses[..member].to_vec();
            let config = Config {
                join,
                ..fixture.config(member)
            };
            fixture.members.push(start(config).await);
            until_voters(fixture.members[0].replica(), member + 1).await;
        }
        fixture.members.remove(1).shutdown().await.unwrap();
        copy(fixture.directories[1].path(), fixture.old.path());
        let second = start(fixture.config(1)).await;
        until_caught_up(&second).await;
        fixture.members.insert(1, second);
        fixture
    }

    fn config(&self, member: usize) -> Config {
        Config {
            listen: Some(self.addresses[member].clone()),
            ..config(self.directories[member].path(), &[])
        }
    }

    /// Makes the second member lose an entry that it has acknowledged.
    ///
    /// Stops the third member, and commits an entry on the other two. Then stops the second member
    /// and replaces its data directory with an older copy. Returns the first member, which is still
    /// running.
    async fn roll_back(&mut self) -> Member {
        self.members.pop().unwrap().shutdown().await.unwrap();
        let (first, second) = (&self.members[0], &self.members[1]);
        propose(&[first, second], register(7, "acknowledged")).await;
        self.members.pop().unwrap().shutdown().await.unwrap();
        restore_directory(self.old.path(), self.directories[1].path());
        self.members.pop().unwrap()
    }

    /// Asserts that the acknowledged entry survived and that the two healthy members can still
    /// commit.
    async fn assert_no_data_loss(&self, first: Member, third: Member) {
        propose(&[&first, &third], register(8, "later")).await;
        for member in [&first, &third] {
            until_caught_up(member).await;
            assert!(registered(member.replica(), 7) && registered(member.replica(), 8));
        }
        first.shutdown().await.unwrap();
        third.shutdown().await.unwrap();
    }
}

async fn until_caught_up(member: &Member) {
    eventually_async("the member has caught up", async || {
        member.replica().linearize().await.ok()
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn member_with_restored_directory_refuses_to_start() {
    let mut fixture = StaleCopyFixture::new().await;
    let id = fixture.members[1].replica().member_id();
    let first = fixture.roll_back().await;
    let error = start_error(fixture.config(1)).await;
    assert!(matches!(error, MemberError::RolledBack(_)), "{error}");
    let advice = format!("`anneal cluster remove {id}`");
    assert!(error.to_string().contains(&advice), "{error}");
    let third = start(fixture.config(2)).await;
    fixture.assert_no_data_loss(first, third).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn restored_former_leader_is_detected_after_peer_restart() {
    let mut fixture = StaleCopyFixture::new().await;
    let second = fixture.members[1].replica().member_id();
    let moved = fixture.members[0].replica().transfer_leader(Some(second));
    moved.await.unwrap();
    until_leading(fixture.members[1].replica()).await;
    let first = fixture.roll_back().await;
    first.shutdown().await.unwrap();
    let first = start(fixture.config(0)).await;
    let error = start_error(fixture.config(1)).await;
    assert!(matches!(error, MemberError::RolledBack(_)), "{error}");
    let third = start(fixture.config(2)).await;
    fixture.assert_no_data_loss(first, third).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn restored_member_loses_no_data_when_it_starts_with_a_current_member() {
    let mut fixture = StaleCopyFixture::new().await;
    let first = fixture.roll_back().await;
    first.shutdown().await.unwrap();
    let second = Member::start(fixture.config(1), Registry::empty());
    let (first, second) = tokio::join!(start(fixture.config(0)), second);
    match second {
        Err(error) => assert!(matches!(error, MemberError::RolledBack(_)), "{error}"),
        Ok(second) => {
            let reason = tokio::select! {
                reason = second.failed() => reason,
                // The test also passes if the member catches up instead of failing. That can happen
                // on a slow machine, if a leader contacts the member before the member detects its
                // stale data.
                () = until_caught_up(&second) => "is missing writes that member".into(),
            };
            assert!(reason.contains("is missing writes that member"), "{reason}");
            second.shutdown().await.unwrap();
        }
    }
    let third = start(fixture.config(2)).await;
    fixture.assert_no_data_loss(first, third).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn member_stops_if_leader_contradicts_committed_entry() {
    let directory = tempfile::tempdir().unwrap();
    let member = start(config(directory.path(), &[])).await;
    until_leading(member.replica()).await;
    propose(&[&member], register(7, "acknowledged")).await;
    // Simulate a leader elected by members that have lost their logs. That leader has different
    // entries at indexes that this member has already committed.
    let (term, leader_id) = (member.replica().cluster().term + 10, 9);
    let request = AppendRequest {
        vote: Some(Vote {
            term,
            member_id: leader_id,
            committed: true,
        }),
        previous: Some(LogId {
            term,
            leader_id,
            index: 1,
        }),
        ..AppendRequest::default()
    };
    let requests = futures_util::stream::iter([request]);
    let requests = member.replica().addressee().address(requests);
    let endpoint = format!("http://{}", member.address());
    let mut client = PeerClient::connect(endpoint).await.unwrap();
    let _responses = client.append(requests).await;
    let failed = tokio::time::timeout(TEST_TIMEOUT, member.failed());
    let reason = failed.await.expect("the member stops");
    assert!(reason.contains("the leader's log conflicts"), "{reason}");
    assert!(registered(member.replica(), 7));
    member.shutdown().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn copy_is_rejected_while_original_keeps_running() {
    let mut fixture = StaleCopyFixture::new().await;
    // Restart the second member on a new address, which the stale copy of its data directory does
    // not record.
    fixture.members.remove(1).shutdown().await.unwrap();
    fixture.addresses[1] = free_address();
    let second = start(fixture.config(1)).await;
    until_caught_up(&second).await;
    fixture.members.insert(1, second);
    let (first, second) = (&fixture.members[0], &fixture.members[1]);
    eventually_async("the leader lists the new address", async || {
        let listed = first.replica().members().await;
        let mut listed = listed.iter();
        listed.find(|member| member.address == second.address())?;
        Some(())
    })
    .await;
    let term = first.replica().cluster().term;
    let error = start_error(config(fixture.old.path(), &[])).await;
    assert!(matches!(error, MemberError::RunsAlready(_)), "{error}");
    let id = second.replica().member_id();
    let expected = format!("member {id} is already running at {}", second.address());
    assert!(error.to_string().contains(&expected), "{error}");
    propose(&[first], register(7, "undisturbed")).await;
    second.replica().linearize().await.unwrap();
    assert!(registered(second.replica(), 7));
    assert_eq!(first.replica().cluster().term, term);
    for member in fixture.members {
        member.shutdown().await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn copy_of_single_member_is_rejected() {
    let (directory, duplicate) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let member = start(config(directory.path(), &[])).await;
    until_leading(member.replica()).await;
    let address = member.address().to_owned();
    member.shutdown().await.unwrap();
    copy(directory.path(), duplicate.path());
    let original = Config {
        listen: Some(address),
        ..config(directory.path(), &[])
    };
    let member = start(original).await;
    let error = start_error(config(duplicate.path(), &[])).await;
    assert!(matches!(error, MemberError::RunsAlready(_)), "{error}");
    member.shutdown().await.unwrap();
    // Once the original member has stopped, a member can start from the copied data directory.
    let moved = start(config(duplicate.path(), &[])).await;
    until_leading(moved.replica()).await;
    moved.shutdown().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn release_below_feature_level_is_not_admitted() {
    let directory = tempfile::tempdir().unwrap();
    let member = start(config(directory.path(), &[])).await;
    until_leading(member.replica()).await;
    propose(&[&member], CommandKind::FeatureLevel { level: NEWEST }).await;
    let endpoint = format!("http://{}", member.address());
    let mut client = AdmissionClient::connect(endpoint).await.unwrap();
    let request = |newest_level| AdmitRequest {
        address: "127.0.0.1:1".into(),
        newest_level,
        ..AdmitRequest::default()
    };
    let refused = client.admit(request(0)).await.unwrap_err();
    assert_eq!(refused.code(), Code::Unimplemented, "{refused}");
    assert!(
        refused.message().contains("install the release"),
        "{refused}"
    );
    client.admit(request(NEWEST + 1)).await.unwrap();
    member.shutdown().await.unwrap();
}
