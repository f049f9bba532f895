//! Delays work that the state machine rejected or that engines declined repeatedly.
//!
//! Proposing such work again immediately would fail in the same way. Time is passed in as an
//! argument.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use anneal_statemachine::id::{InstanceId, ResourceId};
use anneal_statemachine::view::Work;

/// Delay before rejected or repeatedly declined work is proposed again. The leader may have
/// selected the work from stale state, and the delay lets that state catch up.
const COOLDOWN: Duration = Duration::from_millis(500);
/// If engines decline an instance's assignment twice within this period, its work is delayed by
/// `COOLDOWN`. The first decline causes no delay, because its usual cause is a dependency that has
/// just changed.
const REPEAT_DECLINE_WINDOW: Duration = Duration::from_secs(5);

/// Tracks how long work must wait before being assigned again. Also records, for each instance,
/// when an engine last declined an assignment.
#[derive(Debug, Default)]
pub(super) struct Cooldowns {
    until: BTreeMap<Work, Instant>,
    declined: BTreeMap<InstanceId, Instant>,
}

impl Cooldowns {
    pub(super) fn is_cooling_down(&self, work: Work) -> bool {
        self.until.contains_key(&work)
    }

    /// Starts a cooldown for work that the state machine rejected.
    pub(super) fn on_rejected(&mut self, work: Work, now: Instant) {
        self.until.insert(work, now + COOLDOWN);
    }

    /// Records that an engine declined its assignment for `instance`. A repeated decline starts a
    /// cooldown.
    pub(super) fn declined(
        &mut self,
        instance: InstanceId,
        resource: Option<ResourceId>,
        now: Instant,
    ) {
        let previous = self.declined.insert(instance, now);
        if previous.is_none_or(|previous| now.duration_since(previous) > REPEAT_DECLINE_WINDOW) {
            return;
        }
        let apply = resource.map(Work::Apply);
        let works = [Work::Probe(instance), Work::Delete(instance)];
        for work in works.into_iter().chain(apply) {
            self.until.insert(work, now + COOLDOWN);
        }
    }

    /// Returns when the earliest cooldown expires.
    pub(super) fn next_expiry(&self) -> Option<Instant> {
        self.until.values().min().copied()
    }

    /// Removes expired cooldowns, and forgets assignments that were declined more than
    /// `REPEAT_DECLINE_WINDOW` ago.
    pub(super) fn remove_expired(&mut self, now: Instant) {
        self.until.retain(|_, until| *until > now);
        self.declined
            .retain(|_, at| now.duration_since(*at) <= REPEAT_DECLINE_WINDOW);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const INSTANCE: InstanceId = InstanceId(7);
    const RESOURCE: ResourceId = ResourceId(3);

    #[test]
    fn second_decline_within_window_starts_cooldown() {
        let mut cooldowns = Cooldowns::default();
        let start = Instant::now();
        cooldowns.declined(INSTANCE, Some(RESOURCE), start);
        assert!(!cooldowns.is_cooling_down(Work::Apply(RESOURCE)));
        let again = start + Duration::from_secs(1);
        cooldowns.declined(INSTANCE, Some(RESOURCE), again);
        assert!(
            cooldowns.is_cooling_down(Work::Apply(RESOURCE))
                && cooldowns.is_cooling_down(Work::Probe(INSTANCE))
        );
        assert_eq!(cooldowns.next_expiry(), Some(again + COOLDOWN));
        cooldowns.remove_expired(again + COOLDOWN);
        assert!(!cooldowns.is_cooling_down(Work::Apply(RESOURCE)));
    }

    #[test]
    fn declines_outside_window_do_not_start_cooldown() {
        let mut cooldowns = Cooldowns::default();
        let start = Instant::now();
        cooldowns.declined(INSTANCE, None, start);
        cooldowns.remove_expired(start + Duration::from_secs(6));
        cooldowns.declined(INSTANCE, None, start + Duration::from_secs(6));
        assert_eq!(cooldowns.next_expiry(), None);
    }
}
