//! Decides when inline actions are assigned in bulk, which favours throughput over latency.
//!
//! A log entry has a fixed cost on every member, for its messages and its disk flush. Short queues
//! produce small entries, in which that cost is about a third of the total. Short queues only benefit
//! other stacks, so a large stack that has the cluster to itself gets long queues. The next stack to
//! arrive waits for those queues once. Time is passed in as an argument.

use std::time::{Duration, Instant};

/// Number of actions that a stack must be assigned in a row. Smaller changes gain too little.
const MIN_CONSECUTIVE_ACTIONS: usize = 1_024;
/// Time for which no other stack must have been served, so that a busy cluster keeps short queues.
const QUIET_PERIOD: Duration = Duration::from_secs(10);

/// The current run of turns that all went to the same stack, keyed by `K`.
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
    /// Records a turn in which `stack` was assigned `actions`.
    pub(super) fn served(&mut self, stack: K, actions: usize, now: Instant) {
        if actions == 0 {
            return;
        }
        if let Some((previous, at)) = self.last_turn.replace((stack, now))
            && previous != stack
        {
            self.other_served_at = Some(at);
            self.consecutive_actions = 0;
        }
        self.consecutive_actions = self.consecutive_actions.saturating_add(actions);
    }

    pub(super) fn is_active(&self, now: Instant) -> bool {
        let is_quiet = |at| now.saturating_duration_since(at) >= QUIET_PERIOD;
        self.consecutive_actions >= MIN_CONSECUTIVE_ACTIONS
            && self.other_served_at.is_none_or(is_quiet)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn other_stack_ends_bulk_mode_for_quiet_period() {
        let (mut mode, now) = (BulkMode::default(), Instant::now());
        mode.served("large", MIN_CONSECUTIVE_ACTIONS - 1, now);
        assert!(!mode.is_active(now));
        mode.served("blocked", 0, now);
        mode.served("large", 1, now);
        assert!(mode.is_active(now));

        mode.served("small", 1, now);
        assert!(!mode.is_active(now + QUIET_PERIOD));
        mode.served("large", MIN_CONSECUTIVE_ACTIONS, now);
        assert!(!mode.is_active(now + QUIET_PERIOD / 2));
        assert!(mode.is_active(now + QUIET_PERIOD));
    }
}
