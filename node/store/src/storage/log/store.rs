//! Implements openraft's log storage traits for `LogStore`. The on-disk layout is handled by the
//! sibling modules.

use std::{fmt::Debug, io, ops::RangeBounds};

use anneal_failpoint::{self as failpoint, Failpoint};
use futures_util::Stream;
use openraft::{
    LogState, OptionalSend, RaftLogReader,
    storage::{IOFlushed, RaftLogStorage},
    type_config::TypeConfigExt,
};
use tokio::sync::oneshot;

use super::{LogStore, cache, half_open, writer::WriteRequest};
use crate::types::{Entry, LogId, TypeConfig, Vote};

/// Maximum size of the entries in one replication message. Well below the gRPC limit, yet large
/// enough to amortize per-message overhead.
pub(super) const MAX_READ_BYTES: usize = 2 << 20;

impl RaftLogReader<TypeConfig> for LogStore {
    async fn try_get_log_entries<R>(&mut self, range: R) -> io::Result<Vec<Entry>>
    where
        R: RangeBounds<u64> + Clone + Debug + OptionalSend,
    {
        let (start, end) = half_open(&range);
        self.read(start, end, usize::MAX)
    }

    async fn limited_get_log_entries(&mut self, start: u64, end: u64) -> io::Result<Vec<Entry>> {
        self.read(start, end, MAX_READ_BYTES)
    }

    async fn entries_stream<R>(
        &mut self,
        range: R,
    ) -> impl Stream<Item = io::Result<Entry>> + OptionalSend
    where
        R: RangeBounds<u64> + Clone + Debug + OptionalSend,
    {
        let (start, end) = half_open(&range);
        let chunks = ChunkedEntries {
            log: self.clone(),
            next: start,
            end,
            chunk: Vec::new().into_iter(),
        };
        futures_util::stream::iter(chunks)
    }

    async fn read_vote(&mut self) -> io::Result<Option<Vote>> {
        Ok(self.shared.lock().vote)
    }
}

/// Iterator that reads a range of entries in bounded chunks.
struct ChunkedEntries {
    log: LogStore,
    next: u64,
    end: u64,
    chunk: std::vec::IntoIter<Entry>,
}

impl Iterator for ChunkedEntries {
    type Item = io::Result<Entry>;

    fn next(&mut self) -> Option<Self::Item> {
        if let Some(entry) = self.chunk.next() {
            self.next = entry.log_id.index + 1;
            return Some(Ok(entry));
        }
        if self.next >= self.end {
            return None;
        }
        match self.log.read(self.next, self.end, MAX_READ_BYTES) {
            Ok(entries) => self.chunk = entries.into_iter(),
            Err(error) => {
                self.end = self.next;
                return Some(Err(error));
            }
        }
        let entry = self.chunk.next()?;
        self.next = entry.log_id.index + 1;
        Some(Ok(entry))
    }
}

impl RaftLogStorage<TypeConfig> for LogStore {
    type LogReader = Self;

    async fn get_log_state(&mut self) -> io::Result<LogState<TypeConfig>> {
        let state = self.shared.lock();
        let last_purged_log_id = state.purged;
        Ok(LogState {
            last_purged_log_id,
            last_log_id: state.last.or(last_purged_log_id),
        })
    }

    async fn get_log_reader(&mut self) -> Self {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &Vote) -> io::Result<()> {
        let vote = *vote;
        failpoint::pass(Failpoint::VoteBeforeSave);
        let mut vote_history = self.vote_history();
        vote_history.insert(vote.leader_id.node_id, vote.leader_id.term);
        self.write_and_wait(|done| WriteRequest::Vote {
            vote,
            vote_history,
            done,
        })
        .await?;
        failpoint::pass(Failpoint::VoteSaved);
        let mut state = self.shared.lock();
        state.vote = Some(vote);
        state
            .vote_history
            .insert(vote.leader_id.node_id, vote.leader_id.term);
        Ok(())
    }

    async fn save_committed(&mut self, committed: Option<LogId>) -> io::Result<()> {
        if let Some(committed) = committed {
            self.mark_committed(committed);
        }
        self.writer.send(WriteRequest::Committed(committed))
    }

    async fn read_committed(&mut self) -> io::Result<Option<LogId>> {
        self.committed()
    }

    async fn append<I>(&mut self, entries: I, flushed: IOFlushed<TypeConfig>) -> io::Result<()>
    where
        I: IntoIterator<Item = Entry> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        let entries: Vec<Entry> = entries.into_iter().collect();
        {
            let mut state = self.shared.lock();
            for entry in &entries {
                state.last = Some(entry.log_id);
                state.size.append(entry.log_id.index, cache::cost(entry));
                state.cache.push(entry.clone());
            }
        }
        self.writer.send(WriteRequest::Append { entries, flushed })
    }

    async fn truncate_after(&mut self, last: Option<LogId>) -> io::Result<()> {
        let index = last.map_or(0, |last| last.index + 1);
        self.check_uncommitted(index)?;
        self.write_and_wait(|done| WriteRequest::TruncateFrom { index, done })
            .await?;
        // Truncate the cache only after the writer thread has truncated the log on disk. Until
        // then, an earlier append may still be in progress. When that append finished, it would
        // mark the removed indexes as durable in the cache.
        let mut state = self.shared.lock();
        state.cache.truncate_from(index);
        state.size.truncate_from(index);
        if state.last.is_some_and(|newest| newest.index >= index) {
            state.last = last;
        }
        Ok(())
    }

    async fn purge(&mut self, upto: LogId) -> io::Result<()> {
        failpoint::pass(Failpoint::PurgeBeforeWrite);
        self.write_and_wait(|done| WriteRequest::Purge { upto, done })
            .await?;
        failpoint::pass(Failpoint::Purged);
        let mut state = self.shared.lock();
        state.cache.purge(upto.index);
        state.size.purge(upto.index);
        // Both values must reach at least the index of `upto`, the last entry of a checkpoint.
        // Plain `max` compares terms first, so it could pick an uncommitted local entry with a
        // higher term but a lower index.
        state.purged = Some(max_by_index(state.purged, upto));
        state.last = Some(max_by_index(state.last, upto));
        Ok(())
    }
}

impl LogStore {
    /// Appends entries and waits until they are durable.
    pub async fn append_durably(&mut self, entries: Vec<Entry>) -> io::Result<()> {
        let (sender, flushed) = TypeConfig::oneshot::<io::Result<()>>();
        self.append(entries, IOFlushed::signal(sender)).await?;
        let ended = || io::Error::other("the log writer has stopped");
        flushed.await.map_err(|_| ended())?
    }

    pub(super) async fn write_and_wait(
        &self,
        write: impl FnOnce(oneshot::Sender<io::Result<()>>) -> WriteRequest,
    ) -> io::Result<()> {
        let (done, written) = oneshot::channel();
        self.writer.send(write(done))?;
        written
            .await
            .map_err(|_| io::Error::other("the log writer has stopped"))?
    }
}

/// Returns the log ID with the higher index. Raft's own ordering compares terms first.
fn max_by_index(known: Option<LogId>, upto: LogId) -> LogId {
    match known {
        Some(known) if known.index >= upto.index => known,
        _ => upto,
    }
}

#[cfg(test)]
mod tests {
    use openraft::EntryPayload;

    use super::*;
    use crate::types::LeadershipId;

    fn id(term: u64, index: u64) -> LogId {
        LogId::new(LeadershipId { term, node_id: 1 }, index)
    }

    #[tokio::test]
    async fn purge_past_end_advances_last_log_id_regardless_of_term() {
        let directory = tempfile::tempdir().unwrap();
        let mut log = LogStore::open(directory.path(), 1 << 10).unwrap();
        let uncommitted = (0..=4).map(|index| Entry {
            log_id: id(6, index),
            payload: EntryPayload::Blank,
        });
        log.append(uncommitted, IOFlushed::noop()).await.unwrap();
        // Simulate installing a checkpoint from a new leader (term 7). The checkpoint ends at term
        // 5, index 10, so it has a lower term but a higher index than the local entries.
        log.purge(id(5, 10)).await.unwrap();
        let state = log.get_log_state().await.unwrap();
        assert_eq!(state.last_purged_log_id, Some(id(5, 10)));
        assert_eq!(state.last_log_id, Some(id(5, 10)));

        let next = Entry {
            log_id: id(7, 11),
            payload: EntryPayload::Blank,
        };
        log.append([next], IOFlushed::noop()).await.unwrap();
        log.purge(id(5, 10)).await.unwrap();
        assert_eq!(log.last(), Some(id(7, 11)));
    }

    #[tokio::test]
    async fn committed_entries_are_never_truncated() {
        let directory = tempfile::tempdir().unwrap();
        let mut log = LogStore::open(directory.path(), 1 << 10).unwrap();
        let entries = (0..=9).map(|index| Entry {
            log_id: id(1, index),
            payload: EntryPayload::Blank,
        });
        log.append(entries, IOFlushed::noop()).await.unwrap();
        log.save_committed(Some(id(1, 5))).await.unwrap();
        let refused = log.truncate_after(Some(id(1, 4))).await.unwrap_err();
        assert!(refused.to_string().contains("up to 5"), "{refused}");
        log.truncate_after(Some(id(1, 8))).await.unwrap();
        // Simulate applying entry 7 while the saved commit index is still 5. An applied entry is
        // committed, so truncating it must fail.
        log.mark_committed(id(1, 7));
        let error = log.truncate_after(Some(id(1, 6))).await.unwrap_err();
        assert!(error.to_string().contains("up to 7"), "{error}");
        assert_eq!(log.last(), Some(id(1, 8)));
        drop(log);
        let mut log = LogStore::open(directory.path(), 1 << 10).unwrap();
        let error = log.truncate_after(None).await.unwrap_err();
        assert!(error.to_string().contains("are committed here"), "{error}");
        log.truncate_after(Some(id(1, 5))).await.unwrap();
        assert_eq!(log.last(), Some(id(1, 5)));
    }

    #[tokio::test]
    async fn truncated_vote_record_is_detected_on_open() {
        let directory = tempfile::tempdir().unwrap();
        let mut log = LogStore::open(directory.path(), 1 << 10).unwrap();
        let entries = [0, 1].map(|index| Entry {
            log_id: id(1, index),
            payload: EntryPayload::Blank,
        });
        log.append(entries, IOFlushed::noop()).await.unwrap();
        // Saving the first vote flushes all earlier writes. The second vote is thus alone in the
        // last WAL record, which the test truncates below.
        log.save_vote(&Vote::new(1, 1)).await.unwrap();
        log.save_vote(&Vote::new(7, 1)).await.unwrap();
        drop(log);
        let files = std::fs::read_dir(directory.path()).unwrap();
        let files = files.map(|entry| entry.unwrap().path());
        let newest = files
            .filter(|path| path.extension().is_some_and(|extension| extension == "log"))
            .max()
            .unwrap();
        let file = std::fs::File::options().write(true).open(newest).unwrap();
        file.set_len(file.metadata().unwrap().len() - 1).unwrap();
        let error = LogStore::open(directory.path(), 1 << 10).err().unwrap();
        assert!(error.to_string().contains("entries and votes"), "{error}");
    }
}
