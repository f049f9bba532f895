//! Limits how far a follower's log runs ahead of its state machine.
//!
//! openraft reads committed entries into memory by the thousand, whatever their size, and a member
//! appends entries much faster than it applies them. Without this limit, a member that catches up
//! on large commands would hold gigabytes of them.

use tokio::sync::watch;

use crate::storage::log::LogStore;

/// Size of the unapplied entries above which a follower accepts no more. Several times the size of
/// an apply batch, so that the state machine does not wait for the network.
pub(super) const MAX_BACKLOG_BYTES: u64 = 32 << 20;

/// Waits until at most `max_bytes` of the log are unapplied, or every committed entry is applied.
/// Uncommitted entries cannot end the wait, because the leader may need this member to commit them.
pub(super) async fn wait_for_room(
    log: &LogStore,
    mut applied: watch::Receiver<u64>,
    max_bytes: u64,
) {
    loop {
        let index = *applied.borrow_and_update();
        let has_room = log.bytes_after(index) <= max_bytes || !log.is_committed(index + 1);
        if has_room || applied.changed().await.is_err() {
            return;
        }
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;
    use openraft::EntryPayload;

    use super::*;
    use crate::types::{Entry, LeadershipId, LogId, Proposal};

    const MIB: u64 = 1 << 20;

    fn id(index: u64) -> LogId {
        let leader = LeadershipId {
            term: 1,
            node_id: 1,
        };
        LogId::new(leader, index)
    }

    #[tokio::test]
    async fn follower_waits_only_while_committed_entries_are_unapplied() {
        let directory = tempfile::tempdir().unwrap();
        let mut log = LogStore::open(directory.path(), 1 << 10).unwrap();
        let entries = (0..=8).map(|index| Entry {
            log_id: id(index),
            payload: EntryPayload::Normal(Proposal {
                command: vec![0; MIB as usize].into(),
            }),
        });
        log.append_durably(entries.collect()).await.unwrap();
        let applied = watch::Sender::new(0);
        let room = || Box::pin(wait_for_room(&log, applied.subscribe(), 4 * MIB));
        assert!(room().now_or_never().is_some(), "nothing is committed");

        for (committed, too_few, enough) in [(2, 1, 2), (8, 3, 6)] {
            log.mark_committed(id(committed));
            let mut waiting = room();
            applied.send_replace(too_few);
            assert!((&mut waiting).now_or_never().is_none());
            applied.send_replace(enough);
            assert!(waiting.now_or_never().is_some());
        }
    }
}
