//! Tests that acknowledged writes survive a power failure at any point.
//!
//! RocksDB is configured to buffer unflushed data in process memory, so the files always hold
//! exactly the data that would survive a power failure. The tests copy the files and open the copy.

use std::{collections::BTreeMap, fs, io, path::Path};

use anneal_proto::peer::v1::Roster;
use openraft::{
    EntryPayload,
    storage::{IOFlushed, RaftLogReader, RaftLogStorage},
    type_config::TypeConfigExt,
};
use tempfile::TempDir;

use super::LogStore;
use crate::types::{Entry, LeadershipId, LogId, TypeConfig, Vote};

const CACHE_BYTES: usize = 1 << 10;

fn id(index: u64) -> LogId {
    LogId::new(
        LeadershipId {
            term: 1,
            node_id: 1,
        },
        index,
    )
}

fn entry(index: u64) -> Entry {
    Entry {
        log_id: id(index),
        payload: EntryPayload::Blank,
    }
}

fn open(directory: &Path) -> LogStore {
    LogStore::open_with(directory, CACHE_BYTES, |options| {
        options.set_manual_wal_flush(true);
    })
    .expect("an undamaged log should open")
}

/// Simulates a power failure by copying the log's files and opening the copy.
fn after_power_failure(directory: &Path) -> (TempDir, LogStore) {
    let recovered = tempfile::tempdir().unwrap();
    for file in fs::read_dir(directory).unwrap() {
        let file = file.unwrap();
        fs::copy(file.path(), recovered.path().join(file.file_name())).unwrap();
    }
    let log = open(recovered.path());
    (recovered, log)
}

async fn append(log: &mut LogStore, entries: impl IntoIterator<Item = u64>) {
    let (sender, flushed) = TypeConfig::oneshot::<io::Result<()>>();
    let entries: Vec<Entry> = entries.into_iter().map(entry).collect();
    log.append(entries, IOFlushed::signal(sender))
        .await
        .unwrap();
    flushed
        .await
        .expect("the writer should acknowledge the append")
        .unwrap();
}

#[tokio::test]
async fn acknowledged_entries_survive_power_failure() {
    let directory = tempfile::tempdir().unwrap();
    let mut log = open(directory.path());
    for index in 0..8 {
        append(&mut log, [index]).await;
        let (_found, mut recovered) = after_power_failure(directory.path());
        let state = recovered.get_log_state().await.unwrap();
        assert_eq!(state.last_log_id, Some(id(index)));
    }
}

#[tokio::test]
async fn saved_vote_survives_power_failure() {
    let directory = tempfile::tempdir().unwrap();
    let mut log = open(directory.path());
    for term in 1..=3 {
        let vote = Vote::new(term, 1);
        log.save_vote(&vote).await.unwrap();
        let (_found, mut recovered) = after_power_failure(directory.path());
        assert_eq!(recovered.read_vote().await.unwrap(), Some(vote));
    }
}

/// The vote history records the latest term in which each peer was a candidate or leader. A peer
/// that later reports a lower term has had its files rolled back. That check works only if the
/// history is durable.
#[tokio::test]
async fn vote_history_survives_later_votes_and_power_failure() {
    let directory = tempfile::tempdir().unwrap();
    let mut log = open(directory.path());
    let votes = [Vote::new(2, 7), Vote::new(3, 8), Vote::new(4, 8)];
    for vote in votes {
        log.save_vote(&vote).await.unwrap();
    }
    let history = BTreeMap::from([(7, 2), (8, 4)]);
    assert_eq!(log.vote_history(), history);
    let (files, mut recovered) = after_power_failure(directory.path());
    assert_eq!(recovered.vote_history(), history);
    recovered.retain_vote_history(|member| member == 8);
    recovered.save_vote(&Vote::new(5, 9)).await.unwrap();
    drop(recovered);
    let recovered = open(files.path());
    assert_eq!(recovered.vote_history(), BTreeMap::from([(8, 4), (9, 5)]));
}

/// Truncating the log must also lower the watermark, which is the stored index of the last
/// acknowledged entry. Otherwise the removed entries would look like data loss and prevent the
/// member from starting.
#[tokio::test]
async fn truncation_survives_power_failure_without_tripping_watermark() {
    let directory = tempfile::tempdir().unwrap();
    let mut log = open(directory.path());
    append(&mut log, 0..=6).await;
    log.truncate_after(Some(id(3))).await.unwrap();
    let (_found, mut recovered) = after_power_failure(directory.path());
    let last = recovered.get_log_state().await.unwrap().last_log_id;
    assert_eq!(last, Some(id(3)));
    append(&mut log, 4..=5).await;
    let (_found, mut recovered) = after_power_failure(directory.path());
    let last = recovered.get_log_state().await.unwrap().last_log_id;
    assert_eq!(last, Some(id(5)), "the truncated entries must not reappear");
}

#[tokio::test]
async fn queued_roster_does_not_overwrite_newer_roster() {
    let directory = tempfile::tempdir().unwrap();
    let log = open(directory.path());
    let roster = |member_id| Roster {
        member_id,
        ..Roster::default()
    };
    for earlier in 1..1_000 {
        log.queue_roster(&roster(earlier)).unwrap();
    }
    log.set_roster(&roster(1_000)).await.unwrap();
    let (_files, recovered) = after_power_failure(directory.path());
    assert_eq!(recovered.roster().unwrap(), Some(roster(1_000)));
    drop(log);
    let reopened = open(directory.path());
    assert_eq!(reopened.roster().unwrap(), Some(roster(1_000)));
}
