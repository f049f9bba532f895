//! The log writer thread. All pending writes are combined into one batch and flushed together.
//!
//! Votes and entries reach the disk in submission order, as Raft requires. No other Raft rule
//! affects this module. After a failed write, all further writes fail, since they could leave a gap
//! in the log.

use std::{
    collections::BTreeMap,
    io,
    sync::{
        Arc,
        mpsc::{Receiver, SyncSender, TryRecvError, sync_channel},
    },
    thread::JoinHandle,
    time::Instant,
};

use anneal_failpoint::{self as failpoint, Failpoint};
use anneal_seal::Seals;
use anneal_telemetry::{metrics::METRICS, pace::ByteCounter};
use openraft::storage::IOFlushed;
use prost::Message;
use rocksdb::{DB, WriteBatch};
use tokio::sync::{oneshot, watch};

use super::{COMMITTED, LogShared, PURGED, ROSTER, VOTE, VOTE_HISTORY, watermark::Watermark};
use crate::{
    codec,
    storage::{Database, io_error},
    types::{Entry, LogId, TypeConfig, Vote},
};

/// Maximum number of bytes that the writer flushes to disk at once.
///
/// Grouping writes is efficient: flushing 1 MiB costs little more than flushing 4 KiB. The size is
/// limited because the first write must wait for the whole group.
const MAX_GROUP_BYTES: usize = 4 << 20;
/// Maximum number of writes that are flushed together. Limits how long a write waits while later
/// writes are added to its batch.
const MAX_GROUP_WRITES: usize = 4096;
/// Capacity of the write queue. Senders block while the queue is full.
const QUEUE_CAPACITY: usize = 8192;

static WRITTEN: ByteCounter = ByteCounter::new("bytes written to the log");

/// A request to the writer thread, with its completion callback if any.
pub(super) enum WriteRequest {
    Append {
        entries: Vec<Entry>,
        flushed: IOFlushed<TypeConfig>,
    },
    Vote {
        vote: Vote,
        /// Maps a peer's member ID to the latest term in which this member voted for or followed
        /// that peer.
        ///
        /// If the peer later reports a lower term, its files were rolled back to an older copy.
        /// `vote` names only one peer, so the history is needed to check the others.
        vote_history: BTreeMap<u64, u64>,
        done: ResultSender,
    },
    /// Saves the commit index without a flush, since a lost value is recovered from the leader.
    Committed(Option<LogId>),
    /// Saves the roster of member addresses and acknowledged Raft state. Syncs to disk only if a
    /// caller waits on `done`. Other updates may be lost in a crash, because peers can supply them
    /// again.
    Roster {
        roster: Vec<u8>,
        done: Option<ResultSender>,
    },
    TruncateFrom {
        index: u64,
        done: ResultSender,
    },
    Purge {
        upto: LogId,
        done: ResultSender,
    },
}

/// Reports the result of a write to the requester.
pub(super) type ResultSender = oneshot::Sender<io::Result<()>>;

/// Handle to the writer thread. On drop, the thread finishes the queued writes and exits.
pub(super) struct LogWriter {
    queue: Option<SyncSender<WriteRequest>>,
    thread: Option<JoinHandle<()>>,
    /// Detects the exit of the writer thread. That thread owns the channel's sender, so the channel
    /// closes when the thread exits.
    alive: watch::Receiver<()>,
}

impl LogWriter {
    pub(super) fn start(
        db: Arc<Database>,
        shared: Arc<LogShared>,
        acknowledged: Watermark,
        seals: Seals,
    ) -> io::Result<Self> {
        let (queue, receiver) = sync_channel(QUEUE_CAPACITY);
        let (alive_tx, alive) = watch::channel(());
        let thread = std::thread::Builder::new()
            .name("log-writer".into())
            .spawn(move || {
                // Hold the sender for the thread's lifetime, so that the `alive` channel closes
                // when the thread exits or panics.
                let _alive_tx = alive_tx;
                WriterLoop {
                    db,
                    shared,
                    seals,
                    acknowledged,
                    failed: None,
                }
                .run(&receiver);
            })?;
        Ok(Self {
            queue: Some(queue),
            thread: Some(thread),
            alive,
        })
    }

    /// Returns a receiver for detecting that the thread has exited or panicked, at which point
    /// `changed` returns an error.
    pub(super) fn alive(&self) -> watch::Receiver<()> {
        self.alive.clone()
    }

    pub(super) fn send(&self, write: WriteRequest) -> io::Result<()> {
        let stopped = || io::Error::other("the log writer has stopped");
        self.queue
            .as_ref()
            .ok_or_else(stopped)?
            .send(write)
            .map_err(|_| stopped())
    }
}

impl Drop for LogWriter {
    fn drop(&mut self) {
        self.queue = None;
        if let Some(thread) = self.thread.take() {
            // `join` fails only if the writer thread panicked. The panic was already reported, so
            // ignore the error.
            let _ = thread.join();
        }
    }
}

struct WriterLoop {
    db: Arc<Database>,
    shared: Arc<LogShared>,
    seals: Seals,
    acknowledged: Watermark,
    failed: Option<(io::ErrorKind, String)>,
}

impl WriterLoop {
    fn run(mut self, receiver: &Receiver<WriteRequest>) {
        while let Ok(first) = receiver.recv() {
            let mut group = WriteGroup::default();
            group.add(&self.db, &self.seals, first);
            while !group.is_full() {
                match receiver.try_recv() {
                    Ok(write) => group.add(&self.db, &self.seals, write),
                    Err(TryRecvError::Empty | TryRecvError::Disconnected) => break,
                }
            }
            self.write(group);
        }
    }

    fn write(&mut self, group: WriteGroup) {
        let result = match &self.failed {
            Some((kind, text)) => Err(io::Error::new(*kind, text.clone())),
            None => self.write_group(group.batch, group.sync, group.truncated_to, group.last),
        };
        if let Err(error) = &result {
            self.failed
                .get_or_insert_with(|| (error.kind(), error.to_string()));
        }
        for completion in group.completions {
            let result = match &result {
                Ok(()) => Ok(()),
                Err(error) => Err(io::Error::new(error.kind(), error.to_string())),
            };
            match completion {
                Completion::Appended { last, flushed } => {
                    if let (Ok(()), Some(last)) = (&result, last) {
                        self.shared.mark_durable(last);
                    }
                    flushed.io_completed(result);
                }
                // Sending only fails if the requester is no longer waiting.
                Completion::Reply(done) => drop(done.send(result)),
            }
        }
    }

    fn write_group(
        &mut self,
        batch: WriteBatch,
        sync: bool,
        truncated_to: Option<u64>,
        last: Option<u64>,
    ) -> io::Result<()> {
        if let Some(index) = truncated_to {
            self.acknowledged.lower(index)?;
        }
        failpoint::pass(Failpoint::LogBeforeWrite);
        WRITTEN.add(batch.size_in_bytes());
        self.db.write(batch).map_err(io_error)?;
        if !sync {
            return Ok(());
        }
        failpoint::pass(Failpoint::LogBeforeFlush);
        let started = Instant::now();
        self.db.flush_wal(true).map_err(io_error)?;
        METRICS.record_flush(started.elapsed());
        failpoint::pass(Failpoint::LogBeforeWatermark);
        let sequence = self.db.latest_sequence_number();
        self.acknowledged.raise(last, sequence)?;
        failpoint::pass(Failpoint::LogBeforeAnswer);
        Ok(())
    }
}

enum Completion {
    Appended {
        last: Option<u64>,
        flushed: IOFlushed<TypeConfig>,
    },
    Reply(ResultSender),
}

/// A group of writes that is written and flushed together.
#[derive(Default)]
struct WriteGroup {
    batch: WriteBatch,
    writes: usize,
    sync: bool,
    /// If this batch of writes truncates the log, the index of the last entry that survives the
    /// truncation.
    truncated_to: Option<u64>,
    /// Index of the last log entry appended in this batch, if any. A truncation resets the field to
    /// `None`.
    last: Option<u64>,
    completions: Vec<Completion>,
}

impl WriteGroup {
    fn is_full(&self) -> bool {
        self.batch.size_in_bytes() >= MAX_GROUP_BYTES || self.writes >= MAX_GROUP_WRITES
    }

    fn add(&mut self, db: &DB, seals: &Seals, write: WriteRequest) {
        let (log, meta) = (super::entries_cf(db), super::meta_cf(db));
        self.writes += 1;
        match write {
            WriteRequest::Append { entries, flushed } => {
                self.sync = true;
                let last = entries.last().map(|entry| entry.log_id.index);
                self.last = last.or(self.last);
                for entry in &entries {
                    let key = entry.log_id.index.to_be_bytes();
                    let record = codec::raft::sealed_record(entry, seals);
                    self.batch.put_cf(log, key, record);
                }
                self.completions
                    .push(Completion::Appended { last, flushed });
            }
            WriteRequest::Vote {
                vote,
                vote_history,
                done,
            } => {
                self.sync = true;
                self.batch
                    .put_cf(meta, VOTE, codec::raft::vote(&vote).encode_to_vec());
                self.batch.put_cf(
                    meta,
                    VOTE_HISTORY,
                    codec::raft::vote_history(&vote_history).encode_to_vec(),
                );
                self.completions.push(Completion::Reply(done));
            }
            WriteRequest::Committed(None) => self.batch.delete_cf(meta, COMMITTED),
            WriteRequest::Committed(Some(id)) => {
                self.batch
                    .put_cf(meta, COMMITTED, codec::raft::log_id(&id).encode_to_vec());
            }
            WriteRequest::Roster { roster, done } => {
                self.batch.put_cf(meta, ROSTER, roster);
                self.sync |= done.is_some();
                self.completions.extend(done.map(Completion::Reply));
            }
            WriteRequest::TruncateFrom { index, done } => {
                // A checkpoint may be about to replace the truncated entries, and checkpoints are
                // synced to disk independently of the log. Sync the truncation too. Otherwise a
                // crash could leave the new checkpoint next to the old entries.
                self.sync = true;
                let last_kept = index.saturating_sub(1);
                self.truncated_to = Some(
                    self.truncated_to
                        .map_or(last_kept, |other| other.min(last_kept)),
                );
                self.last = None;
                self.batch
                    .delete_range_cf(log, index.to_be_bytes(), u64::MAX.to_be_bytes());
                self.completions.push(Completion::Reply(done));
            }
            WriteRequest::Purge { upto, done } => {
                let id = codec::raft::log_id(&upto).encode_to_vec();
                self.batch.put_cf(meta, PURGED, id);
                let end = (upto.index + 1).to_be_bytes();
                self.batch.delete_range_cf(log, 0u64.to_be_bytes(), end);
                self.completions.push(Completion::Reply(done));
            }
        }
    }
}
