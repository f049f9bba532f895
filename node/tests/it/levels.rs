//! A cluster's feature level: who gets it when, and who is kept out.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    path::Path,
    time::Duration,
};

use crate::cluster::{
    allocate, config, propose, register, registered, start, until_leading, until_voters,
};
use anneal_node::{
    Config, Member,
    codec::key,
    member::KeySource,
    replica::{
        ProposeError, RaiseError,
        types::{Entry, EntryPayload, LeadershipId, LogId, MemberNode, Membership},
    },
    storage::{
        directory::DataDirectory,
        log::LogStore,
        state::{Position, StateStore},
    },
};
use anneal_proto::log::v1::Identity;
use anneal_provider::Registry;
use anneal_statemachine::{
    command::{CommandKind, Settings},
    id::{RequestId, StackId},
    level::NEWEST,
    outcome::Outcome,
};
use anneal_test_support::eventually_async;
use openraft::storage::RaftLogStorageExt;

/// What the first release leaves of a cluster that it has just founded.
async fn founded_by_first_release(directory: &Path) {
    let directory = DataDirectory::open(directory).unwrap();
    let mut log = LogStore::open(&directory.log(), 1 << 20).unwrap();
    log.set_identity(&Identity {
        cluster_id: "5ca1ab1e".into(),
        member_id: 1,
        founder: true,
        becomes_voter: true,
        ..Identity::default()
    })
    .unwrap();
    let node = MemberNode {
        address: "127.0.0.1:1".into(),
        becomes_voter: true,
    };
    let nodes = BTreeMap::from([(1, node)]);
    let membership = Membership::new(vec![BTreeSet::from([1])], nodes).unwrap();
    let entry = Entry {
        log_id: LogId::new(
            LeadershipId {
                term: 0,
                node_id: 0,
            },
            0,
        ),
        payload: EntryPayload::Membership(membership),
    };
    log.blocking_append([entry]).await.unwrap();
}

fn format(directory: &Path) -> String {
    fs::read_to_string(directory.join("VERSION")).unwrap()
}

fn level(member: &Member) -> u32 {
    member
        .replica()
        .read(anneal_statemachine::StateMachine::feature_level)
}

/// Only a person raises the level.
fn by_hand(directory: &Path, join: &[&str]) -> Config {
    Config {
        raise_level_after: None,
        ..config(directory, join)
    }
}

fn other_settings() -> Settings {
    Settings {
        items_per_entry: 7,
        tells_per_entry: 9,
        ..Settings::default()
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn who_founds_a_cluster_says_all_settings_and_everybody_goes_by_them() {
    let directories: Vec<_> = (0..2).map(|_| tempfile::tempdir().unwrap()).collect();
    let mut founding = config(directories[0].path(), &[]);
    founding.settings = other_settings();
    let first = start(founding).await;
    assert_eq!(level(&first), NEWEST);
    assert_eq!(format(directories[0].path()), format!("{}\n", NEWEST + 1));
    let settings = |member: &Member| member.replica().read(|state| state.settings().clone());
    assert_eq!(settings(&first), other_settings());

    // It would found one with other settings.
    let second = start(config(directories[1].path(), &[first.address()])).await;
    until_voters(first.replica(), 2).await;
    second.replica().linearize().await.unwrap();
    assert_eq!(settings(&second), other_settings());
    assert_eq!(format(directories[1].path()), format!("{}\n", NEWEST + 1));
    second.shutdown().await.unwrap();
    first.shutdown().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_log_that_says_no_settings_means_what_it_ever_did() {
    let directory = tempfile::tempdir().unwrap();
    founded_by_first_release(directory.path()).await;
    let mut told_others = by_hand(directory.path(), &[]);
    told_others.settings = other_settings();
    let member = start(told_others).await;
    until_leading(member.replica()).await;
    propose(&[&member], allocate()).await;
    let settings = member.replica().read(|state| state.settings().clone());
    assert_eq!(
        (settings.items_per_entry, settings.tells_per_entry),
        (500, 2_500)
    );
    assert_eq!(
        (level(&member), format(directory.path()).as_str()),
        (0, "1\n")
    );
    member.shutdown().await.unwrap();
}

/// The other members may still go back to an older release.
#[tokio::test(flavor = "multi_thread")]
async fn encryption_keeps_older_releases_out_of_its_directory_and_raises_no_cluster() {
    let directory = tempfile::tempdir().unwrap();
    founded_by_first_release(directory.path()).await;
    for _ in 0..2 {
        let mut encrypted = by_hand(directory.path(), &[]);
        encrypted.encryption = Some(KeySource::Text("k".repeat(32)));
        let member = start(encrypted).await;
        until_leading(member.replica()).await;
        propose(&[&member], allocate()).await;
        // Else it would be raised at once.
        assert_eq!(member.replica().next_level().await, Ok(NEWEST));
        assert_eq!(
            (level(&member), format(directory.path()).as_str()),
            (0, "2\n")
        );
        member.shutdown().await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cluster_is_raised_when_every_member_knows_more() {
    let directories: Vec<_> = (0..3).map(|_| tempfile::tempdir().unwrap()).collect();
    founded_by_first_release(directories[0].path()).await;
    let first = start(by_hand(directories[0].path(), &[])).await;
    until_leading(first.replica()).await;
    let address = first.address().to_owned();
    let second = start(by_hand(directories[1].path(), &[&address])).await;
    let third = start(by_hand(directories[2].path(), &[&address])).await;
    until_voters(first.replica(), 3).await;
    propose(&[&first], register(1, "before")).await;
    let id = third.replica().member_id();
    third.shutdown().await.unwrap();

    // As what it will come back nobody knows.
    let held_back = eventually_async("the one that is down is noticed", async || {
        first.replica().raise_level().await.err()
    })
    .await;
    let RaiseError::HeldBack { holding_back, .. } = &held_back else {
        panic!("{held_back}");
    };
    assert_eq!(
        holding_back
            .iter()
            .map(|member| member.id)
            .collect::<Vec<_>>(),
        [id]
    );
    assert!(
        held_back.to_string().contains("does not answer"),
        "{held_back}"
    );
    assert_eq!(
        (level(&first), format(directories[0].path()).as_str()),
        (0, "1\n")
    );

    let third = start(by_hand(directories[2].path(), &[])).await;
    eventually_async("all are there", async || {
        first.replica().next_level().await.ok()
    })
    .await;
    assert_eq!(first.replica().raise_level().await, Ok(NEWEST));
    assert_eq!(first.replica().raise_level().await, Ok(NEWEST), "it has it");
    for (member, directory) in [&first, &second, &third].into_iter().zip(&directories) {
        member.replica().linearize().await.unwrap();
        assert_eq!(level(member), NEWEST);
        assert_eq!(format(directory.path()), format!("{}\n", NEWEST + 1));
        assert!(registered(member.replica(), 1));
    }
    for member in [third, second, first] {
        member.shutdown().await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_command_that_an_earlier_release_cannot_read_is_not_proposed() {
    let directory = tempfile::tempdir().unwrap();
    founded_by_first_release(directory.path()).await;
    let member = start(by_hand(directory.path(), &[])).await;
    until_leading(member.replica()).await;
    let import = || CommandKind::Import {
        request: RequestId(uuid::Uuid::now_v7().into_bytes()),
        stack: StackId(1),
        items: Vec::new(),
    };
    // What the first release knows is taken.
    propose(&[&member], allocate()).await;
    let refused = member.replica().propose(import()).await.unwrap_err();
    assert_eq!(
        refused,
        ProposeError::LevelTooLow {
            kind: "import",
            needed: 1,
            present: 0
        }
    );
    let text = refused.to_string();
    assert!(text.contains("anneal cluster upgrade"), "{text}");

    // The level itself is raised by a command, which the first release knows too.
    eventually_async("the level is raised", async || {
        member.replica().raise_level().await.ok()
    })
    .await;
    assert_eq!(propose(&[&member], import()).await, Outcome::Taken);
    member.shutdown().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_raises_the_level_by_itself_after_a_while() {
    let directory = tempfile::tempdir().unwrap();
    founded_by_first_release(directory.path()).await;
    let mut soon = config(directory.path(), &[]);
    soon.raise_level_after = Some(Duration::from_millis(300));
    let member = start(soon).await;
    eventually_async("it has the newest level", async || {
        (level(&member) == NEWEST).then_some(())
    })
    .await;
    member.shutdown().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn alone_and_without_a_listener_it_has_the_newest_level_at_once() {
    let directory = tempfile::tempdir().unwrap();
    founded_by_first_release(directory.path()).await;
    let mut embedded = by_hand(directory.path(), &[]);
    embedded.listen = None;
    let member = start(embedded).await;
    eventually_async("it has the newest level", async || {
        (level(&member) == NEWEST).then_some(())
    })
    .await;
    member.shutdown().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn rows_of_a_level_that_is_not_known_are_not_opened() {
    let directory = tempfile::tempdir().unwrap();
    let member = start(config(directory.path(), &[])).await;
    member.shutdown().await.unwrap();
    let store = StateStore::open(&directory.path().join("state"), &key::FAMILIES).unwrap();
    let position = Position {
        level: NEWEST + 1,
        ..store.position().unwrap()
    };
    store.batch().write(&position).unwrap();
    drop(store);
    let started = crate::cluster::try_start(config(directory.path(), &[]), Registry::empty()).await;
    let error = started.err().expect("it is too old").to_string();
    assert!(error.contains("install the release"), "{error}");
}
