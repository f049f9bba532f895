//! Tests for raising the cluster's feature level and rejecting incompatible releases.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    path::Path,
    time::Duration,
};

use anneal_client::Client;
use anneal_node::{
    Config, Member,
    codec::{self, key},
    member::KeySource,
    replica::{
        RaiseError,
        types::{Entry, EntryPayload, LeadershipId, LogId, MemberNode, Membership, Proposal},
    },
    storage::{
        directory::DataDirectory,
        log::LogStore,
        state::{AppliedPosition, StateStore},
    },
};
use anneal_proto::{
    log::v1::Identity,
    peer::v1::{AdmitRequest, admission_client::AdmissionClient},
    v1::{MembersRequest, cluster_client::ClusterClient},
};
use anneal_provider::Registry;
use anneal_statemachine::{
    command::{Command, CommandKind, Settings, Stamp},
    level::{NEWEST, OLDEST_LIVE},
};
use anneal_test_support::{eventually_async, free_address};
use openraft::storage::RaftLogStorageExt;
use tempfile::TempDir;

use crate::cluster::{
    allocate, config, propose, register, registered, start, until_leading, until_voters,
};
use crate::web::{send, status};

/// The stopped voters of a cluster that an earlier release has created.
struct OldCluster {
    directories: Vec<TempDir>,
    addresses: Vec<String>,
}

impl OldCluster {
    /// Writes a data directory for each voter. Its log sets `level`, and no member has applied it.
    async fn new(voters: u64, level: u32) -> Self {
        let addresses: Vec<_> = (0..voters).map(|_| free_address()).collect();
        let nodes = (1..).zip(&addresses).map(|(id, address)| {
            let node = MemberNode {
                address: address.clone(),
                becomes_voter: true,
            };
            (id, node)
        });
        let nodes: BTreeMap<u64, _> = nodes.collect();
        let membership = Membership::new(vec![BTreeSet::from_iter(1..=voters)], nodes).unwrap();
        let mut payloads = vec![EntryPayload::Membership(membership)];
        if level > 0 {
            let command = codec::encode_command(&Command {
                stamp: Stamp {
                    state_ms: 0,
                    wall_ms: 0,
                },
                kind: CommandKind::FeatureLevel { level },
            });
            payloads.push(EntryPayload::Normal(Proposal { command }));
        }

        let mut directories = Vec::new();
        for member_id in 1..=voters {
            let directory = tempfile::tempdir().unwrap();
            write_directory(directory.path(), member_id, level, &payloads).await;
            directories.push(directory);
        }
        Self {
            directories,
            addresses,
        }
    }

    /// Returns the configuration of a member, with automatic upgrades disabled.
    fn config(&self, at: usize) -> Config {
        Config {
            listen: Some(self.addresses[at].clone()),
            raise_level_after: None,
            ..config(self.directories[at].path(), &[])
        }
    }

    /// Returns the lowest level that a release must support to open a member's directory.
    fn directory_level(&self, at: usize) -> u32 {
        let format: u32 = format(self.directories[at].path()).trim().parse().unwrap();
        format - 1
    }
}

async fn write_directory(path: &Path, member_id: u64, level: u32, payloads: &[EntryPayload]) {
    let directory = DataDirectory::open(path).unwrap();
    directory.format_marker().raise(level).unwrap();
    let mut log = LogStore::open(&directory.log(), 1 << 20).unwrap();
    log.set_identity(&Identity {
        cluster_id: "5ca1ab1e".into(),
        member_id,
        founder: member_id == 1,
        becomes_voter: true,
        ..Identity::default()
    })
    .unwrap();
    let leader = LeadershipId {
        term: 0,
        node_id: 0,
    };
    let entries = (0..).zip(payloads).map(|(index, payload)| Entry {
        log_id: LogId::new(leader, index),
        payload: payload.clone(),
    });
    log.blocking_append(entries.collect::<Vec<_>>())
        .await
        .unwrap();
}

fn format(directory: &Path) -> String {
    fs::read_to_string(directory.join("VERSION")).unwrap()
}

fn level(member: &Member) -> u32 {
    member
        .replica()
        .read(anneal_statemachine::StateMachine::feature_level)
}

async fn get(member: &Member, path: &str) -> String {
    let host = format!("Host: {}", member.address());
    send(member.address(), &format!("GET {path}"), &[&host]).await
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
    let cluster = OldCluster::new(1, 0).await;
    let mut custom = cluster.config(0);
    custom.settings = custom_settings();
    let member = start(custom).await;
    until_leading(member.replica()).await;
    let settings = member.replica().read(|state| state.settings().clone());
    assert_eq!(
        (settings.items_per_entry, settings.tells_per_entry),
        (500, 2_500)
    );
    member.shutdown().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn leader_of_every_old_level_raises_it_before_it_leads() {
    for old in 0..OLDEST_LIVE {
        let cluster = OldCluster::new(1, old).await;
        let member = start(cluster.config(0)).await;
        until_leading(member.replica()).await;
        assert_eq!(level(&member), OLDEST_LIVE, "from level {old}");
        // The operator can still go back to the release of that level.
        assert_eq!(cluster.directory_level(0), OLDEST_LIVE);
        member.shutdown().await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn old_cluster_serves_nothing_until_a_quorum_raises_its_level() {
    let old = OLDEST_LIVE - 1;
    let cluster = OldCluster::new(3, old).await;
    let with_engine = |at| Config {
        capacity: 1,
        ..cluster.config(at)
    };
    let first = start(with_engine(0)).await;
    let refused = get(&first, "/v1/default/stacks").await;
    assert_eq!(status(&refused), "503", "{refused}");
    assert!(refused.contains("start a majority"), "{refused}");
    assert_eq!(status(&get(&first, "/livez").await), "200");
    assert_eq!(status(&get(&first, "/readyz").await), "503");
    // The operator needs this view to choose the survivor of a lost quorum.
    let endpoint = format!("http://{}", first.address());
    let mut operator = ClusterClient::connect(endpoint).await.unwrap();
    let local = MembersRequest { local: true };
    let listed = operator.members(local).await.unwrap().into_inner();
    assert_eq!(listed.members.len(), 3);
    eventually_async("the member raises an alarm", async || {
        let alarms = first.replica().alarms().all();
        alarms.iter().any(|alarm| alarm.name == "level_too_low")
    })
    .await;
    // Without a quorum, the operator can still go back to the old release.
    assert_eq!(cluster.directory_level(0), old);

    // The third member stays down.
    let second = start(with_engine(1)).await;
    for member in [&first, &second] {
        eventually_async("the member serves, and has an engine", async || {
            let id = member.replica().member_id();
            let has_engine = member.replica().read(|state| state.engine(id).is_some());
            let listed = get(member, "/v1/default/stacks").await;
            (has_engine && status(&listed) == "200")
                .then_some(())
                .ok_or(listed)
        })
        .await;
        assert_eq!(level(member), OLDEST_LIVE);
    }
    // The next level still needs every member.
    let client = Client::connect(first.address()).unwrap();
    let error = client.upgrade().await.unwrap_err().to_string();
    assert!(error.contains("is unreachable"), "{error}");

    let third = start(with_engine(2)).await;
    eventually_async("the late member catches up", async || {
        (level(&third) == OLDEST_LIVE).then_some(())
    })
    .await;
    for member in [third, second, first] {
        member.shutdown().await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn old_cluster_refuses_a_release_below_the_oldest_live_level() {
    let cluster = OldCluster::new(3, 0).await;
    let member = start(cluster.config(0)).await;
    let endpoint = format!("http://{}", member.address());
    let mut client = AdmissionClient::connect(endpoint).await.unwrap();
    let request = |newest_level| AdmitRequest {
        address: "127.0.0.1:1".into(),
        newest_level,
        ..AdmitRequest::default()
    };
    let refused = client.admit(request(OLDEST_LIVE - 1)).await.unwrap_err();
    assert!(
        refused.message().contains("install the release"),
        "{refused}"
    );
    // A newer release only lacks a leader.
    let waiting = client.admit(request(OLDEST_LIVE)).await.unwrap_err();
    assert_eq!(waiting.code(), tonic::Code::Unavailable, "{waiting}");
    member.shutdown().await.unwrap();
}

/// The other members must remain able to return to the previous release.
#[tokio::test(flavor = "multi_thread")]
async fn encryption_does_not_raise_the_feature_level() {
    let cluster = OldCluster::new(1, OLDEST_LIVE).await;
    for _ in 0..2 {
        let mut encrypted = cluster.config(0);
        encrypted.encryption = Some(KeySource::Text("k".repeat(32)));
        let member = start(encrypted).await;
        until_leading(member.replica()).await;
        propose(&[&member], allocate()).await;
        // The level stays only because the member is configured for manual upgrades.
        assert_eq!(member.replica().next_level().await, Ok(NEWEST));
        assert_eq!(level(&member), OLDEST_LIVE);
        assert_eq!(cluster.directory_level(0), OLDEST_LIVE);
        member.shutdown().await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn level_is_raised_only_when_all_members_support_it() {
    let cluster = OldCluster::new(1, OLDEST_LIVE).await;
    let first = start(cluster.config(0)).await;
    until_leading(first.replica()).await;
    let directories: Vec<_> = (0..2).map(|_| tempfile::tempdir().unwrap()).collect();
    let joining = |at: usize| Config {
        raise_level_after: None,
        ..config(directories[at].path(), &[first.address()])
    };
    let second = start(joining(0)).await;
    let third = start(joining(1)).await;
    until_voters(first.replica(), 3).await;
    propose(&[&first], register(1, "before")).await;
    let id = third.replica().member_id();
    third.shutdown().await.unwrap();

    // A stopped member blocks the upgrade, because it could restart with any release.
    let held_back = eventually_async("the stopped member blocks the upgrade", async || {
        // On a busy machine, a running member can also miss the deadline of an attempt.
        first.replica().raise_level().await.err().filter(|error| {
            matches!(error, RaiseError::HeldBack { holding_back, .. } if holding_back.len() == 1)
        })
    })
    .await;
    let RaiseError::HeldBack { holding_back, .. } = &held_back else {
        panic!("{held_back}");
    };
    let ids: Vec<_> = holding_back.iter().map(|member| member.id).collect();
    assert_eq!(ids, [id]);
    assert!(
        held_back.to_string().contains("is unreachable"),
        "{held_back}"
    );
    assert_eq!(level(&first), OLDEST_LIVE);
    assert_eq!(cluster.directory_level(0), OLDEST_LIVE);

    let third = start(joining(1)).await;
    let raised = eventually_async("all members answer", async || {
        first.replica().raise_level().await.ok()
    })
    .await;
    assert_eq!(raised, NEWEST);
    assert_eq!(
        first.replica().raise_level().await,
        Ok(NEWEST),
        "raising the level again should succeed"
    );
    let directories = cluster.directories.iter().chain(&directories);
    for (member, directory) in [&first, &second, &third].into_iter().zip(directories) {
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
async fn leader_raises_level_automatically_after_delay() {
    let cluster = OldCluster::new(1, OLDEST_LIVE).await;
    let mut soon = cluster.config(0);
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
    let cluster = OldCluster::new(1, 0).await;
    let mut embedded = cluster.config(0);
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
