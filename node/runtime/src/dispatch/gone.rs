//! Keeps what is left of stacks that are gone within bounds: proposes that their events are forgotten.

use std::{collections::BTreeMap, io, time::Duration};

use anneal_statemachine::{
    command::CommandKind,
    id::{Revision, StackId},
    row::GoneRow,
};
use anneal_store::replica::Replica;

/// Bytes of the events of all stacks that are gone. Those that went last are kept.
const MOST_BYTES: u64 = 64 << 20;
/// How long they are kept at most.
const LONGEST: Duration = Duration::from_secs(7 * 24 * 60 * 60);

/// What the events of stacks that are gone take, as far as that was looked up.
#[derive(Default)]
pub(super) struct Gone(BTreeMap<StackId, u64>);

impl Gone {
    /// The events that have to go.
    ///
    /// # Errors
    /// If their rows can't be read.
    pub(super) fn outlived(&mut self, replica: &Replica) -> io::Result<Vec<CommandKind>> {
        let when_ms = |(id, row): (StackId, &GoneRow)| (row.deleted_wall_ms, id);
        let mut gone: Vec<(u64, StackId)> =
            replica.read(|machine| machine.gone_stacks().map(when_ms).collect());
        gone.sort();
        self.0.retain(|id, _| gone.iter().any(|(_, it)| it == id));
        let reader = replica.rows();
        let rows = reader.newest();
        for (_, id) in &gone {
            if !self.0.contains_key(id) {
                let sizes = rows.event_sizes(*id)?;
                self.0
                    .insert(*id, sizes.iter().map(|(_, bytes)| bytes).sum());
            }
        }
        let newest_ms = gone.last().map_or(0, |(when_ms, _)| *when_ms);
        let newest_first = gone.into_iter().rev();
        let sized = newest_first.map(|(when_ms, id)| (when_ms, id, self.0[&id]));
        let outlived = to_forget(sized, newest_ms);
        let forget = |stack| {
            self.0.insert(stack, 0);
            CommandKind::ExpireHistory {
                stack,
                revisions_through: Revision(0),
                events_before: u64::MAX,
            }
        };
        Ok(outlived.into_iter().map(forget).collect())
    }
}

/// Those that are too old, or too much together with the ones that went later. Each comes with the time of its end and the bytes of
/// its events, the newest first.
fn to_forget(gone: impl Iterator<Item = (u64, StackId, u64)>, now_ms: u64) -> Vec<StackId> {
    let longest_ms = LONGEST.as_millis() as u64;
    let mut total = 0;
    let outlived = gone.filter(|(when_ms, _, bytes)| {
        total += bytes;
        *bytes > 0 && (total > MOST_BYTES || now_ms.saturating_sub(*when_ms) > longest_ms)
    });
    outlived.map(|(_, id, _)| id).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_events_of_what_went_last_are_kept_as_far_as_they_fit() {
        let day_ms = 24 * 60 * 60 * 1000;
        let now_ms = 100 * day_ms;
        let gone = [
            (now_ms, StackId(9), MOST_BYTES / 2),
            (now_ms - 1, StackId(3), MOST_BYTES / 2),
            (now_ms - 2, StackId(4), 1),
            (now_ms - 3, StackId(5), 0),
        ];
        assert_eq!(to_forget(gone.into_iter(), now_ms), [StackId(4)]);
        let old = [
            (now_ms - 6 * day_ms, StackId(1), 1),
            (now_ms - 8 * day_ms, StackId(2), 1),
        ];
        assert_eq!(to_forget(old.into_iter(), now_ms), [StackId(2)]);
    }
}
