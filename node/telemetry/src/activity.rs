//! Counts the actions that finished in the cluster during the last hour. Each member counts the
//! events that it applies, so the counts survive leader changes.

use std::{
    collections::BTreeMap,
    sync::{Mutex, PoisonError},
};

use anneal_proto::v1;
use anneal_statemachine::event::EventKind;

const BUCKET_MS: u64 = 10_000;
const RETENTION_MS: u64 = 60 * 60 * 1000;

/// Action counts in fixed time buckets. Timestamps are milliseconds since the Unix epoch.
#[derive(Debug)]
pub struct Activity {
    started_ms: u64,
    /// Buckets by start time. Empty buckets are omitted.
    buckets: Mutex<BTreeMap<u64, v1::ActivityStep>>,
}

impl Activity {
    pub fn new(now_ms: u64) -> Self {
        Self {
            started_ms: now_ms,
            buckets: Mutex::default(),
        }
    }

    /// Adds events to the counts. Each event is bucketed by its own timestamp rather than the
    /// current time, because a member that is catching up applies events late.
    pub fn record(&self, events: impl Iterator<Item = (u64, EventKind)>, now_ms: u64) {
        let mut buckets = self.buckets.lock().unwrap_or_else(PoisonError::into_inner);
        for (wall_ms, kind) in events {
            let (done, failed) = match kind {
                EventKind::Created | EventKind::Updated | EventKind::InstanceDeleted => (1, 0),
                EventKind::Failed | EventKind::Retrying | EventKind::Unknown => (0, 1),
                _ => continue,
            };
            // Count a future timestamp as now. The timestamp comes from the leader, whose clock may
            // be ahead of this member's clock.
            let from_ms = bucket_start(wall_ms.min(now_ms));
            let bucket = buckets.entry(from_ms).or_default();
            bucket.from_ms = from_ms;
            bucket.done += done;
            bucket.failed += failed;
        }
        let since_ms = self.since_ms(now_ms);
        while let Some(oldest) = buckets.first_entry().filter(|it| *it.key() < since_ms) {
            oldest.remove();
        }
    }

    /// Returns the counts for the last hour, or since this member started if that is more recent.
    pub fn last_hour(&self, now_ms: u64) -> v1::ActivityReply {
        let buckets = self.buckets.lock().unwrap_or_else(PoisonError::into_inner);
        let since_ms = self.since_ms(now_ms);
        v1::ActivityReply {
            since_ms,
            now_ms,
            step_ms: BUCKET_MS,
            steps: buckets
                .range(since_ms..=now_ms)
                .map(|(_, it)| *it)
                .collect(),
            queue_age_ms: 0,
        }
    }

    fn since_ms(&self, now_ms: u64) -> u64 {
        bucket_start(
            self.started_ms
                .clamp(now_ms.saturating_sub(RETENTION_MS), now_ms),
        )
    }
}

fn bucket_start(wall_ms: u64) -> u64 {
    wall_ms - wall_ms % BUCKET_MS
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn actions_are_bucketed_by_end_time_and_expire_after_an_hour() {
        let activity = Activity::new(100_000);
        let events = [
            (50_000, EventKind::Created),
            (101_000, EventKind::Created),
            (109_999, EventKind::Retrying),
            (110_000, EventKind::Replacing),
            (999_000, EventKind::Updated),
        ];
        activity.record(events.into_iter(), 125_000);
        let buckets = |now_ms| -> Vec<_> {
            let buckets = activity.last_hour(now_ms).steps.into_iter();
            buckets.map(|it| (it.from_ms, it.done, it.failed)).collect()
        };
        assert_eq!(buckets(125_000), [(100_000, 1, 1), (120_000, 1, 0)]);
        assert_eq!(buckets(RETENTION_MS + 115_000), [(120_000, 1, 0)]);
        assert_eq!(buckets(5), [], "the clock was set back");
    }
}
