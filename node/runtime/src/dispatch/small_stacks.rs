//! Tracks whether small stacks were assigned work recently, so that large stacks can be throttled
//! in their favour.
//!
//! A large stack competes with all other stacks for the Raft log, the state machine and the CPU.
//! The resulting delay matters only to small stacks, whose completion time depends on latency
//! rather than throughput. Time is passed in as an argument.

use std::time::{Duration, Instant};

/// How long a small stack counts as active after being assigned work. Large stacks are throttled
/// during this period, which must span the several log round trips needed to create a small stack.
const ACTIVE_PERIOD: Duration = Duration::from_millis(200);

/// Remembers the last two small stacks that were assigned work, and when. `K` is the stack id.
///
/// Callers only ask whether a stack other than their own is active, so two entries suffice.
#[derive(Debug)]
pub(super) struct SmallStacks<K> {
    last: Option<(K, Instant)>,
    previous: Option<(K, Instant)>,
}

impl<K> Default for SmallStacks<K> {
    fn default() -> Self {
        Self {
            last: None,
            previous: None,
        }
    }
}

impl<K: PartialEq> SmallStacks<K> {
    /// Records that a small stack was assigned work.
    pub(super) fn served(&mut self, small: K, now: Instant) {
        match &mut self.last {
            Some((last, at)) if *last == small => *at = now,
            _ => self.previous = self.last.replace((small, now)),
        }
    }

    /// Returns whether a small stack other than `key` was served recently.
    pub(super) fn is_other_active(&self, key: &K, now: Instant) -> bool {
        let both = self.last.iter().chain(&self.previous);
        both.filter(|(small, _)| small != key)
            .any(|(_, at)| now.saturating_duration_since(*at) < ACTIVE_PERIOD)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn small_stack_is_active_for_other_stacks_until_timeout() {
        let mut small_stacks = SmallStacks::default();
        let begin = Instant::now();
        assert!(!small_stacks.is_other_active(&0, begin));
        small_stacks.served(1, begin);
        small_stacks.served(1, begin + ACTIVE_PERIOD / 2);
        assert!(
            !small_stacks.is_other_active(&1, begin + ACTIVE_PERIOD / 2),
            "a stack does not throttle itself"
        );
        assert!(
            small_stacks.is_other_active(&0, begin + ACTIVE_PERIOD),
            "serving a stack extends its active period"
        );
        assert!(!small_stacks.is_other_active(&0, begin + ACTIVE_PERIOD / 2 + ACTIVE_PERIOD));
        small_stacks.served(2, begin + ACTIVE_PERIOD);
        assert!(
            small_stacks.is_other_active(&1, begin + ACTIVE_PERIOD)
                && small_stacks.is_other_active(&2, begin + ACTIVE_PERIOD)
        );
        let later = begin + ACTIVE_PERIOD / 2 + ACTIVE_PERIOD;
        assert!(
            small_stacks.is_other_active(&1, later) && !small_stacks.is_other_active(&2, later)
        );
    }
}
