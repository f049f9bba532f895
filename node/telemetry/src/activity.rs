//! How many actions ended in the cluster in the last hour. Every member counts the events that it applies, so all of them know it,
//! whoever has led.

use std::{
    collections::BTreeMap,
    sync::{Mutex, PoisonError},
};

use anneal_proto::v1;
use anneal_statemachine::event::EventKind;

const STEP_MS: u64 = 10_000;
const KEPT_MS: u64 = 60 * 60 * 1000;

/// Times are milliseconds since 1970.
#[derive(Debug)]
pub struct Activity {
    began_ms: u64,
    /// By their beginning. Steps in which nothing ended are not there.
    steps: Mutex<BTreeMap<u64, v1::ActivityStep>>,
}

impl Activity {
    pub fn new(now_ms: u64) -> Self {
        Self {
            began_ms: now_ms,
            steps: Mutex::default(),
        }
    }

    /// Counts events under their own times: a member that catches up hears of them late.
    pub fn count(&self, events: impl Iterator<Item = (u64, EventKind)>, now_ms: u64) {
        let mut steps = self.steps.lock().unwrap_or_else(PoisonError::into_inner);
        for (wall_ms, kind) in events {
            let (done, failed) = match kind {
                EventKind::Created | EventKind::Updated | EventKind::InstanceDeleted => (1, 0),
                EventKind::Failed | EventKind::Retrying | EventKind::Unknown => (0, 1),
                _ => continue,
            };
            // The leader's clock may be ahead.
            let from_ms = step_of(wall_ms.min(now_ms));
            let step = steps.entry(from_ms).or_default();
            step.from_ms = from_ms;
            step.done += done;
            step.failed += failed;
        }
        let since_ms = self.since_ms(now_ms);
        while let Some(oldest) = steps.first_entry().filter(|it| *it.key() < since_ms) {
            oldest.remove();
        }
    }

    /// The last hour, or as much of it as this member has run.
    pub fn last_hour(&self, now_ms: u64) -> v1::ActivityReply {
        let steps = self.steps.lock().unwrap_or_else(PoisonError::into_inner);
        let since_ms = self.since_ms(now_ms);
        v1::ActivityReply {
            since_ms,
            now_ms,
            step_ms: STEP_MS,
            steps: steps.range(since_ms..=now_ms).map(|(_, it)| *it).collect(),
            queue_age_ms: 0,
        }
    }

    fn since_ms(&self, now_ms: u64) -> u64 {
        step_of(self.began_ms.clamp(now_ms.saturating_sub(KEPT_MS), now_ms))
    }
}

fn step_of(wall_ms: u64) -> u64 {
    wall_ms - wall_ms % STEP_MS
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn actions_are_counted_when_they_ended_and_for_an_hour() {
        let activity = Activity::new(100_000);
        let events = [
            (50_000, EventKind::Created),
            (101_000, EventKind::Created),
            (109_999, EventKind::Retrying),
            (110_000, EventKind::Replacing),
            (999_000, EventKind::Updated),
        ];
        activity.count(events.into_iter(), 125_000);
        let steps = |now_ms| -> Vec<_> {
            let steps = activity.last_hour(now_ms).steps.into_iter();
            steps.map(|it| (it.from_ms, it.done, it.failed)).collect()
        };
        assert_eq!(steps(125_000), [(100_000, 1, 1), (120_000, 1, 0)]);
        assert_eq!(steps(KEPT_MS + 115_000), [(120_000, 1, 0)]);
        assert_eq!(steps(5), [], "the clock was set back");
    }
}
