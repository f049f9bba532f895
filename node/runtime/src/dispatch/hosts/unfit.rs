//! Detects a home that is alive, but cannot start the actions of a stack, for example because its
//! disk is full. Time is passed in as an argument.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use anneal_statemachine::id::{StackId, Text};

use crate::execute::DECLINE_FOR;

/// A home is unfit once it has declined a stack's actions this often, and for this long, while the
/// stack made no progress. The usual causes of a decline, such as a changed dependency, pass at once.
const MIN_DECLINES: u32 = 5;
/// Half of the engine's limit, so that the move completes before the actions begin to fail.
const MIN_DURATION: Duration = Duration::from_secs(DECLINE_FOR.as_secs() / 2);

/// How long a stack avoids an unfit host. Only another attempt shows whether the host has recovered.
const AVOIDANCE: Duration = Duration::from_mins(10);

/// The declines since a stack last made progress.
struct Declines {
    host: Text,
    count: u32,
    since: Instant,
}

#[derive(Default)]
pub(super) struct UnfitHomes {
    declines: BTreeMap<StackId, Declines>,
    avoided_until: BTreeMap<(StackId, Text), Instant>,
}

impl UnfitHomes {
    /// Records that `host`, the stack's home, has declined an action.
    pub(super) fn declined(&mut self, stack: StackId, host: &Text, now: Instant) {
        let earlier = self.declines.remove(&stack).filter(|it| it.host == *host);
        let (count, since) = earlier.map_or((1, now), |it| (it.count + 1, it.since));
        let host = host.clone();
        if count >= MIN_DECLINES && now.duration_since(since) >= MIN_DURATION {
            self.avoided_until.insert((stack, host), now + AVOIDANCE);
        } else {
            self.declines.insert(stack, Declines { host, count, since });
        }
    }

    pub(super) fn progressed(&mut self, stack: StackId) {
        self.declines.remove(&stack);
    }

    /// Records that a resource has used up its attempts on `home`. If that home is unfit, no other
    /// host could take the stack. The next retry may then try them all, to find one that was repaired.
    pub(super) fn failed(&mut self, stack: StackId, home: &Text) {
        if self.contains(stack, home) {
            (self.avoided_until).retain(|(avoiding, _), _| *avoiding != stack);
        }
    }

    pub(super) fn contains(&self, stack: StackId, host: &Text) -> bool {
        self.avoided_until.contains_key(&(stack, host.clone()))
    }

    pub(super) fn remove_expired(&mut self, now: Instant) {
        self.avoided_until.retain(|_, until| *until > now);
        (self.declines).retain(|_, it| now.duration_since(it.since) < AVOIDANCE);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const STACK: StackId = StackId(1);

    #[test]
    fn only_lasting_declines_without_progress_make_a_home_unfit() {
        let (mut unfit, host, start) = (UnfitHomes::default(), Text::from("a"), Instant::now());
        let at = |seconds| start + Duration::from_secs(seconds);
        let decline = |unfit: &mut UnfitHomes, seconds: &[u64]| {
            for second in seconds {
                unfit.declined(STACK, &host, at(*second));
            }
            unfit.contains(STACK, &host)
        };
        assert!(!decline(&mut unfit, &[0, 1, 2, 3, 4, 5]));
        unfit.progressed(STACK);
        assert!(!decline(&mut unfit, &[20, 40]));
        assert!(decline(&mut unfit, &[41, 42, 43]));
        assert!(!unfit.contains(StackId(2), &host) && !unfit.contains(STACK, &"b".into()));
        unfit.remove_expired(at(43) + AVOIDANCE);
        assert!(!unfit.contains(STACK, &host));
    }

    #[test]
    fn failure_on_an_unfit_home_makes_every_host_eligible_again() {
        let (mut unfit, start) = (UnfitHomes::default(), Instant::now());
        let [first, second, healthy] = ["a", "b", "c"].map(Text::from);
        for (stack, host) in [(STACK, &first), (STACK, &second), (StackId(2), &first)] {
            for count in 0..MIN_DECLINES {
                unfit.declined(stack, host, start + MIN_DURATION * count);
            }
        }
        unfit.failed(STACK, &healthy);
        assert!(unfit.contains(STACK, &first));
        unfit.failed(STACK, &second);
        assert!(!unfit.contains(STACK, &first) && !unfit.contains(STACK, &second));
        assert!(unfit.contains(StackId(2), &first));
    }
}
