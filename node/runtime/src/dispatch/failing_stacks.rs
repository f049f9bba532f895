//! Raises an alarm while the leader keeps failing to compute a stack's automatic revision. Such a
//! stack looks as if it were still converging.

use std::collections::{BTreeMap, BTreeSet};

use anneal_statemachine::id::StackId;
use anneal_telemetry::alarms::Alarms;

/// Number of consecutive failures that raise the alarm. A single failure can be a lost race.
const FAILURES_TO_REPORT: u32 = 5;

/// The stacks whose latest attempts have failed. Clears its alarm when the leadership ends.
pub(super) struct FailingStacks {
    alarms: Alarms,
    alarm: &'static str,
    failures: BTreeMap<StackId, u32>,
}

impl FailingStacks {
    pub(super) fn new(alarms: &Alarms, alarm: &'static str) -> Self {
        Self {
            alarms: alarms.clone(),
            alarm,
            failures: BTreeMap::new(),
        }
    }

    pub(super) fn record(&mut self, stack: StackId, has_failed: bool) {
        if has_failed {
            *self.failures.entry(stack).or_default() += 1;
        } else {
            self.failures.remove(&stack);
        }
    }

    /// Forgets the stacks that are no longer `due`, and updates the alarm.
    pub(super) fn report(&mut self, due: &BTreeSet<StackId>) {
        self.failures.retain(|stack, _| due.contains(stack));
        let count = self
            .failures
            .values()
            .filter(|failures| **failures >= FAILURES_TO_REPORT)
            .count();
        let text = || {
            format!(
                "the next revision of {count} stacks cannot be computed: see the warnings in this member's log"
            )
        };
        self.alarms.set(self.alarm, (count > 0).then(text));
    }
}

impl Drop for FailingStacks {
    fn drop(&mut self) {
        self.alarms.clear(self.alarm);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn alarm_lasts_while_a_due_stack_keeps_failing() {
        let (alarms, stack) = (Alarms::default(), StackId(1));
        let mut failing = FailingStacks::new(&alarms, "rollback_failed");
        for _ in 0..FAILURES_TO_REPORT {
            assert_eq!(alarms.all(), []);
            failing.record(stack, true);
            failing.report(&[stack].into());
        }
        assert_eq!(alarms.all()[0].name, "rollback_failed");
        failing.report(&BTreeSet::new());
        assert_eq!(alarms.all(), []);
    }
}
