//! Encrypts the Raft log in place with the current key, while the log is being opened.
//!
//! A partially converted log is valid, because each record identifies its own key or is plaintext.
//! The log is marked as converted only after all records use the same key and the old files have
//! been compacted away. A crash before then restarts the conversion.
//!
//! The conversion advances RocksDB's sequence number like any other write, so the check for lost
//! writes in `watermark.rs` still passes.

use std::{collections::BTreeSet, io};

use anneal_seal::Seals;
use bytes::Bytes;
use rocksdb::{
    BottommostLevelCompaction, CompactOptions, DB, IteratorMode, ReadOptions, WriteBatch,
    WriteOptions,
};

use super::{ENTRIES, entries_cf, meta_cf, open::index_of};
use crate::{
    codec,
    storage::{cipher::missing_keys_error, io_error},
};

/// Name of the metadata record that says which encryption key (by ID) all log entries use. The
/// record is absent if some entries may be unencrypted.
const SEALED: &[u8] = b"sealed";
/// Size of the write batches used for re-encryption.
const BATCH_BYTES: usize = 1 << 20;

/// Returns whether the log may contain entries that are not encrypted with the current key.
pub(super) fn is_due(db: &DB, seals: &Seals) -> io::Result<bool> {
    let stored_key = db.get_cf(meta_cf(db), SEALED).map_err(io_error)?;
    match (stored_key, seals.is_on()) {
        (None, is_on) => Ok(is_on),
        (Some(stored_key), true) => Ok(stored_key != seals.current().to_le_bytes()),
        (Some(_), false) => Err(missing_keys_error(db.path())),
    }
}

/// Re-encrypts all entries with the current key and removes their previous versions from the table
/// files.
pub(super) fn reencrypt(db: &DB, seals: &Seals) -> io::Result<()> {
    // After re-encrypting, `record_key_id` stores this ID to guarantee that no entry uses an older
    // key. Read the ID now, so that the guarantee holds even if the key is rotated in the meantime.
    let key = seals.current();
    // Skip the conversion for a new log. RocksDB's sequence number is 0 until the first write.
    if db.latest_sequence_number() > 0 {
        anneal_telemetry::info!(
            path = %db.path().display(),
            "encrypting the log with the current key; startup continues when this is done"
        );
        reseal(db, seals)?;
        compact(db)?;
    }
    record_key_id(db, key)
}

/// Rewrites every entry, encrypted with the current key.
fn reseal(db: &DB, seals: &Seals) -> io::Result<()> {
    let log = entries_cf(db);
    let mut read_options = ReadOptions::default();
    read_options.fill_cache(false);
    let mut batch = WriteBatch::default();
    for item in db.iterator_cf_opt(log, read_options, IteratorMode::Start) {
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

/// Flushes and fully compacts the entries, which discards overwritten and deleted records.
fn compact(db: &DB) -> io::Result<()> {
    db.flush_cf(meta_cf(db)).map_err(io_error)?;
    db.flush_cf(entries_cf(db)).map_err(io_error)?;
    let before = tables(db)?;
    let mut options = CompactOptions::default();
    options.set_bottommost_level_compaction(BottommostLevelCompaction::Force);
    db.compact_range_cf_opt(entries_cf(db), None::<&[u8]>, None::<&[u8]>, &options);
    // The compaction call reports no errors, so verify that every table file was replaced.
    if tables(db)?.is_disjoint(&before) {
        Ok(())
    } else {
        Err(io::Error::other(format!(
            "failed to encrypt the log in {}: compaction did not rewrite its table files. \
             Check that the disk has space for a second copy of the log",
            db.path().display()
        )))
    }
}

/// Returns the names of the table files that hold log entries.
fn tables(db: &DB) -> io::Result<BTreeSet<String>> {
    let files = db.live_files().map_err(io_error)?.into_iter();
    let of_entries = files.filter(|file| file.column_family_name == ENTRIES);
    Ok(of_entries.map(|file| file.name).collect())
}

fn record_key_id(db: &DB, key: u32) -> io::Result<()> {
    let mut options = WriteOptions::default();
    options.set_sync(true);
    let written = db.put_cf_opt(meta_cf(db), SEALED, key.to_le_bytes(), &options);
    written.map_err(io_error)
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
        let master = Master::from_secret(&letter.repeat(32)).unwrap();
        Seals::open(&directory.join("KEYS"), &[master]).unwrap()
    }

    /// Copies the log's files as they would be left if the process were killed now.
    fn crash_copy(directory: &Path) -> TempDir {
        let found = tempfile::tempdir().unwrap();
        for file in fs::read_dir(directory).unwrap() {
            let file = file.unwrap();
            fs::copy(file.path(), found.path().join(file.file_name())).unwrap();
        }
        found
    }

    fn contains_plaintext(directory: &Path) -> bool {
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
        log.append_durably(vec![entry(ENTRIES_WRITTEN)])
            .await
            .unwrap();
        drop(log);
        assert!(!contains_plaintext(directory), "{seals:?}");
        // Opening the log fails if acknowledged writes appear to be missing. Reopen the log to
        // verify that re-encryption does not trigger this check.
        let log = LogStore::open_sealed(directory, 1 << 10, seals).unwrap();
        assert_eq!(log.last(), Some(id(ENTRIES_WRITTEN)));
    }

    #[tokio::test]
    async fn interrupted_encryption_is_completed_on_next_open() {
        let plain = tempfile::tempdir().unwrap();
        let mut log = LogStore::open(plain.path(), 1 << 10).unwrap();
        log.append_durably((0..ENTRIES_WRITTEN).map(entry).collect())
            .await
            .unwrap();
        log.save_vote(&Vote::new(7, 1)).await.unwrap();
        log.purge(id(PURGED_UPTO)).await.unwrap();
        drop(log);
        assert!(contains_plaintext(plain.path()));

        let keys = tempfile::tempdir().unwrap();
        let seals = seals(keys.path(), "a");
        let directory = crash_copy(plain.path());
        let db = open::database(directory.path(), |_| {}).unwrap();
        let mut stages = vec![crash_copy(directory.path())];
        for index in PURGED_UPTO + 1..ENTRIES_WRITTEN / 2 {
            let record = codec::raft::sealed_record(&entry(index), &seals);
            db.put_cf(entries_cf(&db), index.to_be_bytes(), record)
                .unwrap();
        }
        stages.push(crash_copy(directory.path()));
        reseal(&db, &seals).unwrap();
        stages.push(crash_copy(directory.path()));
        compact(&db).unwrap();
        stages.push(crash_copy(directory.path()));
        record_key_id(&db, seals.current()).unwrap();
        assert!(!is_due(&db, &seals).unwrap());
        stages.push(crash_copy(directory.path()));
        drop(db);
        for stage in stages.iter().chain([&directory]) {
            check(stage.path(), &seals).await;
        }
    }

    #[tokio::test]
    async fn encrypted_log_does_not_open_without_its_keys() {
        let directory = tempfile::tempdir().unwrap();
        let keys = tempfile::tempdir().unwrap();
        let mut log =
            LogStore::open_sealed(directory.path(), 1 << 10, &seals(keys.path(), "a")).unwrap();
        log.append_durably(vec![entry(0)]).await.unwrap();
        drop(log);
        let error = LogStore::open(directory.path(), 1 << 10)
            .map(drop)
            .unwrap_err();
        assert!(error.to_string().contains("failed to decrypt"), "{error}");
        let others = tempfile::tempdir().unwrap();
        let other = seals(others.path(), "b");
        let error = LogStore::open_sealed(directory.path(), 1 << 10, &other)
            .map(drop)
            .unwrap_err();
        assert!(error.to_string().contains("failed to decrypt"), "{error}");
    }
}
