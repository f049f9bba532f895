//! The on-disk Raft log: a dedicated RocksDB database with a single writer thread that flushes
//! pending writes as a group.
//!
//! An appended entry is immediately readable from memory, and is acknowledged once it is durable.
//! Records are checksummed, and a log that is missing acknowledged data fails to open. This module
//! treats commands as opaque and depends only on Raft's storage contract.

mod cache;
mod committed;
mod open;
mod reencrypt;
mod size;
mod store;
mod watermark;
mod writer;

use std::{
    collections::BTreeMap,
    io,
    ops::Bound,
    path::Path,
    sync::{Arc, Mutex, MutexGuard},
};

use anneal_proto::{log::v1::Identity, peer::v1::Roster};
use anneal_seal::Seals;
use bytes::Bytes;
use prost::Message;
use rocksdb::{ColumnFamily, DB, Direction, IteratorMode, Options, ReadOptions, WriteOptions};
use tokio::sync::watch;

use self::{
    cache::EntryCache,
    size::LogSize,
    watermark::Watermark,
    writer::{LogWriter, WriteRequest},
};
use crate::{
    codec,
    storage::{Database, io_error},
    types::{Entry, EntryPayload, LogId, Membership, Vote},
};

/// Column family of log entries, keyed by index.
const ENTRIES: &str = "log";
/// Column family of single-valued metadata, such as the vote.
const META: &str = "meta";

const VOTE: &[u8] = b"vote";
const COMMITTED: &[u8] = b"committed";
const PURGED: &[u8] = b"purged";
const IDENTITY: &[u8] = b"identity";
const ROSTER: &[u8] = b"roster";
const VOTE_HISTORY: &[u8] = b"stood";

/// Handle to the Raft log store. Clones share the same store.
#[derive(Clone)]
pub struct LogStore {
    db: Arc<Database>,
    seals: Seals,
    shared: Arc<LogShared>,
    writer: Arc<LogWriter>,
}

/// State shared between readers and the writer thread.
struct LogShared {
    state: Mutex<LogStoreState>,
}

struct LogStoreState {
    cache: EntryCache,
    size: LogSize,
    last: Option<LogId>,
    purged: Option<LogId>,
    vote: Option<Vote>,
    /// For each candidate or leader, by member ID: the latest Raft term in which the local member
    /// voted for that candidate or followed that leader.
    vote_history: BTreeMap<u64, u64>,
    /// The last entry known to be committed. Entries up to this one are never truncated.
    committed: Option<LogId>,
}

impl LogShared {
    fn lock(&self) -> MutexGuard<'_, LogStoreState> {
        self.state.lock().expect("log state lock is not poisoned")
    }

    fn mark_durable(&self, index: u64) {
        self.lock().cache.mark_durable(index);
    }
}

impl LogStore {
    /// Opens or creates the log in `directory`, caching up to `cache_bytes` of recent entries in
    /// memory.
    ///
    /// # Errors
    ///
    /// Returns `InvalidData` for any corruption other than an incomplete final write.
    pub fn open(directory: &Path, cache_bytes: usize) -> io::Result<Self> {
        Self::open_sealed(directory, cache_bytes, &Seals::default())
    }

    /// Like [`Self::open`], but encrypts entries with `seals`. Existing entries that do not use the
    /// current key are re-encrypted first.
    ///
    /// # Errors
    ///
    /// Returns an error in the same cases as [`Self::open`], or if the key for existing entries is
    /// unavailable.
    pub fn open_sealed(directory: &Path, cache_bytes: usize, seals: &Seals) -> io::Result<Self> {
        Self::open_tuned(directory, cache_bytes, seals, |_| {})
    }

    #[cfg(test)]
    fn open_with(
        directory: &Path,
        cache_bytes: usize,
        tune: impl Fn(&mut Options),
    ) -> io::Result<Self> {
        Self::open_tuned(directory, cache_bytes, &Seals::default(), tune)
    }

    fn open_tuned(
        directory: &Path,
        cache_bytes: usize,
        seals: &Seals,
        tune: impl Fn(&mut Options),
    ) -> io::Result<Self> {
        let mut db = open::database(directory, &tune)?;
        let acknowledged = Watermark::open(directory)?;
        let state = open::load_state(&db, cache_bytes, seals)?;
        // RocksDB numbers its writes. If its latest number is below the number of the last
        // acknowledged write, data was lost. Check this before any new write, which would advance
        // the number and hide the loss.
        open::check_end(&state, db.latest_sequence_number(), acknowledged.value())?;
        if reencrypt::is_due(&db, seals)? {
            reencrypt::reencrypt(&db, seals)?;
            // Reopen the database so that RocksDB deletes all obsolete files.
            drop(db);
            db = open::database(directory, &tune)?;
        }
        let db = Arc::new(Database::new(db));
        let shared = Arc::new(LogShared {
            state: Mutex::new(state),
        });
        let writer = LogWriter::start(db.clone(), shared.clone(), acknowledged, seals.clone())?;
        Ok(Self {
            db,
            seals: seals.clone(),
            shared,
            writer: Arc::new(writer),
        })
    }

    /// Returns a receiver whose `changed` method fails once the writer thread has exited.
    pub(crate) fn writer_alive(&self) -> watch::Receiver<()> {
        self.writer.alive()
    }

    /// Returns a receiver for detecting that the database has closed, at which point `changed`
    /// returns an error.
    pub(crate) fn closed(&self) -> watch::Receiver<()> {
        self.db.closed()
    }

    /// Returns the cluster and member that own this log, if recorded.
    pub fn identity(&self) -> io::Result<Option<Identity>> {
        read_meta(&self.db, IDENTITY)
    }

    /// Durably records the cluster and member that own this log.
    pub fn set_identity(&self, identity: &Identity) -> io::Result<()> {
        self.set_meta(IDENTITY, identity)
    }

    /// Returns the stored roster, if any.
    pub fn roster(&self) -> io::Result<Option<Roster>> {
        read_meta(&self.db, ROSTER)
    }

    /// Durably stores the roster. The write goes through the writer queue, so that an older queued
    /// roster cannot overwrite it.
    pub async fn set_roster(&self, roster: &Roster) -> io::Result<()> {
        let roster = roster.encode_to_vec();
        let write = |done| WriteRequest::Roster {
            roster,
            done: Some(done),
        };
        self.write_and_wait(write).await
    }

    /// Queues a write of the roster (member addresses and acknowledged Raft state). The write is
    /// not synced, so even a completed write survives only a process crash, not necessarily a power
    /// failure.
    pub fn queue_roster(&self, roster: &Roster) -> io::Result<()> {
        self.writer.send(WriteRequest::Roster {
            roster: roster.encode_to_vec(),
            done: None,
        })
    }

    fn set_meta(&self, key: &[u8], message: &impl Message) -> io::Result<()> {
        let mut options = WriteOptions::default();
        options.set_sync(true);
        let written = message.encode_to_vec();
        let written = self
            .db
            .put_cf_opt(meta_cf(&self.db), key, written, &options);
        written.map_err(io_error)
    }

    /// Returns the ID of the last entry, or of the last purged entry if the log is empty.
    pub fn last(&self) -> Option<LogId> {
        let state = self.shared.lock();
        state.last.or(state.purged)
    }

    /// Returns the current vote and the last log ID, read atomically.
    pub fn vote_and_last(&self) -> (Option<Vote>, Option<LogId>) {
        let state = self.shared.lock();
        (state.vote, state.last.or(state.purged))
    }

    /// Returns a map from each member to the latest term in which this member voted for it or
    /// followed it.
    pub(crate) fn vote_history(&self) -> BTreeMap<u64, u64> {
        self.shared.lock().vote_history.clone()
    }

    /// Forgets past votes for each member for which `stays` returns `false`. The change is
    /// persisted with the next vote.
    ///
    /// The current vote is always kept. That vote may be for a member that joined so recently that
    /// the local log does not list it yet.
    pub(crate) fn retain_vote_history(&self, stays: impl Fn(u64) -> bool) {
        let mut state = self.shared.lock();
        let voted_for = state.vote.map(|vote| vote.leader_id.node_id);
        state
            .vote_history
            .retain(|member, _| stays(*member) || voted_for == Some(*member));
    }

    /// Returns the latest membership in the log after `index`, if any.
    pub fn membership_after(&self, index: u64) -> io::Result<Option<Membership>> {
        let newest = self.db.iterator_cf(entries_cf(&self.db), IteratorMode::End);
        for item in newest {
            let (key, record) = item.map_err(io_error)?;
            let found = open::index_of(&key)?;
            if found <= index {
                break;
            }
            let entry = codec::raft::read_sealed_record(found, Bytes::from(record), &self.seals)?;
            if let EntryPayload::Membership(membership) = entry.payload {
                return Ok(Some(membership));
            }
        }
        Ok(None)
    }

    /// Returns the ID of the last purged entry.
    pub fn purged(&self) -> Option<LogId> {
        self.shared.lock().purged
    }

    /// Returns the stored ID of the last committed entry, which may lag behind the actual commit
    /// index.
    pub fn committed(&self) -> io::Result<Option<LogId>> {
        read_log_id(&self.db, COMMITTED)
    }

    /// Returns the approximate size in bytes of the entries after `index`.
    pub fn bytes_after(&self, index: u64) -> u64 {
        self.shared.lock().size.bytes_after(index)
    }

    /// Estimates the oldest index such that the entries from there to the end of the log fit in
    /// `bytes`.
    pub fn oldest_within(&self, bytes: u64) -> u64 {
        self.shared.lock().size.oldest_within(bytes)
    }

    /// Reads up to one message's worth of entries following `after`. Returns `None` if the log does
    /// not contain `after`.
    pub fn entries_after(&self, after: LogId) -> io::Result<Option<Vec<Entry>>> {
        let next = after.index + 1;
        let found = match self.purged() {
            Some(purged) if purged.index >= after.index => purged == after,
            _ => {
                let found = self.read(after.index, next, usize::MAX)?;
                found.first().is_some_and(|found| found.log_id == after)
            }
        };
        if found {
            self.read(next, u64::MAX, store::MAX_READ_BYTES).map(Some)
        } else {
            Ok(None)
        }
    }

    /// Reads the entries in `start..end`, skipping purged entries. Stops at `max_bytes`, but
    /// returns at least one entry if available.
    fn read(&self, start: u64, end: u64, max_bytes: usize) -> io::Result<Vec<Entry>> {
        let (cached_from, cached, start) = {
            let state = self.shared.lock();
            let start = start.max(state.purged.map_or(0, |purged| purged.index + 1));
            let from = state.cache.first().unwrap_or(end);
            let cached = if start >= from {
                state.cache.range(start, end, max_bytes)
            } else {
                Vec::new()
            };
            (from, cached, start)
        };
        if start >= cached_from {
            return Ok(cached);
        }
        let mut entries = self.read_disk(start, end.min(cached_from), max_bytes)?;
        // Find the next index to read. If the disk read returned no entries, the log starts in the
        // cache, so continue at the first cached entry.
        let next = entries
            .last()
            .map_or(cached_from, |entry| entry.log_id.index + 1);
        let bytes: usize = entries.iter().map(cache::cost).sum();
        if next == cached_from && next < end && bytes < max_bytes {
            // Read the remaining entries from the cache. They may have been evicted while the lock
            // was released. Only entries that are already on disk get evicted, so fall back to the
            // disk in that case.
            let state = self.shared.lock();
            if state.cache.first().is_some_and(|first| first <= next) {
                entries.extend(state.cache.range(next, end, max_bytes - bytes));
            } else {
                drop(state);
                entries.extend(self.read_disk(next, end, max_bytes - bytes)?);
            }
        }
        Ok(entries)
    }

    fn read_disk(&self, start: u64, end: u64, max_bytes: usize) -> io::Result<Vec<Entry>> {
        let mut options = ReadOptions::default();
        options.set_iterate_upper_bound(end.to_be_bytes());
        let from = start.to_be_bytes();
        let mode = IteratorMode::From(&from, Direction::Forward);
        let mut entries: Vec<Entry> = Vec::new();
        let mut bytes = 0;
        for item in self.db.iterator_cf_opt(entries_cf(&self.db), options, mode) {
            let (key, record) = item.map_err(io_error)?;
            let index = open::index_of(&key)?;
            let entry = codec::raft::read_sealed_record(index, Bytes::from(record), &self.seals)?;
            if let Some(last) = entries.last()
                && entry.log_id.index != last.log_id.index + 1
            {
                return Err(open::gap_error(last.log_id.index, entry.log_id.index));
            }
            bytes += cache::cost(&entry);
            if bytes > max_bytes && !entries.is_empty() {
                break;
            }
            entries.push(entry);
        }
        Ok(entries)
    }
}

fn entries_cf(db: &DB) -> &ColumnFamily {
    db.cf_handle(ENTRIES)
        .expect("the column family is created on open")
}

fn meta_cf(db: &DB) -> &ColumnFamily {
    db.cf_handle(META)
        .expect("the column family is created on open")
}

fn read_meta<M: Message + Default>(db: &DB, key: &[u8]) -> io::Result<Option<M>> {
    let Some(bytes) = db.get_cf(meta_cf(db), key).map_err(io_error)? else {
        return Ok(None);
    };
    let message = M::decode(bytes.as_slice()).map_err(codec::DecodeError::from)?;
    Ok(Some(message))
}

fn read_log_id(db: &DB, key: &[u8]) -> io::Result<Option<LogId>> {
    Ok(read_meta(db, key)?.map(codec::raft::read_log_id))
}

/// Converts a range of indexes to half-open `(start, end)` bounds.
fn half_open(range: &impl std::ops::RangeBounds<u64>) -> (u64, u64) {
    let start = match range.start_bound() {
        Bound::Included(index) => *index,
        Bound::Excluded(index) => index + 1,
        Bound::Unbounded => 0,
    };
    let end = match range.end_bound() {
        Bound::Included(index) => index + 1,
        Bound::Excluded(index) => *index,
        Bound::Unbounded => u64::MAX,
    };
    (start, end)
}

#[cfg(test)]
#[path = "power_tests.rs"]
mod power_tests;
