//! Opens the log database and verifies that no acknowledged data is missing.
//!
//! RocksDB discards an incomplete final write, which was never acknowledged. Any other missing data
//! or checksum mismatch is an error.

use std::{collections::BTreeMap, io, path::Path};

use anneal_seal::Seals;
use bytes::Bytes;
use rocksdb::{
    BlockBasedOptions, ColumnFamilyDescriptor, DB, DBRecoveryMode, DEFAULT_COLUMN_FAMILY_NAME,
    IteratorMode, Options,
};

use super::{
    COMMITTED, ENTRIES, EntryCache, LogSize, LogStoreState, META, PURGED, VOTE, VOTE_HISTORY,
    cache, entries_cf, read_log_id, read_meta, watermark::Acknowledged,
};
use crate::{
    codec,
    storage::{io_error, options},
    types::{Entry, LogId},
};

/// Memtable size at which log entries are flushed to a table file. Entries are never overwritten in
/// normal operation, so a larger memtable would cost memory without saving writes.
const MEMTABLE_BYTES: usize = 4 << 20;
/// RocksDB blocks writes once this many memtables are waiting to be flushed. The value is high
/// enough to buffer a burst of writes on a slow disk.
const MAX_MEMTABLES: i32 = 8;
/// Maximum size of RocksDB's write-ahead log (WAL), as a multiple of the memtable size. This also
/// limits the replay at startup.
///
/// RocksDB keeps a WAL file until all memtables with data from that file are flushed. The metadata
/// memtable never fills up, so only this limit forces it to flush.
const WAL_MEMTABLES: u64 = 4;

/// Opens the log database. `tune` can override any database-wide option.
pub(super) fn database(directory: &Path, tune: impl FnOnce(&mut Options)) -> io::Result<DB> {
    database_with_memtable(directory, MEMTABLE_BYTES, tune)
}

fn database_with_memtable(
    directory: &Path,
    memtable_bytes: usize,
    tune: impl FnOnce(&mut Options),
) -> io::Result<DB> {
    let mut options = options::database();
    options.create_if_missing(true);
    options.create_missing_column_families(true);
    options.set_wal_recovery_mode(DBRecoveryMode::TolerateCorruptedTailRecords);
    options.set_max_total_wal_size(WAL_MEMTABLES * memtable_bytes as u64);
    tune(&mut options);
    let mut entries = uncached_family();
    entries.set_write_buffer_size(memtable_bytes);
    entries.set_max_write_buffer_number(MAX_MEMTABLES);
    let families = [
        ColumnFamilyDescriptor::new(DEFAULT_COLUMN_FAMILY_NAME, uncached_family()),
        ColumnFamilyDescriptor::new(ENTRIES, entries),
        ColumnFamilyDescriptor::new(META, uncached_family()),
    ];
    DB::open_cf_descriptors(&options, directory, families).map_err(|error| {
        let error = io_error(error);
        let text = match error.kind() {
            io::ErrorKind::InvalidData => format!(
                "the log in {} is corrupt and may be missing entries that this member has \
                 acknowledged: {error}. If the other members are healthy, remove this one \
                 from the cluster and rejoin with an empty data directory",
                directory.display()
            ),
            _ => format!("cannot open the log in {}: {error}", directory.display()),
        };
        io::Error::new(error.kind(), text)
    })
}

/// Returns the options of a column family without a block cache. Recent entries and the metadata are
/// already in memory, and older entries are rarely read twice.
fn uncached_family() -> Options {
    let mut blocks = BlockBasedOptions::default();
    blocks.disable_cache();
    options::family(blocks)
}

/// Loads the log's in-memory state, validating the most recent entries in the process.
pub(super) fn load_state(db: &DB, cache_bytes: usize, seals: &Seals) -> io::Result<LogStoreState> {
    let purged = read_log_id(db, PURGED)?;
    let committed = read_log_id(db, COMMITTED)?;
    let newest = read_tail(db, purged, cache_bytes, seals)?;
    let vote = read_meta(db, VOTE)?.map(codec::raft::read_vote);
    let mut vote_history =
        read_meta(db, VOTE_HISTORY)?.map_or_else(BTreeMap::new, codec::raft::read_vote_history);
    // Add the latest vote to the history. A database written by an older release has that vote but
    // no stored history.
    vote_history.extend(vote.map(|vote| (vote.leader_id.node_id, vote.leader_id.term)));
    let mut state = LogStoreState {
        cache: EntryCache::new(cache_bytes),
        size: LogSize::default(),
        last: newest.last().map(|entry| entry.log_id),
        purged,
        vote,
        vote_history,
        committed,
    };
    for entry in newest {
        state.size.append(entry.log_id.index, cache::cost(&entry));
        state.cache.push(entry);
    }
    if let Some(last) = state.last {
        state.cache.mark_durable(last.index);
    }
    Ok(state)
}

/// Returns an error if the log ends before the last acknowledged write. `sequence` is RocksDB's
/// latest sequence number.
pub(super) fn check_end(
    state: &LogStoreState,
    sequence: u64,
    acknowledged: Acknowledged,
) -> io::Result<()> {
    let last = state.last.or(state.purged).map_or(0, |last| last.index);
    let problem = if last < acknowledged.index {
        format!(
            "the log ends at entry {last}, but this member has acknowledged entries up to {}",
            acknowledged.index
        )
    } else if sequence < acknowledged.sequence {
        format!(
            "the log records only {sequence} writes, but this member has acknowledged {} writes \
             (log entries and votes)",
            acknowledged.sequence
        )
    } else {
        return Ok(());
    };
    let text = format!(
        "{problem}: the end of the log is lost. If the other members are healthy, remove \
         this one from the cluster and rejoin with an empty data directory"
    );
    Err(io::Error::new(io::ErrorKind::InvalidData, text))
}

/// Reads enough recent entries to fill the cache, and at least one entry if available. Returns them
/// oldest first.
fn read_tail(
    db: &DB,
    purged: Option<LogId>,
    cache_bytes: usize,
    seals: &Seals,
) -> io::Result<Vec<Entry>> {
    let start = purged.map_or(0, |purged| purged.index + 1);
    let mut newest: Vec<Entry> = Vec::new();
    let mut bytes = 0;
    for item in db.iterator_cf(entries_cf(db), IteratorMode::End) {
        let (key, record) = item.map_err(io_error)?;
        let index = index_of(&key)?;
        if index < start || (bytes > cache_bytes && !newest.is_empty()) {
            break;
        }
        let entry = codec::raft::read_sealed_record(index, Bytes::from(record), seals)?;
        if let Some(later) = newest.last()
            && later.log_id.index != index + 1
        {
            return Err(gap_error(index, later.log_id.index));
        }
        bytes += cache::cost(&entry);
        newest.push(entry);
    }
    newest.reverse();
    check_start(db, start, newest.first())?;
    Ok(newest)
}

/// Verifies that the log starts directly after the last purged entry.
fn check_start(db: &DB, start: u64, cached: Option<&Entry>) -> io::Result<()> {
    if cached.is_none_or(|entry| entry.log_id.index == start) {
        return Ok(());
    }
    let from = start.to_be_bytes();
    let mode = IteratorMode::From(&from, rocksdb::Direction::Forward);
    match db.iterator_cf(entries_cf(db), mode).next() {
        Some(item) => match index_of(&item.map_err(io_error)?.0)? {
            index if index == start => Ok(()),
            index => Err(gap_error(start.saturating_sub(1), index)),
        },
        None => Ok(()),
    }
}

pub(super) fn index_of(key: &[u8]) -> io::Result<u64> {
    let bytes = key.try_into().map_err(|_| {
        io::Error::new(
            io::ErrorKind::InvalidData,
            "the log contains a key that is not a valid index",
        )
    })?;
    Ok(u64::from_be_bytes(bytes))
}

pub(super) fn gap_error(before: u64, after: u64) -> io::Error {
    let text = format!("the log has a gap: entry {before} is followed by entry {after}");
    io::Error::new(io::ErrorKind::InvalidData, text)
}

#[cfg(test)]
mod tests {
    use std::time::{Duration, Instant};

    use super::*;

    const SMALL: usize = 64 << 10;

    fn wal_bytes(directory: &Path) -> u64 {
        let files = std::fs::read_dir(directory).unwrap();
        files
            .map(|entry| entry.unwrap())
            .filter(|entry| entry.path().extension().is_some_and(|it| it == "log"))
            .map(|entry| entry.metadata().map_or(0, |metadata| metadata.len()))
            .sum()
    }

    #[test]
    fn single_vote_does_not_pin_wal_files() {
        let directory = tempfile::tempdir().unwrap();
        let db = database_with_memtable(directory.path(), SMALL, |_| {}).unwrap();
        let family = |name| db.cf_handle(name).unwrap();
        db.put_cf(family(META), VOTE, b"a vote").unwrap();
        let record = [7; SMALL / 8];
        let written = 50 * SMALL;
        for index in 0..written / record.len() {
            let key = (index as u64).to_be_bytes();
            db.put_cf(family(ENTRIES), key, record).unwrap();
        }
        // Poll until the WAL shrinks, because RocksDB flushes memtables and deletes WAL files in
        // the background.
        let started = Instant::now();
        while wal_bytes(directory.path()) > 6 * SMALL as u64 {
            assert!(
                started.elapsed() < Duration::from_secs(30),
                "the WAL still holds {} of {written} bytes",
                wal_bytes(directory.path())
            );
            std::thread::park_timeout(Duration::from_millis(10));
        }
    }
}
