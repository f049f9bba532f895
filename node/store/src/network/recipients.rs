//! Tracks the members that are catching up from a checkpoint.
//!
//! Such a member next needs the log entries that follow its checkpoint. If the leader purged those
//! during a slow transfer, the member would need another checkpoint, and might never catch up.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::{Duration, Instant},
};

/// How long the log is kept for a member after its transfer has started. The limit keeps a member
/// that is always slower than the leader from filling the leader's disk.
const CATCH_UP_TIMEOUT: Duration = Duration::from_mins(20);

/// The members to which this member sends, or has just sent, a checkpoint. Clones share the list.
#[derive(Clone, Default)]
pub(crate) struct CheckpointRecipients(Arc<Mutex<BTreeMap<u64, Recipient>>>);

struct Recipient {
    /// The last log index that the checkpoint includes.
    checkpoint: u64,
    deadline: Instant,
}

impl CheckpointRecipients {
    pub(super) fn transfer_started(&self, member_id: u64, checkpoint: u64, now: Instant) {
        let recipient = Recipient {
            checkpoint,
            deadline: now + CATCH_UP_TIMEOUT,
        };
        self.lock().insert(member_id, recipient);
    }

    pub(super) fn transfer_failed(&self, member_id: u64) {
        self.lock().remove(&member_id);
    }

    /// Returns how far the log may be purged, at most up to `wanted`, and forgets the members that
    /// have caught up. `matched` returns the last index that a member has acknowledged.
    pub(crate) fn limit_purge(
        &self,
        wanted: u64,
        matched: impl Fn(u64) -> u64,
        now: Instant,
    ) -> u64 {
        let mut recipients = self.lock();
        recipients.retain(|id, recipient| {
            now < recipient.deadline && matched(*id) < wanted.max(recipient.checkpoint)
        });
        recipients
            .iter()
            .map(|(id, recipient)| recipient.checkpoint.max(matched(*id)))
            .fold(wanted, u64::min)
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<u64, Recipient>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sending_checkpoint_100(now: Instant) -> CheckpointRecipients {
        let recipients = CheckpointRecipients::default();
        recipients.transfer_started(2, 100, now);
        recipients
    }

    #[test]
    fn log_after_a_checkpoint_is_kept_until_its_recipient_has_caught_up() {
        let now = Instant::now();
        let recipients = sending_checkpoint_100(now);
        assert_eq!(recipients.limit_purge(90, |_| 5, now), 90);
        assert_eq!(recipients.limit_purge(500, |_| 5, now), 100);
        assert_eq!(recipients.limit_purge(500, |_| 300, now), 300);
        assert_eq!(recipients.limit_purge(500, |_| 520, now), 500);
        // A member that stops after catching up holds nothing back.
        assert_eq!(recipients.limit_purge(900, |_| 520, now), 900);
    }

    #[test]
    fn failed_or_endless_catch_up_keeps_no_log() {
        let now = Instant::now();
        let later = now + CATCH_UP_TIMEOUT;
        assert_eq!(
            sending_checkpoint_100(now).limit_purge(500, |_| 300, later),
            500
        );

        let recipients = sending_checkpoint_100(now);
        recipients.transfer_failed(2);
        assert_eq!(recipients.limit_purge(500, |_| 5, now), 500);
    }
}
