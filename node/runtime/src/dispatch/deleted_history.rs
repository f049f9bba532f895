//! Limits the storage used by deleted stacks by expiring their event history.

use std::{collections::BTreeMap, io, time::Duration};

use anneal_statemachine::{
    command::CommandKind,
    id::{Revision, StackId},
    row::DeletedStackRow,
};
use anneal_store::replica::Replica;

/// Maximum total size of the events of all deleted stacks. The most recently deleted stacks are
/// kept.
const MAX_TOTAL_BYTES: u64 = 64 << 20;
/// Maximum age of a deleted stack's events. The age is relative to the most recent stack deletion,
/// not to the current time.
const MAX_AGE: Duration = Duration::from_secs(7 * 24 * 60 * 60);

/// Cache of the total event size, in bytes, of each deleted stack.
#[derive(Default)]
pub(super) struct DeletedHistory(BTreeMap<StackId, u64>);

impl DeletedHistory {
    /// Returns an `ExpireHistory` command for each deleted stack whose events exceed the retention
    /// limits.
    ///
    /// # Errors
    ///
    /// Returns an error if the event rows cannot be read.
    pub(super) fn expiry_commands(&mut self, replica: &Replica) -> io::Result<Vec<CommandKind>> {
        let deleted_at_ms = |(id, row): (StackId, &DeletedStackRow)| (row.deleted_wall_ms, id);
        let mut deleted: Vec<(u64, StackId)> =
            replica.read(|machine| machine.deleted_stacks().map(deleted_at_ms).collect());
        deleted.sort();
        self.0
            .retain(|id, _| deleted.iter().any(|(_, it)| it == id));
        let reader = replica.rows();
        let rows = reader.newest();
        for (_, id) in &deleted {
            if !self.0.contains_key(id) {
                let sizes = rows.event_sizes(*id)?;
                self.0
                    .insert(*id, sizes.iter().map(|(_, bytes)| bytes).sum());
            }
        }
        let newest_ms = deleted
            .last()
            .map_or(0, |(deleted_at_ms, _)| *deleted_at_ms);
        let newest_first = deleted.into_iter().rev();
        let sized = newest_first.map(|(deleted_at_ms, id)| (deleted_at_ms, id, self.0[&id]));
        let expired = stacks_to_expire(sized, newest_ms);
        let forget = |stack| {
            self.0.insert(stack, 0);
            CommandKind::ExpireHistory {
                stack,
                revisions_through: Revision(0),
                events_before: u64::MAX,
            }
        };
        Ok(expired.into_iter().map(forget).collect())
    }
}

/// Returns the deleted stacks whose events should expire. Events are retained for up to `MAX_AGE`.
/// If the total exceeds `MAX_TOTAL_BYTES`, the earliest deleted stacks expire first.
///
/// `deleted` yields the deletion time, id and event size of each stack, newest first.
fn stacks_to_expire(
    deleted: impl Iterator<Item = (u64, StackId, u64)>,
    now_ms: u64,
) -> Vec<StackId> {
    let max_age_ms = MAX_AGE.as_millis() as u64;
    let mut total = 0;
    let expired = deleted.filter(|(deleted_at_ms, _, bytes)| {
        total += bytes;
        *bytes > 0
            && (total > MAX_TOTAL_BYTES || now_ms.saturating_sub(*deleted_at_ms) > max_age_ms)
    });
    expired.map(|(_, id, _)| id).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keeps_recently_deleted_stacks_within_size_and_age_limits() {
        let day_ms = 24 * 60 * 60 * 1000;
        let now_ms = 100 * day_ms;
        let deleted = [
            (now_ms, StackId(9), MAX_TOTAL_BYTES / 2),
            (now_ms - 1, StackId(3), MAX_TOTAL_BYTES / 2),
            (now_ms - 2, StackId(4), 1),
            (now_ms - 3, StackId(5), 0),
        ];
        assert_eq!(stacks_to_expire(deleted.into_iter(), now_ms), [StackId(4)]);
        let old = [
            (now_ms - 6 * day_ms, StackId(1), 1),
            (now_ms - 8 * day_ms, StackId(2), 1),
        ];
        assert_eq!(stacks_to_expire(old.into_iter(), now_ms), [StackId(2)]);
    }
}
