//! Whether other small stacks got work lately. A large stack then has less in flight at a time.
//!
//! Pure: time is an argument. The work of a large stack delays all others, in the log, in `apply` and on the processors, but
//! only users of small stacks notice.

use std::time::{Duration, Instant};

/// A small stack counts for so long after it got work: creating it takes some rounds through the log.
const LASTS: Duration = Duration::from_millis(200);

/// The two small stacks that got work last: at least one of them is not the stack that asks. `K` names a stack.
#[derive(Debug)]
pub(super) struct SmallStacks<K> {
    last: Option<(K, Instant)>,
    before: Option<(K, Instant)>,
}

impl<K> Default for SmallStacks<K> {
    fn default() -> Self {
        Self {
            last: None,
            before: None,
        }
    }
}

impl<K: PartialEq> SmallStacks<K> {
    /// A small stack gets work.
    pub(super) fn served(&mut self, small: K, now: Instant) {
        match &mut self.last {
            Some((last, at)) if *last == small => *at = now,
            _ => self.before = self.last.replace((small, now)),
        }
    }

    /// Another one, which is small, has got work lately.
    pub(super) fn has(&self, key: &K, now: Instant) -> bool {
        let both = self.last.iter().chain(&self.before);
        both.filter(|(small, _)| small != key)
            .any(|(_, at)| now.saturating_duration_since(*at) < LASTS)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_small_stack_counts_for_others_for_some_time() {
        let mut small_stacks = SmallStacks::default();
        let begin = Instant::now();
        assert!(!small_stacks.has(&0, begin));
        small_stacks.served(1, begin);
        small_stacks.served(1, begin + LASTS / 2);
        assert!(!small_stacks.has(&1, begin + LASTS / 2), "not for itself");
        assert!(small_stacks.has(&0, begin + LASTS), "it got work again");
        assert!(!small_stacks.has(&0, begin + LASTS / 2 + LASTS));
        small_stacks.served(2, begin + LASTS);
        assert!(small_stacks.has(&1, begin + LASTS) && small_stacks.has(&2, begin + LASTS));
        let later = begin + LASTS / 2 + LASTS;
        assert!(small_stacks.has(&1, later) && !small_stacks.has(&2, later));
    }
}
