//! Remembers which resources and instances were written recently, so that a cache can validate its
//! entries without reading their rows.

use std::collections::VecDeque;

use anneal_statemachine::{
    id::{InstanceId, ResourceId},
    row::RowKey,
};

/// Maximum number of recent row writes that `WriteJournal` remembers. This many records take 3 MiB.
const MAX_WRITES: usize = 1 << 17;

/// The resource or instance to which a written or deleted database row belongs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RowOwner {
    Resource(ResourceId),
    Instance(InstanceId),
}

pub(super) struct WriteJournal {
    /// The writes with their log indexes, oldest first.
    writes: VecDeque<(u64, RowOwner)>,
    /// `writes` holds every write after this log index. Writes at or before the index may be
    /// missing.
    complete_after: u64,
}

impl WriteJournal {
    pub(super) fn starting_after(index: u64) -> Self {
        Self {
            writes: VecDeque::new(),
            complete_after: index,
        }
    }

    pub(super) fn record(&mut self, index: u64, key: &RowKey) {
        let owner = match key {
            RowKey::Resource(id) => RowOwner::Resource(*id),
            RowKey::Instance(id)
            | RowKey::EdgePage(id, _)
            | RowKey::Attribute(id, _)
            | RowKey::Private(id)
            | RowKey::Properties(id) => RowOwner::Instance(*id),
            _ => return,
        };
        if self.writes.back() == Some(&(index, owner)) {
            return;
        }
        if self.writes.len() == MAX_WRITES
            && let Some((dropped, _)) = self.writes.pop_front()
        {
            self.complete_after = dropped;
        }
        self.writes.push_back((index, owner));
    }

    pub(super) fn after(&self, index: u64) -> Option<Vec<RowOwner>> {
        let start = self.writes.partition_point(|(at, _)| *at <= index);
        let owners = self.writes.range(start..).map(|(_, owner)| *owner);
        (index >= self.complete_after).then(|| owners.collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn writes_are_reported_completely_or_not_at_all() {
        let mut journal = WriteJournal::starting_after(5);
        assert_eq!((journal.after(4), journal.after(5)), (None, Some(vec![])));
        for id in 0..MAX_WRITES as u64 {
            journal.record(6, &RowKey::Private(InstanceId(id)));
        }
        assert_eq!(journal.after(5).unwrap().len(), MAX_WRITES);
        journal.record(7, &RowKey::Resource(ResourceId(1)));
        assert_eq!(journal.after(5), None);
        let newest = RowOwner::Resource(ResourceId(1));
        assert_eq!(journal.after(6), Some(vec![newest]));
    }
}
