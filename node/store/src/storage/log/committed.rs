//! Rejects requests from a leader whose log conflicts with entries that this member knows to be
//! committed.
//!
//! Raft elects such a leader only if a member's files were rolled back to an older copy. openraft
//! does not handle that case: it assumes that committed entries match, and would silently skip the
//! leader's conflicting entries.

use std::io;

use super::LogStore;
use crate::types::{LogId, Vote};

impl LogStore {
    /// Marks entries up to `id` as committed. An applied entry is known to be committed even if the
    /// stored commit index is older.
    pub(crate) fn mark_committed(&self, id: LogId) {
        let mut state = self.shared.lock();
        if state.committed.is_none_or(|known| known.index < id.index) {
            state.committed = Some(id);
        }
    }

    /// Returns whether the entry `index` is known to be committed.
    pub(crate) fn is_committed(&self, index: u64) -> bool {
        let committed = self.shared.lock().committed;
        committed.is_some_and(|committed| committed.index >= index)
    }

    /// Returns an error if truncating from `index` would remove committed entries.
    pub(super) fn check_uncommitted(&self, index: u64) -> io::Result<()> {
        match self.shared.lock().committed {
            Some(committed) if committed.index >= index => Err(conflict(index, committed)),
            _ => Ok(()),
        }
    }

    /// Checks the log IDs that `leader` has sent against the local log. Returns an error if an ID
    /// conflicts with the entry that this member has committed at the same index.
    pub(crate) fn check_leader_entries(
        &self,
        leader: &Vote,
        ids: impl IntoIterator<Item = LogId>,
    ) -> io::Result<()> {
        let (vote, committed) = {
            let state = self.shared.lock();
            (state.vote, state.committed)
        };
        // Skip the check for a deposed leader, whose log may have uncommitted entries at any index.
        // Raft rejects the requests of such a leader anyway.
        let is_deposed = vote.is_some_and(|vote| leader.leader_id < vote.leader_id);
        let Some(committed) = committed.filter(|_| !is_deposed) else {
            return Ok(());
        };
        let contradiction = ids
            .into_iter()
            .take_while(|id| id.index <= committed.index)
            .find(|id| *id > committed || (id.index == committed.index && *id != committed));
        contradiction.map_or(Ok(()), |id| Err(conflict(id.index, committed)))
    }
}

fn conflict(index: u64, committed: LogId) -> io::Error {
    let text = format!(
        "the leader's log conflicts with this member's log from entry {index}, although entries \
         up to {} are committed here. Files were rolled back on this member or on other members. \
         No entries were removed. Stop all members and keep their data directories until you \
         know which members lost data",
        committed.index
    );
    io::Error::new(io::ErrorKind::InvalidData, text)
}

#[cfg(test)]
mod tests {
    use openraft::storage::RaftLogStorage;

    use super::*;
    use crate::types::LeadershipId;

    fn id(term: u64, index: u64) -> LogId {
        LogId::new(LeadershipId { term, node_id: 1 }, index)
    }

    #[tokio::test]
    async fn only_current_leader_can_contradict_committed_entries() {
        let directory = tempfile::tempdir().unwrap();
        let mut log = LogStore::open(directory.path(), 1 << 10).unwrap();
        log.save_vote(&Vote::new_committed(4, 1)).await.unwrap();
        log.mark_committed(id(2, 5));
        let check = |term, ids: &[LogId]| {
            log.check_leader_entries(&Vote::new_committed(term, 1), ids.iter().copied())
        };
        check(4, &[id(1, 4), id(2, 5), id(4, 6)]).unwrap();
        check(3, &[id(3, 5)]).unwrap();
        let error = check(5, &[id(1, 3), id(3, 4), id(3, 5)]).unwrap_err();
        assert!(error.to_string().contains("from entry 4"), "{error}");
        let error = check(4, &[id(1, 5)]).unwrap_err();
        assert!(error.to_string().contains("from entry 5"), "{error}");
    }
}
