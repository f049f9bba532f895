//! The Raft log on disk: a RocksDB of its own, one writer thread, one flush for all that waits.
//!
//! An appended entry can be read at once, from memory, and is reported as appended once it is on disk.
//! Records carry checksums, and a log that lacks something it may have promised is not opened. Knows
//! nothing of commands, and of Raft only the contract of its storage trait.

mod cache;
mod open;
mod renew;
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
    cache::Cache,
    size::LogSize,
    watermark::Watermark,
    writer::{Write, Writer},
};
use crate::{
    codec,
    storage::{Database, io_error},
    types::{Entry, EntryPayload, LogId, Membership, Vote},
};

/// Column family of entries, by index.
const ENTRIES: &str = "log";
/// Column family of what there is one of.
const META: &str = "meta";

const VOTE: &[u8] = b"vote";
const COMMITTED: &[u8] = b"committed";
const PURGED: &[u8] = b"purged";
const IDENTITY: &[u8] = b"identity";
const ROSTER: &[u8] = b"roster";
const STOOD: &[u8] = b"stood";

/// The log store; clones share it.
#[derive(Clone)]
pub struct LogStore {
    db: Arc<Database>,
    seals: Seals,
    shared: Arc<Shared>,
    writer: Arc<Writer>,
}

/// What readers and the writer thread share.
struct Shared {
    state: Mutex<State>,
}

struct State {
    cache: Cache,
    size: LogSize,
    last: Option<LogId>,
    purged: Option<LogId>,
    vote: Option<Vote>,
    /// Members that this one has voted for, or followed, and in which term last.
    stood: BTreeMap<u64, u64>,
    /// The last entry that is known to be decided. None up to it is ever cut off.
    decided: Option<u64>,
}

impl Shared {
    fn lock(&self) -> MutexGuard<'_, State> {
        self.state
            .lock()
            .expect("no holder of the log's lock panics")
    }

    fn durable(&self, index: u64) {
        self.lock().cache.durable(index);
    }
}

impl LogStore {
    /// Opens the log in this directory, made if it is not there, holding up to `cache_bytes` of the newest
    /// entries in memory.
    ///
    /// # Errors
    /// `InvalidData` if anything but the unfinished end of the last write is damaged.
    pub fn open(directory: &Path, cache_bytes: usize) -> io::Result<Self> {
        Self::open_sealed(directory, cache_bytes, &Seals::default())
    }

    /// The same with entries encrypted. Those that are not, or not with the newest key, are sealed anew first.
    ///
    /// # Errors
    /// As [`Self::open`], and if there is no key for what is there.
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
        let state = open::state(&db, cache_bytes, seals)?;
        // Before anything is written: a log that grows again would hide that its end is lost.
        open::check_end(&state, db.latest_sequence_number(), acknowledged.said())?;
        if renew::is_due(&db, seals)? {
            renew::renew(&db, seals)?;
            // Closed and opened, it has removed every file that it needs no more.
            drop(db);
            db = open::database(directory, &tune)?;
        }
        let db = Arc::new(Database::new(db));
        let shared = Arc::new(Shared {
            state: Mutex::new(state),
        });
        let writer = Writer::start(db.clone(), shared.clone(), acknowledged, seals.clone())?;
        Ok(Self {
            db,
            seals: seals.clone(),
            shared,
            writer: Arc::new(writer),
        })
    }

    /// Ends with an error once nothing is written any more, because the thread that writes has ended.
    pub(crate) fn writing(&self) -> watch::Receiver<()> {
        self.writer.alive()
    }

    /// Ends with an error once the database is closed.
    pub(crate) fn closed(&self) -> watch::Receiver<()> {
        self.db.closed()
    }

    /// Which member of which cluster this log belongs to, if it was said.
    pub fn identity(&self) -> io::Result<Option<Identity>> {
        read_meta(&self.db, IDENTITY)
    }

    /// Says so, durably.
    pub fn set_identity(&self, identity: &Identity) -> io::Result<()> {
        self.set_meta(IDENTITY, identity)
    }

    /// What its member knew of the members.
    pub fn roster(&self) -> io::Result<Option<Roster>> {
        read_meta(&self.db, ROSTER)
    }

    /// Keeps it, durably. It is written in turn: an earlier one that waits to be written must not replace it.
    pub async fn set_roster(&self, roster: &Roster) -> io::Result<()> {
        let roster = roster.encode_to_vec();
        let write = |done| Write::Roster {
            roster,
            done: Some(done),
        };
        self.written(write).await
    }

    /// Keeps it with what is written next: a process that dies leaves it, a machine that dies may not.
    pub fn keep_roster(&self, roster: &Roster) -> io::Result<()> {
        self.writer.send(Write::Roster {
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
            .put_cf_opt(meta_of(&self.db), key, written, &options);
        written.map_err(io_error)
    }

    /// The newest entry, or the last one purged.
    pub fn last(&self) -> Option<LogId> {
        let state = self.shared.lock();
        state.last.or(state.purged)
    }

    /// The last vote, and the newest entry.
    pub fn vote_and_last(&self) -> (Option<Vote>, Option<LogId>) {
        let state = self.shared.lock();
        (state.vote, state.last.or(state.purged))
    }

    /// Members that this one has voted for, or followed, and in which term last.
    pub(crate) fn stood(&self) -> BTreeMap<u64, u64> {
        self.shared.lock().stood.clone()
    }

    /// Forgets others than these, from the next vote on also after a restart. Who has the present vote stays: the membership
    /// that lists it may not have come yet.
    pub(crate) fn retain_stood(&self, stays: impl Fn(u64) -> bool) {
        let mut state = self.shared.lock();
        let voted_for = state.vote.map(|vote| vote.leader_id.node_id);
        state
            .stood
            .retain(|member, _| stays(*member) || voted_for == Some(*member));
    }

    /// The newest membership in the log that came after this index.
    pub fn membership_after(&self, index: u64) -> io::Result<Option<Membership>> {
        let newest = self.db.iterator_cf(entries_of(&self.db), IteratorMode::End);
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

    /// The last entry purged.
    pub fn purged(&self) -> Option<LogId> {
        self.shared.lock().purged
    }

    /// The last entry known to be committed, as far as it was saved.
    pub fn committed(&self) -> io::Result<Option<LogId>> {
        read_log_id(&self.db, COMMITTED)
    }

    /// Whoever has applied an entry knows that it was decided, though the log may not have heard of it.
    pub(crate) fn is_decided(&self, index: u64) {
        let mut state = self.shared.lock();
        state.decided = state.decided.max(Some(index));
    }

    /// Bytes of the entries after this index.
    pub fn bytes_after(&self, index: u64) -> u64 {
        self.shared.lock().size.bytes_after(index)
    }

    /// The oldest index to keep so that no more than `bytes` are kept, as nearly as is recorded.
    pub fn oldest_within(&self, bytes: u64) -> u64 {
        self.shared.lock().size.oldest_within(bytes)
    }

    /// Some of the entries that follow this one, as many as a message takes; `None` if it is not in the log.
    pub fn following(&self, after: LogId) -> io::Result<Option<Vec<Entry>>> {
        let next = after.index + 1;
        let found = match self.purged() {
            Some(purged) if purged.index >= after.index => purged == after,
            _ => {
                let found = self.read(after.index, next, usize::MAX)?;
                found.first().is_some_and(|found| found.log_id == after)
            }
        };
        match found {
            true => self.read(next, u64::MAX, store::READ_BYTES).map(Some),
            false => Ok(None),
        }
    }

    /// Entries from `start` up to, not including, `end`, as long as they hold no more than `max_bytes` (and one
    /// in any case); those that were purged are left out.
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
        // Nothing on disk before what is in memory: the log begins there.
        let next = entries
            .last()
            .map_or(cached_from, |entry| entry.log_id.index + 1);
        let bytes: usize = entries.iter().map(cache::cost).sum();
        if next == cached_from && next < end && bytes < max_bytes {
            // What left the cache since is on disk by now: read on there, not here.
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
        for item in self.db.iterator_cf_opt(entries_of(&self.db), options, mode) {
            let (key, record) = item.map_err(io_error)?;
            let index = open::index_of(&key)?;
            let entry = codec::raft::read_sealed_record(index, Bytes::from(record), &self.seals)?;
            if let Some(last) = entries.last()
                && entry.log_id.index != last.log_id.index + 1
            {
                return Err(open::hole(last.log_id.index, entry.log_id.index));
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

fn entries_of(db: &DB) -> &ColumnFamily {
    db.cf_handle(ENTRIES).expect("opened with it")
}

fn meta_of(db: &DB) -> &ColumnFamily {
    db.cf_handle(META).expect("opened with it")
}

fn read_meta<M: Message + Default>(db: &DB, key: &[u8]) -> io::Result<Option<M>> {
    let Some(bytes) = db.get_cf(meta_of(db), key).map_err(io_error)? else {
        return Ok(None);
    };
    let message = M::decode(bytes.as_slice()).map_err(codec::DecodeError::from)?;
    Ok(Some(message))
}

fn read_log_id(db: &DB, key: &[u8]) -> io::Result<Option<LogId>> {
    Ok(read_meta(db, key)?.map(codec::raft::read_log_id))
}

/// The half-open range of indexes that any range of them is.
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
