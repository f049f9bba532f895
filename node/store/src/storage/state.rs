//! On-disk storage of the state rows and their applied position.
//!
//! Rows and position are written in the same batch, after a short delay (see `write_behind.rs`).
//! RocksDB's write-ahead log is disabled because the Raft log serves that purpose. All column
//! families are flushed atomically, so a crash leaves a consistent earlier state from which the log
//! is replayed. This module does not depend on the meaning of rows.

use std::{
    fs, io,
    path::{Path, PathBuf},
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
};

use anneal_failpoint::{self as failpoint, Failpoint};
use anneal_proto::log::v1 as proto;
use anneal_seal::Seals;
use bytes::Bytes;
use prost::Message;
use rocksdb::{
    BlockBasedOptions, Cache, ColumnFamilyDescriptor, DB, DBCompactionStyle,
    DEFAULT_COLUMN_FAMILY_NAME, IteratorMode, Options, ReadOptions,
    checkpoint::Checkpoint as RocksCheckpoint,
};

use super::{
    Database,
    cipher::{self, Cipher},
    files,
    generation::RowOp,
    io_error, options,
    pinned::RowSnapshot,
    reseal,
    write_behind::WriteBehind,
};
use tokio::sync::watch;

use crate::{
    codec,
    digest::StateDigest,
    types::{LogId, StoredMembership},
};

/// Total memtable size before a flush. Bounds the replay after a crash, and accounts for most of
/// the storage layer's resident memory.
const MEMTABLE_BYTES: usize = 16 << 20;
/// RocksDB's universal compaction starts once a column family has this many sorted runs, and merges
/// runs of similar size.
///
/// A high value delays compaction. That saves work, because the rows of a stack being created are
/// rarely read and soon overwritten. The cost is that looking up a missing row checks more Bloom
/// filters, one per run.
const COMPACTION_TRIGGER_RUNS: i32 = 24;
/// RocksDB's write stall thresholds, counted in sorted runs that await compaction. RocksDB slows
/// writes at the first value and blocks them at the second.
const WRITE_STALL_RUNS: [i32; 2] = [60, 80];
/// Size of the block cache for row reads.
const BLOCK_CACHE_BYTES: usize = 32 << 20;
/// Bloom filter bits per row. About 1% of reads of an absent row reach the disk.
const FILTER_BITS: f64 = 10.0;
/// Maximum number of open files for the state database, not counting checkpoints and the log.
const MAX_OPEN_FILES: i32 = 512;

/// Key of the applied position in the default column family.
pub(super) const APPLIED: &[u8] = b"applied";
/// Name suffix of a state directory that is still being populated.
const UNFINISHED_SUFFIX: &str = ".unfinished";

/// The last log entry that has been applied to the rows, and the cluster metadata as of that entry.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AppliedPosition {
    /// ID of the last applied entry.
    pub last: Option<LogId>,
    /// The last applied membership config.
    pub membership: StoredMembership,
    /// The state machine's clock (state time) as of the last applied command, in milliseconds.
    pub state_ms: u64,
    /// The cluster's feature level as of the last applied entry.
    pub level: u32,
    /// Digest for detecting diverged replicas. `None` until the feature level enables state
    /// digests.
    pub digest: Option<StateDigest>,
}

impl AppliedPosition {
    /// Returns the index of the last applied entry, or 0 if no entry has been applied.
    pub fn index(&self) -> u64 {
        self.last.map_or(0, |last| last.index)
    }

    pub(super) fn encode(&self) -> Vec<u8> {
        proto::Applied {
            last: self.last.as_ref().map(codec::raft::log_id),
            membership: Some(codec::raft::stored_membership(&self.membership)),
            state_ms: self.state_ms,
            feature_level: self.level,
            digest: self.digest.map(|digest| digest.0),
        }
        .encode_to_vec()
    }

    fn read(db: &DB) -> io::Result<Self> {
        let Some(bytes) = db.get(APPLIED).map_err(io_error)? else {
            return Ok(Self::default());
        };
        let applied: proto::Applied = codec::decode_strict(Bytes::from(bytes))?;
        let membership = applied.membership.unwrap_or_default();
        Ok(Self {
            last: applied.last.map(codec::raft::read_log_id),
            membership: codec::raft::read_stored_membership(membership)?,
            state_ms: applied.state_ms,
            level: applied.feature_level,
            digest: applied.digest.map(StateDigest),
        })
    }
}

/// The on-disk state database.
///
/// Installing a checkpoint creates a new `StateStore`. The old store stays readable, and deletes
/// its files when the last reference is dropped.
pub struct StateStore {
    rows: Option<WriteBehind>,
    path: PathBuf,
    seals: Seals,
    superseded: AtomicBool,
}

/// Row changes from a batch of applied entries, to be written atomically.
pub struct RowBatch<'a> {
    store: &'a StateStore,
    ops: Vec<RowOp>,
}

impl StateStore {
    /// Opens the newest state directory under `root`, or creates an empty one. Any other state
    /// directories are removed.
    pub fn open(root: &Path, families: &[&str]) -> io::Result<Arc<Self>> {
        Self::open_sealed(root, families, &Seals::default())
    }

    /// Like [`Self::open`], but encrypts values with `seals`. A state that does not use the current
    /// key is first re-encrypted into a copy.
    pub fn open_sealed(root: &Path, families: &[&str], seals: &Seals) -> io::Result<Arc<Self>> {
        fs::create_dir_all(root)?;
        let newest = generations(root)?.into_iter().max();
        for entry in fs::read_dir(root)? {
            let path = entry?.path();
            if newest.is_none_or(|newest| path != generation_path(root, newest)) {
                files::remove_directory(&path)?;
            }
        }
        let path = generation_path(root, newest.unwrap_or(1));
        let found = Self::open_at(path, families, seals)?;
        if cipher::initial_key_id(found.db())? == seals.current() {
            return Ok(found);
        }
        anneal_telemetry::info!(
            path = %found.path.display(),
            "encrypting the state with the current key; startup continues when this is done"
        );
        let path = found.path.clone();
        // Close the store before copying its files, so that all buffered data is flushed.
        drop(found);
        let fill = |staging: &Path| reseal::copy(&path, seals, staging, seals);
        let renewed = Self::create_next(root, families, seals, fill)?;
        files::remove_directory(&path)?;
        Ok(renewed)
    }

    /// Installs a checkpoint as the new state under `root`. Existing references to the previous
    /// store remain readable.
    pub fn install(
        root: &Path,
        checkpoint: &Path,
        families: &[&str],
        previous: &Self,
    ) -> io::Result<Arc<Self>> {
        let installed = Self::create_next(root, families, &previous.seals, |staging| {
            files::copy_database(checkpoint, staging)?;
            files::flush_files(staging)
        })?;
        previous.superseded.store(true, Ordering::Release);
        Ok(installed)
    }

    /// Creates the next state directory atomically. `fill` must durably populate a staging
    /// directory, which is then renamed and opened.
    fn create_next(
        root: &Path,
        families: &[&str],
        seals: &Seals,
        fill: impl FnOnce(&Path) -> io::Result<()>,
    ) -> io::Result<Arc<Self>> {
        let number = generations(root)?.into_iter().max().unwrap_or(0) + 1;
        let path = generation_path(root, number);
        let staging = path.with_extension(&UNFINISHED_SUFFIX[1..]);
        files::remove_directory(&staging)?;
        fill(&staging)?;
        failpoint::pass(Failpoint::InstallUnnamed);
        files::rename_directory(&staging, &path)?;
        Self::open_at(path, families, seals)
    }

    fn open_at(path: PathBuf, families: &[&str], seals: &Seals) -> io::Result<Arc<Self>> {
        let db = database(&path, families)?;
        let cipher = Cipher::for_writable(&db, seals)?;
        Ok(Arc::new(Self {
            rows: Some(WriteBehind::new(Database::new(db), families, cipher)?),
            path,
            seals: seals.clone(),
            superseded: AtomicBool::new(false),
        }))
    }

    pub(super) fn rows(&self) -> &WriteBehind {
        self.rows.as_ref().expect("`rows` is only taken on drop")
    }

    /// Returns the underlying database, which does not include buffered writes.
    pub(crate) fn db(&self) -> &DB {
        self.rows().db()
    }

    /// Returns a receiver for detecting that the database has closed, at which point `changed`
    /// returns an error.
    pub(crate) fn closed(&self) -> watch::Receiver<()> {
        self.rows().db().closed()
    }

    /// Returns the handle of a column family that the store was opened with.
    #[cfg(test)]
    pub(crate) fn family(&self, name: &str) -> &rocksdb::ColumnFamily {
        self.db()
            .cf_handle(name)
            .expect("the database was opened with all column families")
    }

    /// Reads the latest value of a row, including buffered writes.
    pub fn get(&self, family: &str, key: &[u8]) -> io::Result<Option<Vec<u8>>> {
        self.rows().get(family, key)
    }

    /// Returns a consistent snapshot of the current rows.
    pub(crate) fn pin(&self) -> RowSnapshot<'_> {
        self.rows().pin()
    }

    /// Iterates over the on-disk rows of a column family, excluding buffered writes. The scan does
    /// not fill the block cache, to avoid evicting frequently read rows.
    pub(crate) fn all_on_disk(
        &self,
        family: &str,
    ) -> impl Iterator<Item = io::Result<(Box<[u8]>, Vec<u8>)>> {
        let mut read_options = ReadOptions::default();
        read_options.fill_cache(false);
        let rows = self.rows();
        let stored =
            rows.db()
                .iterator_cf_opt(rows.family(family), read_options, IteratorMode::Start);
        stored.map(move |row| {
            let (key, stored) = row.map_err(io_error)?;
            let value = rows.cipher().open(family, &key, stored.into_vec())?;
            Ok((key, value))
        })
    }

    /// Returns the applied position in the database, excluding buffered writes.
    pub fn position(&self) -> io::Result<AppliedPosition> {
        AppliedPosition::read(self.db())
    }

    /// Starts an empty batch of row changes.
    pub fn batch(&self) -> RowBatch<'_> {
        RowBatch {
            store: self,
            ops: Vec::new(),
        }
    }

    /// Writes a consistent copy of all rows and their position to a new directory.
    pub(super) fn checkpoint_to(&self, path: &Path) -> io::Result<()> {
        self.rows().write_all()?;
        RocksCheckpoint::new(self.db())
            .and_then(|checkpoint| checkpoint.create_checkpoint(path))
            .map_err(io_error)?;
        failpoint::pass(Failpoint::CheckpointUnflushed);
        files::flush_files(path)
    }
}

impl Drop for StateStore {
    fn drop(&mut self) {
        drop(self.rows.take());
        if self.superseded.load(Ordering::Acquire)
            && let Err(error) = files::remove_directory(&self.path)
        {
            anneal_telemetry::warn!(path = %self.path.display(), %error, "failed to remove a superseded state directory");
        }
    }
}

impl RowBatch<'_> {
    /// Inserts or overwrites a row.
    pub fn put(&mut self, family: &str, key: Vec<u8>, value: Bytes) {
        let family = self.store.rows().family_index(family);
        let value = Some(value);
        self.ops.push(RowOp::Put { family, key, value });
    }

    pub fn delete(&mut self, family: &str, key: Vec<u8>) {
        let family = self.store.rows().family_index(family);
        let value = None;
        self.ops.push(RowOp::Put { family, key, value });
    }

    /// Deletes the rows with keys in `from..to`.
    pub fn delete_range(&mut self, family: &str, from: Vec<u8>, to: Vec<u8>) {
        let family = self.store.rows().family_index(family);
        let keys = from..to;
        self.ops.push(RowOp::RemoveRange { family, keys });
    }

    /// Queues the batch for writing, along with `position`, the last log position that the batch
    /// covers. The changes are visible to reads immediately.
    ///
    /// # Errors
    ///
    /// Returns an error if a background write has failed.
    pub fn write(self, position: &AppliedPosition) -> io::Result<()> {
        self.store.rows().enqueue(self.ops, position.clone())
    }
}

/// Opens or creates a state database.
pub(super) fn database(path: &Path, families: &[&str]) -> io::Result<DB> {
    let cache = Cache::new_lru_cache(BLOCK_CACHE_BYTES);
    let mut options = options::database();
    options.create_if_missing(true);
    options.create_missing_column_families(true);
    options.set_atomic_flush(true);
    options.set_db_write_buffer_size(MEMTABLE_BYTES);
    options.set_max_open_files(MAX_OPEN_FILES);
    let metadata = options::family(cached_blocks(&cache));
    let metadata = ColumnFamilyDescriptor::new(DEFAULT_COLUMN_FAMILY_NAME, metadata);
    let rows = families
        .iter()
        .map(|name| ColumnFamilyDescriptor::new(*name, row_options(&cache)));
    DB::open_cf_descriptors(&options, path, rows.chain([metadata])).map_err(|error| {
        let error = io_error(error);
        let text = format!("cannot open the state in {}: {error}", path.display());
        io::Error::new(error.kind(), text)
    })
}

/// Returns the options for writing table files of a state database.
pub(super) fn table_options() -> Options {
    row_options(&Cache::new_lru_cache(0))
}

/// Reads the applied position and the data key ID from a closed checkpoint or state database. A key
/// ID of 0 means unencrypted.
pub(super) fn read_metadata(path: &Path) -> io::Result<(AppliedPosition, u32)> {
    let families = [DEFAULT_COLUMN_FAMILY_NAME];
    let db = DB::open_cf_for_read_only(&options::database(), path, families, false);
    let db = db.map_err(io_error)?;
    Ok((AppliedPosition::read(&db)?, cipher::initial_key_id(&db)?))
}

/// Reads every row of a closed checkpoint or state database, so that RocksDB verifies its checksums.
pub(crate) fn verify_rows(path: &Path) -> io::Result<()> {
    let options = options::database();
    let families = DB::list_cf(&options, path).map_err(io_error)?;
    let db = DB::open_cf_for_read_only(&options, path, &families, false).map_err(io_error)?;
    for name in &families {
        let family = db
            .cf_handle(name)
            .expect("the database was opened with all column families");
        let mut read_options = ReadOptions::default();
        read_options.fill_cache(false);
        let mut rows = db.raw_iterator_cf_opt(family, read_options);
        rows.seek_to_first();
        while rows.valid() {
            rows.next();
        }
        rows.status().map_err(io_error)?;
    }
    Ok(())
}

fn cached_blocks(cache: &Cache) -> BlockBasedOptions {
    let mut blocks = BlockBasedOptions::default();
    blocks.set_block_cache(cache);
    blocks
}

fn row_options(cache: &Cache) -> Options {
    let mut blocks = cached_blocks(cache);
    blocks.set_bloom_filter(FILTER_BITS, false);
    let mut options = options::family(blocks);
    options.set_compaction_style(DBCompactionStyle::Universal);
    options.set_level_zero_file_num_compaction_trigger(COMPACTION_TRIGGER_RUNS);
    options.set_level_zero_slowdown_writes_trigger(WRITE_STALL_RUNS[0]);
    options.set_level_zero_stop_writes_trigger(WRITE_STALL_RUNS[1]);
    options
}

fn generation_path(root: &Path, number: u64) -> PathBuf {
    root.join(number.to_string())
}

fn generations(root: &Path) -> io::Result<Vec<u64>> {
    let mut numbers = Vec::new();
    for entry in fs::read_dir(root)? {
        if let Some(number) = entry?
            .file_name()
            .to_str()
            .and_then(|name| name.parse().ok())
        {
            numbers.push(number);
        }
    }
    Ok(numbers)
}
