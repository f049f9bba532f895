//! Decides what to report for an action whose stack's working directory cannot be prepared.
//!
//! The engine first declines such actions, which makes the leader move the stack to another host.
//! If the actions keep coming, no host could take the stack. The actions then fail, so that the user
//! sees the cause. Time is passed in as an argument.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use anneal_statemachine::{command::ActionResult, id::StackId};

use super::outcome;

/// How long actions are declined. The leader must move the stack within this time.
pub(crate) const DECLINE_FOR: Duration = Duration::from_secs(20);

/// After this long without an action, the engine declines again, because another host may have
/// recovered. The limit lies between the delays of immediate retries and of background retries.
const FORGET_AFTER: Duration = Duration::from_secs(20);

/// An unbroken series of failures to prepare one directory.
struct Series {
    first: Instant,
    last: Instant,
}

#[derive(Default)]
pub(super) struct UnpreparedStacks(BTreeMap<StackId, Series>);

impl UnpreparedStacks {
    /// Records a failure to prepare the stack's directory, and returns the action's result.
    pub(super) fn failed(&mut self, stack: StackId, reason: String, now: Instant) -> ActionResult {
        (self.0).retain(|_, series| now.duration_since(series.last) < FORGET_AFTER);
        let series = self.0.entry(stack).or_insert(Series {
            first: now,
            last: now,
        });
        series.last = now;
        if now.duration_since(series.first) < DECLINE_FOR {
            outcome::declined(reason)
        } else {
            outcome::transient_failure(reason)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_unbroken_series_turns_declines_into_failures() {
        let (mut stacks, start) = (UnpreparedStacks::default(), Instant::now());
        let mut fails = |stack, second| {
            let now = start + Duration::from_secs(second);
            match stacks.failed(StackId(stack), "disk full".to_owned(), now) {
                ActionResult::Failed(failed) => failed.before_effect,
                ActionResult::Declined { .. } => false,
                other => panic!("{other:?}"),
            }
        };
        assert_eq!([0, 10, 19].map(|second| fails(1, second)), [false; 3]);
        assert_eq!([20, 28].map(|second| fails(1, second)), [true; 2]);
        assert!(!fails(2, 29));
        assert!(!fails(1, 58));
    }
}
