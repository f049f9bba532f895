//! Tests for raising the cluster's feature level and rejecting incompatible releases.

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
        state::{AppliedPosition, StateStore},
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

/// Writes the data directory that the first release leaves after bootstrapping a cluster.
pub(crate) async fn bootstrap_as_first_release(directory: &Path) {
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

/// Returns a configuration that disables automatic feature level upgrades.
pub(crate) fn manual_upgrade_config(directory: &Path, join: &[&str]) -> Config {
    Config {
        raise_level_after: None,
        ..config(directory, join)
    }
}

fn custom_settings() -> Settings {
    Settings {
        items_per_entry: 7,
        tells_per_entry: 9,
        ..Settings::default()
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn bootstrap_settings_apply_to_all_members() {
    let directories: Vec<_> = (0..2).map(|_| tempfile::tempdir().unwrap()).collect();
    let mut bootstrap = config(directories[0].path(), &[]);
    bootstrap.settings = custom_settings();
    let first = start(bootstrap).await;
    assert_eq!(level(&first), NEWEST);
    assert_eq!(format(directories[0].path()), format!("{}\n", NEWEST + 1));
    let settings = |member: &Member| member.replica().read(|state| state.settings().clone());
    assert_eq!(settings(&first), custom_settings());

    // The second member has default settings, which must be ignored when joining.
    let second = start(config(directories[1].path(), &[first.address()])).await;
    until_voters(first.replica(), 2).await;
    second.replica().linearize().await.unwrap();
    assert_eq!(settings(&second), custom_settings());
    assert_eq!(format(directories[1].path()), format!("{}\n", NEWEST + 1));
    second.shutdown().await.unwrap();
    first.shutdown().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn log_without_settings_uses_first_release_defaults() {
    let directory = tempfile::tempdir().unwrap();
    bootstrap_as_first_release(directory.path()).await;
    let mut custom = manual_upgrade_config(directory.path(), &[]);
    custom.settings = custom_settings();
    let member = start(custom).await;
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

/// Enabling encryption on a member must not raise the cluster's feature level. The other members
/// must remain able to return to an older release.
#[tokio::test(flavor = "multi_thread")]
async fn encryption_raises_directory_version_but_not_feature_level() {
    let directory = tempfile::tempdir().unwrap();
    bootstrap_as_first_release(directory.path()).await;
    for _ in 0..2 {
        let mut encrypted = manual_upgrade_config(directory.path(), &[]);
        encrypted.encryption = Some(KeySource::Text("k".repeat(32)));
        let member = start(encrypted).await;
        until_leading(member.replica()).await;
        propose(&[&member], allocate()).await;
        // The cluster could move to the newest feature level. The level stays at 0 only because the
        // member is configured for manual upgrades.
        assert_eq!(member.replica().next_level().await, Ok(NEWEST));
        assert_eq!(
            (level(&member), format(directory.path()).as_str()),
            (0, "2\n")
        );
        member.shutdown().await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn level_is_raised_only_when_all_members_support_it() {
    let directories: Vec<_> = (0..3).map(|_| tempfile::tempdir().unwrap()).collect();
    bootstrap_as_first_release(directories[0].path()).await;
    let first = start(manual_upgrade_config(directories[0].path(), &[])).await;
    until_leading(first.replica()).await;
    let address = first.address().to_owned();
    let second = start(manual_upgrade_config(directories[1].path(), &[&address])).await;
    let third = start(manual_upgrade_config(directories[2].path(), &[&address])).await;
    until_voters(first.replica(), 3).await;
    propose(&[&first], register(1, "before")).await;
    let id = third.replica().member_id();
    third.shutdown().await.unwrap();

    // A stopped member blocks the upgrade, because it could restart with any release.
    let held_back = eventually_async("the stopped member blocks the upgrade", async || {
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
        held_back.to_string().contains("is unreachable"),
        "{held_back}"
    );
    assert_eq!(
        (level(&first), format(directories[0].path()).as_str()),
        (0, "1\n")
    );

    let third = start(manual_upgrade_config(directories[2].path(), &[])).await;
    eventually_async("all members are reachable", async || {
        first.replica().next_level().await.ok()
    })
    .await;
    assert_eq!(first.replica().raise_level().await, Ok(NEWEST));
    assert_eq!(
        first.replica().raise_level().await,
        Ok(NEWEST),
        "raising the level again should succeed"
    );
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
async fn command_above_feature_level_is_not_proposed() {
    let directory = tempfile::tempdir().unwrap();
    bootstrap_as_first_release(directory.path()).await;
    let member = start(manual_upgrade_config(directory.path(), &[])).await;
    until_leading(member.replica()).await;
    let import = || CommandKind::Import {
        request: RequestId(uuid::Uuid::now_v7().into_bytes()),
        stack: StackId(1),
        items: Vec::new(),
    };
    // Commands that the first release supports are accepted.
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

    // The command that raises the feature level is not rejected at level 0, because even the first
    // release supports that command.
    eventually_async("the level is raised", async || {
        member.replica().raise_level().await.ok()
    })
    .await;
    assert_eq!(propose(&[&member], import()).await, Outcome::Accepted);
    member.shutdown().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn leader_raises_level_automatically_after_delay() {
    let directory = tempfile::tempdir().unwrap();
    bootstrap_as_first_release(directory.path()).await;
    let mut soon = config(directory.path(), &[]);
    soon.raise_level_after = Some(Duration::from_millis(300));
    let member = start(soon).await;
    eventually_async("the cluster has the newest level", async || {
        (level(&member) == NEWEST).then_some(())
    })
    .await;
    member.shutdown().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn embedded_member_raises_level_immediately() {
    let directory = tempfile::tempdir().unwrap();
    bootstrap_as_first_release(directory.path()).await;
    let mut embedded = manual_upgrade_config(directory.path(), &[]);
    embedded.listen = None;
    let member = start(embedded).await;
    eventually_async("the cluster has the newest level", async || {
        (level(&member) == NEWEST).then_some(())
    })
    .await;
    member.shutdown().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn state_with_unknown_level_is_not_opened() {
    let directory = tempfile::tempdir().unwrap();
    let member = start(config(directory.path(), &[])).await;
    member.shutdown().await.unwrap();
    let store = StateStore::open(&directory.path().join("state"), &key::FAMILIES).unwrap();
    let position = AppliedPosition {
        level: NEWEST + 1,
        ..store.position().unwrap()
    };
    store.batch().write(&position).unwrap();
    drop(store);
    let started = crate::cluster::try_start(config(directory.path(), &[]), Registry::empty()).await;
    let error = started
        .err()
        .expect("the start should fail on an unknown level")
        .to_string();
    assert!(error.contains("install the release"), "{error}");
}
