//! Write-behind buffer for rows. Changes are held in memory for up to half a second, served to
//! readers from memory, and written in large batches by a background thread.
//!
//! `apply` is the only part of a member that cannot be parallelized, and memtable inserts would
//! take a third of its time. Buffering does not weaken durability: rows are never synced, and a
//! restart replays the log from the stored position. Rows and their position are written in the
//! same batch, in log order. This module does not depend on the meaning of rows.

use std::{
    collections::VecDeque,
    io,
    panic::{AssertUnwindSafe, catch_unwind},
    sync::{Arc, Condvar, Mutex, MutexGuard},
    thread::JoinHandle,
    time::{Duration, Instant},
};

use anneal_failpoint::{self as failpoint, Failpoint};
use rocksdb::WriteBatch;

use super::{
    Database,
    cipher::Cipher,
    generation::{Generation, RowOp},
    io_error,
    pinned::RowSnapshot,
    state::{APPLIED, AppliedPosition},
};

/// Maximum time that a change is buffered. A row that changes repeatedly within this time is
/// written only once.
const MAX_DELAY: Duration = Duration::from_millis(500);
/// Buffer size that triggers a write before `MAX_DELAY` has elapsed.
const WRITE_THRESHOLD_BYTES: usize = 4 << 20;
/// Buffer size above which callers block until the writer catches up.
const MAX_BUFFERED_BYTES: usize = 8 << 20;
/// A write to the database starts once this many batches of changes (`Generation`s) are waiting in
/// memory. The number must stay small, because a read may have to search every batch.
const WRITE_THRESHOLD_GENERATIONS: usize = 8;

/// A database with a write-behind buffer and its writer thread.
pub(super) struct WriteBehind {
    shared: Arc<WriteBehindShared>,
    writer: Option<JoinHandle<()>>,
}

struct WriteBehindShared {
    db: Database,
    cipher: Cipher,
    families: Vec<String>,
    queue: Mutex<WriteQueue>,
    /// Wakes the writer thread when a write may be due.
    work: Condvar,
    /// Wakes waiting callers when a write has finished or failed.
    written: Condvar,
}

struct WriteQueue {
    /// The buffer to which new row changes are added.
    open: Generation,
    /// Arrival time of the oldest change that the writer has not picked up yet.
    since: Option<Instant>,
    /// Buffers that accept no more changes and are waiting to be written, oldest first. Each buffer
    /// stays in the queue until its write completes.
    sealed: VecDeque<Arc<Generation>>,
    sealed_bytes: usize,
    /// Set when a caller is waiting for all buffered changes to be written.
    flush_requested: bool,
    shutting_down: bool,
    /// The write error that stopped the writer thread, if any.
    failed: Option<(io::ErrorKind, String)>,
}

impl WriteQueue {
    fn is_empty(&self) -> bool {
        self.open.position.is_none() && self.sealed.is_empty()
    }

    fn seal(&mut self) {
        if self.open.position.is_none() {
            return;
        }
        let next = Generation::new(self.open.rows.len());
        let sealed = std::mem::replace(&mut self.open, next);
        self.sealed_bytes += sealed.bytes;
        self.sealed.push_back(Arc::new(sealed));
    }

    /// Returns whether the buffer should be written without further delay.
    fn is_due(&self) -> bool {
        self.flush_requested
            || self.shutting_down
            || self.open.bytes + self.sealed_bytes >= WRITE_THRESHOLD_BYTES
            || self.sealed.len() >= WRITE_THRESHOLD_GENERATIONS
    }

    fn check(&self) -> io::Result<()> {
        match &self.failed {
            Some((kind, reason)) => Err(io::Error::new(*kind, reason.clone())),
            None => Ok(()),
        }
    }
}

impl WriteBehind {
    /// Wraps a database that was opened with `families`, and starts the writer thread.
    pub(super) fn new(db: Database, families: &[&str], cipher: Cipher) -> io::Result<Self> {
        let shared = Arc::new(WriteBehindShared {
            db,
            cipher,
            families: families.iter().map(|name| (*name).to_owned()).collect(),
            queue: Mutex::new(WriteQueue {
                open: Generation::new(families.len()),
                since: None,
                sealed: VecDeque::new(),
                sealed_bytes: 0,
                flush_requested: false,
                shutting_down: false,
                failed: None,
            }),
            work: Condvar::new(),
            written: Condvar::new(),
        });
        let writer = std::thread::Builder::new()
            .name("row-writer".into())
            .spawn({
                let shared = shared.clone();
                move || shared.run()
            })?;
        Ok(Self {
            shared,
            writer: Some(writer),
        })
    }

    pub(super) fn db(&self) -> &Database {
        &self.shared.db
    }

    /// Returns the cipher for the database's values.
    pub(super) fn cipher(&self) -> &Cipher {
        &self.shared.cipher
    }

    pub(super) fn family(&self, name: &str) -> &rocksdb::ColumnFamily {
        self.db()
            .cf_handle(name)
            .expect("the database was opened with all column families")
    }

    /// Returns the index of the column family `name`.
    pub(super) fn family_index(&self, name: &str) -> usize {
        let families = &self.shared.families;
        let found = families.iter().position(|family| *family == name);
        found.expect("the database was opened with all column families")
    }

    /// Adds the row changes `ops` to the write buffer. `position` identifies the last log entry
    /// that the changes include. Blocks while the buffer is over its size limit.
    pub(super) fn enqueue(&self, ops: Vec<RowOp>, position: AppliedPosition) -> io::Result<()> {
        let mut queue = self.shared.lock();
        queue.check()?;
        let was_due = queue.is_due();
        let first = queue.since.is_none();
        for op in ops {
            queue.open.add(op);
        }
        queue.open.position = Some(position);
        queue.since.get_or_insert_with(Instant::now);
        if first || (!was_due && queue.is_due()) {
            self.shared.work.notify_one();
        }
        while queue.open.bytes + queue.sealed_bytes > MAX_BUFFERED_BYTES && queue.failed.is_none() {
            queue = self.shared.wait_for_writer(queue);
        }
        queue.check()
    }

    /// Blocks until all changes buffered so far are written to the database.
    pub(super) fn write_all(&self) -> io::Result<()> {
        let mut queue = self.shared.lock();
        queue.seal();
        let Some(last) = queue.sealed.back().cloned() else {
            return queue.check();
        };
        while queue.failed.is_none() && queue.sealed.iter().any(|it| Arc::ptr_eq(it, &last)) {
            queue.flush_requested = true;
            self.shared.work.notify_one();
            queue = self.shared.wait_for_writer(queue);
        }
        queue.check()
    }

    /// Reads the latest value of a row, including buffered changes.
    pub(super) fn get(&self, family: &str, key: &[u8]) -> io::Result<Option<Vec<u8>>> {
        let number = self.family_index(family);
        {
            let queue = self.shared.lock();
            let sealed = queue.sealed.iter().rev().map(|it| &**it);
            let mut newest_first = std::iter::once(&queue.open).chain(sealed);
            if let Some(value) = newest_first.find_map(|it| it.find(number, key)) {
                return Ok(value.map(<[u8]>::to_vec));
            }
        }
        // The row is not buffered, so the database has its latest value. A change leaves the buffer
        // only after reaching the database.
        let found = self.db().get_cf(self.family(family), key);
        let stored = found.map_err(io_error)?;
        let open = |stored| self.cipher().open(family, key, stored);
        stored.map(open).transpose()
    }

    /// Returns a consistent snapshot of the current rows.
    pub(super) fn pin(&self) -> RowSnapshot<'_> {
        let mut queue = self.shared.lock();
        queue.seal();
        if queue.is_due() {
            self.shared.work.notify_one();
        }
        RowSnapshot {
            rows: self,
            snapshot: self.db().snapshot(),
            buffered: queue.sealed.iter().cloned().collect(),
        }
    }
}

impl Drop for WriteBehind {
    fn drop(&mut self) {
        self.shared.lock().shutting_down = true;
        self.shared.work.notify_one();
        if let Some(writer) = self.writer.take() {
            // `join` fails only if the writer thread panicked. The panic was already reported, so
            // ignore the error.
            let _ = writer.join();
        }
    }
}

impl WriteBehindShared {
    fn lock(&self) -> MutexGuard<'_, WriteQueue> {
        self.queue.lock().expect("write queue lock is not poisoned")
    }

    fn wait_for_writer<'q>(&self, queue: MutexGuard<'q, WriteQueue>) -> MutexGuard<'q, WriteQueue> {
        self.written
            .wait(queue)
            .expect("write queue lock is not poisoned")
    }

    /// Main loop of the writer thread.
    fn run(&self) {
        while let Some(sealed) = self.next_generations() {
            let written = catch_unwind(AssertUnwindSafe(|| self.write(&sealed)))
                .unwrap_or_else(|_| Err(io::Error::other("the row writer has panicked")));
            let mut queue = self.lock();
            match written {
                Ok(()) => {
                    for generation in &sealed {
                        queue.sealed.pop_front();
                        queue.sealed_bytes -= generation.bytes;
                    }
                }
                Err(error) => queue.failed = Some((error.kind(), error.to_string())),
            }
            self.written.notify_all();
            if queue.failed.is_some() {
                return;
            }
        }
    }

    /// Blocks until a write is due, and returns the buffered batches of changes to write. Returns
    /// `None` at shutdown, once the buffer is empty.
    fn next_generations(&self) -> Option<Vec<Arc<Generation>>> {
        let mut queue = self.lock();
        loop {
            if queue.is_empty() {
                if queue.shutting_down {
                    return None;
                }
                queue.since = None;
                queue.flush_requested = false;
                queue = self
                    .work
                    .wait(queue)
                    .expect("write queue lock is not poisoned");
                continue;
            }
            let waited = queue.since.map_or(MAX_DELAY, |since| since.elapsed());
            let Some(left) = MAX_DELAY.checked_sub(waited).filter(|_| !queue.is_due()) else {
                break;
            };
            let waited = self.work.wait_timeout(queue, left);
            queue = waited.expect("write queue lock is not poisoned").0;
        }
        queue.seal();
        queue.since = None;
        queue.flush_requested = false;
        Some(queue.sealed.iter().cloned().collect())
    }

    fn write(&self, generations: &[Arc<Generation>]) -> io::Result<()> {
        let mut batch = WriteBatch::default();
        let families: Vec<_> = self
            .families
            .iter()
            .map(|name| {
                self.db
                    .cf_handle(name)
                    .expect("the database was opened with all column families")
            })
            .collect();
        for (at, generation) in generations.iter().enumerate() {
            let later = &generations[at + 1..];
            for (family, keys) in &generation.removed {
                batch.delete_range_cf(families[*family], &keys.start, &keys.end);
            }
            for (number, rows) in generation.rows.iter().enumerate() {
                for (key, value) in rows {
                    if later.iter().any(|it| it.rows[number].contains_key(key)) {
                        continue;
                    }
                    let key = &key.bytes;
                    match value {
                        Some(value) => {
                            let value = self.cipher.seal(&self.families[number], key, value);
                            batch.put_cf(families[number], key, value);
                        }
                        None => batch.delete_cf(families[number], key),
                    }
                }
            }
        }
        let position = generations.iter().rev().find_map(|it| it.position.as_ref());
        if let Some(position) = position {
            batch.put(APPLIED, position.encode());
        }
        self.db.write_without_wal(batch).map_err(io_error)?;
        failpoint::pass(Failpoint::RowsWritten);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use bytes::Bytes;
    use proptest::prelude::*;
    use rocksdb::Direction;

    use super::*;
    use crate::{
        storage::state::StateStore,
        types::{LeadershipId, LogId},
    };

    const FAMILIES: [&str; 2] = ["one", "two"];

    type Rows = [BTreeMap<Vec<u8>, Vec<u8>>; 2];

    fn position(index: u64) -> AppliedPosition {
        let leader = LeadershipId {
            term: 1,
            node_id: 1,
        };
        AppliedPosition {
            last: Some(LogId::new(leader, index)),
            ..AppliedPosition::default()
        }
    }

    fn key() -> impl Strategy<Value = Vec<u8>> {
        prop::collection::vec(0..3u8, 1..4)
    }

    #[derive(Clone, Debug)]
    enum Change {
        Put(usize, Vec<u8>, u8),
        Remove(usize, Vec<u8>),
        RemoveRange(usize, Vec<u8>, Vec<u8>),
    }

    #[derive(Clone, Debug)]
    enum TestAction {
        Write(Vec<Change>),
        WriteAll,
        Pin,
        /// Checks that the most recently taken snapshot still returns the expected rows, then drops
        /// the snapshot.
        ReadPinned,
        Read(usize, Vec<u8>, Vec<u8>),
        Reopen,
    }

    fn change() -> impl Strategy<Value = Change> {
        let family = 0..2usize;
        prop_oneof![
            5 => (family.clone(), key(), any::<u8>()).prop_map(|(f, k, v)| Change::Put(f, k, v)),
            2 => (family.clone(), key()).prop_map(|(f, k)| Change::Remove(f, k)),
            1 => (family, key(), key()).prop_map(|(f, a, b)| {
                Change::RemoveRange(f, a.clone().min(b.clone()), a.max(b))
            }),
        ]
    }

    fn act() -> impl Strategy<Value = TestAction> {
        prop_oneof![
            6 => prop::collection::vec(change(), 0..6).prop_map(TestAction::Write),
            1 => Just(TestAction::WriteAll),
            2 => Just(TestAction::Pin),
            2 => Just(TestAction::ReadPinned),
            3 => (0..2usize, key(), key()).prop_map(|(f, a, b)| TestAction::Read(f, a, b)),
            1 => Just(TestAction::Reopen),
        ]
    }

    fn apply_changes(changes: &[Change], store: &StateStore, rows: &mut Rows, index: u64) {
        let mut batch = store.batch();
        for change in changes.iter().cloned() {
            match change {
                Change::Put(family, key, value) => {
                    batch.put(FAMILIES[family], key.clone(), vec![value].into());
                    rows[family].insert(key, vec![value]);
                }
                Change::Remove(family, key) => {
                    rows[family].remove(&key);
                    batch.delete(FAMILIES[family], key);
                }
                Change::RemoveRange(family, from, to) => {
                    rows[family].retain(|key, _| !(from <= *key && *key < to));
                    batch.delete_range(FAMILIES[family], from, to);
                }
            }
        }
        batch.write(&position(index)).unwrap();
    }

    fn found(
        pinned: &RowSnapshot<'_>,
        family: usize,
        from: &[u8],
        to: &[u8],
    ) -> Vec<(Vec<u8>, Vec<u8>)> {
        let towards = |direction| {
            let rows = pinned.rows(direction, FAMILIES[family], from, to.to_vec());
            let rows = rows.map(|row| row.map(|(key, value)| (key.into_vec(), value)));
            rows.collect::<io::Result<Vec<_>>>().unwrap()
        };
        let found = towards(Direction::Forward);
        let mut back = towards(Direction::Reverse);
        back.reverse();
        assert_eq!(back, found, "reverse iteration yields the same rows");
        found
    }

    fn expected(rows: &Rows, family: usize, from: &[u8], to: &[u8]) -> Vec<(Vec<u8>, Vec<u8>)> {
        let within = |key: &[u8]| from <= key && (to.is_empty() || key < to);
        let rows = rows[family].iter().filter(|(key, _)| within(key));
        rows.map(|(key, value)| (key.clone(), value.clone()))
            .collect()
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(64))]
        #[test]
        fn buffered_writes_read_like_written_rows(acts in prop::collection::vec(act(), 1..40)) {
            let directory = tempfile::tempdir().unwrap();
            let mut index = 0;
            let mut rows = Rows::default();
            let mut acts = acts.into_iter().peekable();
            while acts.peek().is_some() {
                let store = StateStore::open(directory.path(), &FAMILIES).unwrap();
                prop_assert_eq!(store.position().unwrap().index(), index, "the position survives a reopen");
                let mut pinned = Vec::new();
                for act in acts.by_ref() {
                    match act {
                        TestAction::Write(changes) => {
                            index += 1;
                            apply_changes(&changes, &store, &mut rows, index);
                        }
                        TestAction::WriteAll => {
                            let checkpoint = directory.path().with_extension(index.to_string());
                            store.checkpoint_to(&checkpoint).unwrap();
                            std::fs::remove_dir_all(&checkpoint).unwrap();
                            prop_assert_eq!(store.position().unwrap().index(), index);
                        }
                        TestAction::Pin => pinned.push((store.pin(), rows.clone())),
                        TestAction::ReadPinned => {
                            let Some((pinned, rows)) = pinned.pop() else { continue };
                            for (family, name) in FAMILIES.iter().enumerate() {
                                let all = expected(&rows, family, b"", b"");
                                for (key, value) in &all {
                                    let found = pinned.get(name, key).unwrap();
                                    prop_assert_eq!(found.as_ref(), Some(value));
                                }
                                prop_assert_eq!(found(&pinned, family, b"", b""), all);
                            }
                        }
                        TestAction::Read(family, from, to) => {
                            let value = store.get(FAMILIES[family], &from).unwrap();
                            prop_assert_eq!(value.as_ref(), rows[family].get(&from));
                            let all = expected(&rows, family, &from, &to);
                            prop_assert_eq!(found(&store.pin(), family, &from, &to), all);
                        }
                        TestAction::Reopen => break,
                    }
                }
            }
        }
    }

    #[test]
    fn full_buffer_blocks_caller_without_losing_rows() {
        let directory = tempfile::tempdir().unwrap();
        let store = StateStore::open(directory.path(), &FAMILIES).unwrap();
        let large = Bytes::from(vec![7; MAX_BUFFERED_BYTES / 4]);
        for index in 1..=40u64 {
            let mut batch = store.batch();
            batch.put(FAMILIES[0], index.to_be_bytes().into(), large.clone());
            batch.write(&position(index)).unwrap();
            let queue = store.rows().shared.lock();
            assert!(queue.open.bytes + queue.sealed_bytes <= MAX_BUFFERED_BYTES);
        }
        assert_eq!(found(&store.pin(), 0, b"", b"").len(), 40);
        drop(store);
        let store = StateStore::open(directory.path(), &FAMILIES).unwrap();
        assert_eq!(store.position().unwrap().index(), 40);
        assert_eq!(found(&store.pin(), 0, b"", b"").len(), 40);
    }

    #[test]
    fn write_failure_is_returned_to_later_callers() {
        let directory = tempfile::tempdir().unwrap();
        let store = StateStore::open(directory.path(), &FAMILIES).unwrap();
        let mut queue = store.rows().shared.lock();
        queue.failed = Some((io::ErrorKind::StorageFull, "no space".into()));
        drop(queue);
        let error = store.batch().write(&position(1)).unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::StorageFull);
        assert!(
            store
                .checkpoint_to(&directory.path().join("checkpoint"))
                .is_err()
        );
    }
}
