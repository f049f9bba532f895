//! Members compare their states: one that differs ends and says so, and nobody else does, whatever happens to them.

use std::{collections::BTreeMap, path::Path};

use crate::cluster::{
    allocate, config, propose, register, small_log, start, until_leading, until_voters,
};
use anneal_node::{
    Member,
    codec::{self, key},
    replica::Replica,
    storage::state::StateStore,
};
use anneal_provider::Registry;
use anneal_statemachine::row::{RowKey, RowValue};
use anneal_test_support::{PATIENCE, eventually_async};

/// Members compare at multiples of this.
const EVERY: u64 = 256;

async fn three(directories: &[tempfile::TempDir]) -> Vec<Member> {
    let first = start(config(directories[0].path(), &[])).await;
    let address = first.address().to_owned();
    let mut members = vec![first];
    for directory in &directories[1..] {
        members.push(start(config(directory.path(), &[&address])).await);
    }
    until_voters(members[0].replica(), directories.len()).await;
    members
}

/// Proposes until the log has come past an index.
async fn past(index: u64, members: &[&Member]) {
    while members[0].replica().progress().1 <= index {
        propose(members, allocate()).await;
    }
}

/// Changes a row on disk, as a damaged disk or a wrong build would.
fn damage(directory: &Path) {
    let store = StateStore::open(&directory.join("state"), &key::FAMILIES).unwrap();
    let (family, key) = (key::family(&RowKey::Cluster), key::encode(&RowKey::Cluster));
    let bytes = store.get(family, &key).unwrap().expect("it is there");
    let RowValue::Cluster(mut row) = codec::decode_row(&RowKey::Cluster, bytes.into()).unwrap()
    else {
        panic!("it is another row");
    };
    row.last_member += 1000;
    let mut batch = store.batch();
    batch.put(family, key, codec::encode_row(&RowValue::Cluster(row)));
    batch.write(&store.position().unwrap()).unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_whose_state_differs_ends_and_says_how_to_replace_it() {
    let directories: Vec<_> = (0..3).map(|_| tempfile::tempdir().unwrap()).collect();
    let mut members = three(&directories).await;
    let third = members.pop().expect("there are three");
    propose(&[&members[0], &members[1]], allocate()).await;
    third.replica().linearize().await.unwrap();
    let id = third.replica().member_id();
    third.shutdown().await.unwrap();
    damage(directories[2].path());
    let third = start(config(directories[2].path(), &[])).await;

    let rest: Vec<&Member> = members.iter().collect();
    past(2 * EVERY, &rest).await;
    let why = tokio::time::timeout(PATIENCE, third.failed()).await;
    let why = why.expect("it notices");
    assert!(why.contains("differs from that of the others"), "{why}");
    assert!(
        why.contains(&format!("anneal cluster remove {id}")),
        "{why}"
    );
    drop(third);
    for member in &members {
        eventually_async("the others know which one it was", async || {
            let differing = member.replica().differing();
            (differing.keys().eq([&id])).then_some(())
        })
        .await;
    }
    let again =
        crate::cluster::try_start(config(directories[2].path(), &[]), Registry::empty()).await;
    let refused = again
        .err()
        .expect("it would go on from the same rows")
        .to_string();
    assert!(refused.contains("not to be used again"), "{refused}");
    for member in members {
        member.shutdown().await.unwrap();
    }
}

/// The newest digest that two members have at one index; they are the same wherever both have one.
fn common(one: &Replica, other: &Replica) -> Option<u64> {
    let other: BTreeMap<u64, u64> = other.digests();
    let both = one.digests().into_iter().filter_map(|(index, digest)| {
        assert_eq!(digest, *other.get(&index)?, "at entry {index}");
        Some(index)
    });
    both.max()
}

async fn until_compared(members: &[&Member], from: u64) {
    for member in &members[1..] {
        eventually_async("both have a digest of the same entry", async || {
            let newest = common(members[0].replica(), member.replica())?;
            (newest >= from).then_some(())
        })
        .await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn states_are_the_same_through_restarts_checkpoints_and_leaders() {
    let directories: Vec<_> = (0..3).map(|_| tempfile::tempdir().unwrap()).collect();
    let small = |at: usize, join: &[&str]| {
        let mut config = config(directories[at].path(), join);
        config.replica.limits = small_log();
        config
    };
    let first = start(small(0, &[])).await;
    until_leading(first.replica()).await;
    let address = first.address().to_owned();
    let second = start(small(1, &[&address])).await;
    until_voters(first.replica(), 2).await;
    for engine in 0..EVERY {
        propose(&[&first, &second], register(engine, "before")).await;
    }
    until_compared(&[&first, &second], EVERY).await;

    eventually_async("the log is purged", async || {
        (first.replica().cluster().purged_index > EVERY / 2).then_some(())
    })
    .await;

    // It is given a checkpoint, and the digest with it.
    let third = start(small(2, &[&address])).await;
    until_voters(first.replica(), 3).await;
    assert!(third.replica().cluster().checkpoint_index > 0);
    past(2 * EVERY, &[&first, &second, &third]).await;
    until_compared(&[&first, &second, &third], 2 * EVERY).await;

    // Another leads, and the first comes back.
    first.shutdown().await.unwrap();
    past(3 * EVERY, &[&second, &third]).await;
    let first = start(small(0, &[])).await;
    past(4 * EVERY, &[&second, &third, &first]).await;
    until_compared(&[&second, &third, &first], 4 * EVERY).await;
    for member in [&first, &second, &third] {
        assert!(member.replica().differing().is_empty());
        member.replica().linearize().await.expect("it lives");
    }
    for member in [third, second, first] {
        member.shutdown().await.unwrap();
    }
}
