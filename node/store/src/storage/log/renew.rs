//! Encrypting a log that is not, or not with the newest key: in place, before anything else is done with it.
//!
//! A log that is half-way through is as good as any: each record says how it is encrypted, and may be plain. Only when all of
//! them are sealed with the same key, and the files with the old ones are merged away, does the log say so; a crash before that
//! has it all done again. Writes here count as any other, so that what was acknowledged is still not more than there is.

use std::{collections::BTreeSet, io};

use anneal_seal::Seals;
use bytes::Bytes;
use rocksdb::{
    BottommostLevelCompaction, CompactOptions, DB, IteratorMode, ReadOptions, WriteBatch,
    WriteOptions,
};

use super::{ENTRIES, entries_of, meta_of, open::index_of};
use crate::{
    codec,
    storage::{cipher::no_key, io_error},
};

/// Where the log says with which data key all of its entries are sealed; absent: some are plain.
const SEALED: &[u8] = b"sealed";
/// Bytes of records that are written together.
const BATCH_BYTES: usize = 1 << 20;

/// Whether there is anything that is not sealed with the newest key.
pub(super) fn is_due(db: &DB, seals: &Seals) -> io::Result<bool> {
    let said = db.get_cf(meta_of(db), SEALED).map_err(io_error)?;
    match (said, seals.is_on()) {
        (None, is_on) => Ok(is_on),
        (Some(said), true) => Ok(said != seals.current().to_le_bytes()),
        (Some(_), false) => Err(no_key(db.path())),
    }
}

/// Seals all entries with the newest key, and has no byte of them as they were left in a table.
pub(super) fn renew(db: &DB, seals: &Seals) -> io::Result<()> {
    // The key may change while this goes on: entries that are written later are sealed with the later one.
    let key = seals.current();
    // Else nothing was ever written.
    if db.latest_sequence_number() > 0 {
        anneal_telemetry::info!(
            path = %db.path().display(),
            "encrypting the log with the current key: this member begins when that is done"
        );
        reseal(db, seals)?;
        merge(db)?;
    }
    say(db, key)
}

/// Writes every entry again.
fn reseal(db: &DB, seals: &Seals) -> io::Result<()> {
    let log = entries_of(db);
    let mut once = ReadOptions::default();
    once.fill_cache(false);
    let mut batch = WriteBatch::default();
    for item in db.iterator_cf_opt(log, once, IteratorMode::Start) {
        let (key, record) = item.map_err(io_error)?;
        let entry = codec::raft::read_sealed_record(index_of(&key)?, Bytes::from(record), seals)?;
        batch.put_cf(log, key, codec::raft::sealed_record(&entry, seals));
        if batch.size_in_bytes() >= BATCH_BYTES {
            let full = std::mem::take(&mut batch);
            db.write_without_wal(full).map_err(io_error)?;
        }
    }
    db.write_without_wal(batch).map_err(io_error)
}

/// Puts all that was written into tables, and those together, without what was replaced or removed.
fn merge(db: &DB) -> io::Result<()> {
    db.flush_cf(meta_of(db)).map_err(io_error)?;
    db.flush_cf(entries_of(db)).map_err(io_error)?;
    let before = tables(db)?;
    let mut options = CompactOptions::default();
    options.set_bottommost_level_compaction(BottommostLevelCompaction::Force);
    db.compact_range_cf_opt(entries_of(db), None::<&[u8]>, None::<&[u8]>, &options);
    // It does not say that it has failed.
    match tables(db)?.is_disjoint(&before) {
        true => Ok(()),
        false => Err(io::Error::other(format!(
            "the log in {} could not be encrypted: its tables were not written anew. Is there room for it twice?",
            db.path().display()
        ))),
    }
}

/// The names of the tables that entries are in.
fn tables(db: &DB) -> io::Result<BTreeSet<String>> {
    let files = db.live_files().map_err(io_error)?.into_iter();
    let of_entries = files.filter(|file| file.column_family_name == ENTRIES);
    Ok(of_entries.map(|file| file.name).collect())
}

fn say(db: &DB, key: u32) -> io::Result<()> {
    let mut options = WriteOptions::default();
    options.set_sync(true);
    let said = db.put_cf_opt(meta_of(db), SEALED, key.to_le_bytes(), &options);
    said.map_err(io_error)
}

#[cfg(test)]
mod tests {
    use std::{fs, path::Path};

    use anneal_seal::Master;
    use openraft::{
        EntryPayload,
        storage::{RaftLogReader, RaftLogStorage},
    };
    use tempfile::TempDir;

    use super::*;
    use crate::{
        storage::log::{LogStore, open},
        types::{Entry, LeadershipId, LogId, Proposal, Vote},
    };

    const SECRET: &[u8] = b"correct horse battery staple";
    const ENTRIES_WRITTEN: u64 = 300;
    const PURGED_UPTO: u64 = 40;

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
        let command = [SECRET, &index.to_be_bytes()].concat();
        Entry {
            log_id: id(index),
            payload: EntryPayload::Normal(Proposal {
                command: command.into(),
            }),
        }
    }

    fn seals(directory: &Path, letter: &str) -> Seals {
        let master = Master::of(&letter.repeat(32)).unwrap();
        Seals::open(&directory.join("KEYS"), &[master]).unwrap()
    }

    /// The files of a log as a process leaves them that is killed now.
    fn killed(directory: &Path) -> TempDir {
        let found = tempfile::tempdir().unwrap();
        for file in fs::read_dir(directory).unwrap() {
            let file = file.unwrap();
            fs::copy(file.path(), found.path().join(file.file_name())).unwrap();
        }
        found
    }

    fn shows_secret(directory: &Path) -> bool {
        let files = fs::read_dir(directory).unwrap();
        let mut files = files.map(|file| fs::read(file.unwrap().path()).unwrap());
        files.any(|bytes| bytes.windows(SECRET.len()).any(|part| part == SECRET))
    }

    async fn check(directory: &Path, seals: &Seals) {
        let mut log = LogStore::open_sealed(directory, 1 << 10, seals).unwrap();
        let found = log.try_get_log_entries(0..).await.unwrap();
        let expected: Vec<_> = (PURGED_UPTO + 1..ENTRIES_WRITTEN).map(entry).collect();
        assert_eq!(found, expected);
        assert_eq!(log.read_vote().await.unwrap(), Some(Vote::new(7, 1)));
        log.add(vec![entry(ENTRIES_WRITTEN)]).await.unwrap();
        drop(log);
        assert!(!shows_secret(directory), "{seals:?}");
        // What was acknowledged since is no more than there is.
        let log = LogStore::open_sealed(directory, 1 << 10, seals).unwrap();
        assert_eq!(log.last(), Some(id(ENTRIES_WRITTEN)));
    }

    #[tokio::test]
    async fn a_log_that_is_half_encrypted_is_whole_and_is_encrypted_by_the_next_start() {
        let plain = tempfile::tempdir().unwrap();
        let mut log = LogStore::open(plain.path(), 1 << 10).unwrap();
        log.add((0..ENTRIES_WRITTEN).map(entry).collect())
            .await
            .unwrap();
        log.save_vote(&Vote::new(7, 1)).await.unwrap();
        log.purge(id(PURGED_UPTO)).await.unwrap();
        drop(log);
        assert!(shows_secret(plain.path()));

        let keys = tempfile::tempdir().unwrap();
        let seals = seals(keys.path(), "a");
        let directory = killed(plain.path());
        let db = open::database(directory.path(), |_| {}).unwrap();
        let mut stages = vec![killed(directory.path())];
        for index in PURGED_UPTO + 1..ENTRIES_WRITTEN / 2 {
            let record = codec::raft::sealed_record(&entry(index), &seals);
            db.put_cf(entries_of(&db), index.to_be_bytes(), record)
                .unwrap();
        }
        stages.push(killed(directory.path()));
        reseal(&db, &seals).unwrap();
        stages.push(killed(directory.path()));
        merge(&db).unwrap();
        stages.push(killed(directory.path()));
        say(&db, seals.current()).unwrap();
        assert!(!is_due(&db, &seals).unwrap());
        stages.push(killed(directory.path()));
        drop(db);
        for stage in stages.iter().chain([&directory]) {
            check(stage.path(), &seals).await;
        }
    }

    #[tokio::test]
    async fn a_log_is_not_read_without_its_keys() {
        let directory = tempfile::tempdir().unwrap();
        let keys = tempfile::tempdir().unwrap();
        let mut log =
            LogStore::open_sealed(directory.path(), 1 << 10, &seals(keys.path(), "a")).unwrap();
        log.add(vec![entry(0)]).await.unwrap();
        drop(log);
        assert!(LogStore::open(directory.path(), 1 << 10).is_err());
        let others = tempfile::tempdir().unwrap();
        let other = seals(others.path(), "b");
        assert!(LogStore::open_sealed(directory.path(), 1 << 10, &other).is_err());
    }
}
