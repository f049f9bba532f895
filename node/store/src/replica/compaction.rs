//! Decides when to create checkpoints and how much of the log to retain.
//!
//! Entry sizes vary by a factor of a thousand, so the limits are expressed in bytes as well as in
//! entries. The log is never purged beyond the latest durable checkpoint.

use std::time::{Duration, Instant};

use super::Replica;
use crate::network::CheckpointRecipients;

/// Interval between checks of the log size.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// How long to wait for a requested checkpoint before requesting it again. A retry is needed
/// because Raft ignores requests while it is building a checkpoint.
const CHECKPOINT_RETRY_DELAY: Duration = Duration::from_secs(60);

/// Thresholds for creating checkpoints and purging the log.
#[derive(Clone, Debug)]
pub struct LogLimits {
    /// Number of log bytes since the last checkpoint that triggers a new checkpoint.
    pub checkpoint_bytes: u64,
    /// Number of entries since the last checkpoint that triggers a new checkpoint.
    pub checkpoint_entries: u64,
    /// Maximum number of checkpointed entries to retain, so that slightly lagging members can catch
    /// up from the log.
    pub keep_entries: u64,
    /// Maximum size in bytes of the entries retained for lagging members.
    pub keep_bytes: u64,
}

impl Default for LogLimits {
    fn default() -> Self {
        // Take checkpoints rarely, because a long log costs little. A restart does not replay the
        // whole log, only the entries since the rows were last flushed. Sending a gigabyte of log
        // to another member takes a few seconds, even at full load.
        Self {
            checkpoint_bytes: 256 << 20,
            checkpoint_entries: 200_000,
            keep_entries: 50_000,
            keep_bytes: 64 << 20,
        }
    }
}

/// Triggers checkpoints and log purges until Raft stops.
pub(super) async fn run(replica: Replica, limits: LogLimits, recipients: CheckpointRecipients) {
    let mut last_request = None;
    loop {
        tokio::time::sleep(CHECK_INTERVAL).await;
        let checkpoint = replica.checkpoints().current();
        let checkpoint = checkpoint
            .and_then(|it| it.position().last)
            .map_or(0, |last| last.index);
        let applied = *replica.applied().borrow();
        let log = replica.log();
        let large = log.bytes_after(checkpoint) > limits.checkpoint_bytes
            || applied.saturating_sub(checkpoint) > limits.checkpoint_entries;
        let now = Instant::now();
        if large && applied > checkpoint && is_due(last_request, checkpoint, now) {
            last_request = Some((checkpoint, now));
            if replica.raft().trigger().snapshot().await.is_err() {
                return;
            }
        }
        let keep_from = log
            .oldest_within(limits.keep_bytes)
            .max(checkpoint.saturating_sub(limits.keep_entries));
        let upto = keep_from.saturating_sub(1).min(checkpoint);
        let replication = replica.metrics().replication.unwrap_or_default();
        let matched = |id| {
            replication
                .get(&id)
                .copied()
                .flatten()
                .map_or(0, |last| last.index)
        };
        let upto = recipients.limit_purge(upto, matched, now);
        let purged = log.purged().map_or(0, |purged| purged.index);
        if upto > purged && replica.raft().trigger().purge_log(upto).await.is_err() {
            return;
        }
    }
}

/// Returns whether another checkpoint may be requested. Since the last request, either a new
/// checkpoint must have appeared, for any reason, or `CHECKPOINT_RETRY_DELAY` must have passed.
///
/// `checkpoint` is the log index of the newest checkpoint. `last_request` holds the value of
/// `checkpoint` and the time when the last request was made.
fn is_due(last_request: Option<(u64, Instant)>, checkpoint: u64, now: Instant) -> bool {
    last_request.is_none_or(|(before, at)| {
        before != checkpoint || now.duration_since(at) >= CHECKPOINT_RETRY_DELAY
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn checkpoint_started_by_raft_does_not_suppress_later_requests() {
        let now = Instant::now();
        assert!(is_due(None, 0, now));
        let last_request = Some((100, now));
        assert!(
            !is_due(last_request, 100, now),
            "the requested checkpoint is still being built"
        );
        // Raft has built a checkpoint at index 200 on its own. Raft ignores requests while it
        // builds a checkpoint, so the last request may have been dropped. A new request is
        // therefore allowed at once.
        assert!(is_due(last_request, 200, now));
        assert!(is_due(last_request, 100, now + CHECKPOINT_RETRY_DELAY));
    }
}
