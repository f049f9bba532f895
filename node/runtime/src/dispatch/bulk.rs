//! Decides when inline actions, which need no provider call, are assigned in bulk. Bulk mode
//! favours throughput over latency.
//!
//! Normally, few actions are queued on each engine, so that other stacks never wait long. This
//! makes log entries small. Each entry costs every member a network round trip and a disk flush,
//! which adds up to about a third of the total cost.
//!
//! A large stack that runs alone may therefore queue many more actions. If another stack becomes
//! active, only its first actions wait behind that backlog.
//!
//! Time is passed in as an argument.

use std::time::{Duration, Instant};

/// Number of inline actions that must go to the same stack in a row before bulk mode starts. Bulk
/// mode trades latency for throughput by queueing more actions on each engine.
const MIN_CONSECUTIVE_ACTIONS: usize = 1_024;
/// How long all other stacks must be idle before a stack may use bulk mode. This keeps bulk mode
/// off in a busy cluster. Bulk mode also ends if no work is assigned for this long.
const QUIET_PERIOD: Duration = Duration::from_secs(10);

/// Detects when only one stack is active, so that its actions can be assigned in larger batches.
/// `K` is the stack id.
#[derive(Debug)]
pub(super) struct BulkMode<K> {
    last_turn: Option<(K, Instant)>,
    consecutive_actions: usize,
    other_served_at: Option<Instant>,
}

impl<K> Default for BulkMode<K> {
    fn default() -> Self {
        Self {
            last_turn: None,
            consecutive_actions: 0,
            other_served_at: None,
        }
    }
}

impl<K: Copy + PartialEq> BulkMode<K> {
    /// Records that `stack` was just assigned work, and adds `inline_actions` to the count of its
    /// consecutive inline actions. The count restarts after a pause, or if another stack was served
    /// in between.
    pub(super) fn record_turn(&mut self, stack: K, inline_actions: usize, now: Instant) {
        if let Some((previous, at)) = self.last_turn.replace((stack, now)) {
            if previous != stack {
                self.other_served_at = Some(at);
            }
            if previous != stack || !is_recent(at, now) {
                self.consecutive_actions = 0;
            }
        }
        self.consecutive_actions = self.consecutive_actions.saturating_add(inline_actions);
    }

    pub(super) fn is_active(&self, now: Instant) -> bool {
        self.consecutive_actions >= MIN_CONSECUTIVE_ACTIONS
            && self.last_turn.is_some_and(|(_, at)| is_recent(at, now))
            && !self.other_served_at.is_some_and(|at| is_recent(at, now))
    }
}

fn is_recent(at: Instant, now: Instant) -> bool {
    now.saturating_duration_since(at) < QUIET_PERIOD
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn other_stack_ends_bulk_mode_for_quiet_period() {
        let (mut mode, now) = (BulkMode::default(), Instant::now());
        mode.record_turn("large", MIN_CONSECUTIVE_ACTIONS - 1, now);
        assert!(!mode.is_active(now));
        mode.record_turn("large", 1, now);
        assert!(mode.is_active(now));

        mode.record_turn("small", 0, now);
        mode.record_turn("large", MIN_CONSECUTIVE_ACTIONS, now + QUIET_PERIOD / 2);
        assert!(!mode.is_active(now + QUIET_PERIOD / 2));
        assert!(mode.is_active(now + QUIET_PERIOD));
    }

    #[test]
    fn pause_ends_bulk_mode() {
        let (mut mode, now) = (BulkMode::default(), Instant::now());
        mode.record_turn("large", MIN_CONSECUTIVE_ACTIONS, now);
        assert!(!mode.is_active(now + QUIET_PERIOD));
        mode.record_turn("large", 1, now + QUIET_PERIOD);
        assert!(!mode.is_active(now + QUIET_PERIOD));
    }
}
