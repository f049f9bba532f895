//! Converts the time of the leader's last quorum acknowledgement to the lease clock.
//!
//! Raft reports that time as an `Instant`, which stops during system suspend. A resumed leader must
//! not mistake an acknowledgement from before the suspend for a recent one.

use std::time::Instant;

use super::clock::{BootTime, BootTimeExt};

/// Converts quorum acknowledgement times from `Instant` to the suspend-aware `BootTime`.
#[derive(Debug)]
pub struct QuorumClock {
    anchor: (Instant, BootTime),
    suspended_ms: u64,
    last: Option<(Instant, BootTime)>,
}

impl QuorumClock {
    /// Creates a converter that measures suspend time from `now`.
    pub fn new(now: Instant, boot_now: BootTime) -> Self {
        Self {
            anchor: (now, boot_now),
            suspended_ms: 0,
            last: None,
        }
    }

    /// Converts `acknowledged`, the time of the leader's last quorum acknowledgement, to
    /// `BootTime`.
    ///
    /// If the system was suspended since the previous call, the acknowledgement is assumed to
    /// predate the suspend. The result may thus be too old, but is never too recent.
    pub fn to_boot_time(
        &mut self,
        acknowledged: Instant,
        now: Instant,
        boot_now: BootTime,
    ) -> BootTime {
        let awake_ms = whole_ms(now.saturating_duration_since(self.anchor.0));
        let suspended_ms = boot_now.since_ms(self.anchor.1).saturating_sub(awake_ms);
        let newly_suspended_ms = suspended_ms.saturating_sub(self.suspended_ms);
        self.suspended_ms = suspended_ms.max(self.suspended_ms);
        if let Some((same, moment)) = self.last
            && same == acknowledged
        {
            return moment;
        }
        let age_ms = whole_ms(now.saturating_duration_since(acknowledged));
        let moment = boot_now.minus_ms(age_ms + newly_suspended_ms);
        self.last = Some((acknowledged, moment));
        moment
    }
}

fn whole_ms(duration: std::time::Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;

    fn boot(ms: u64) -> BootTime {
        BootTime { boot_ms: ms }
    }

    #[test]
    fn acknowledgement_from_before_suspend_stays_old() {
        let start = Instant::now();
        let after = |ms| start + Duration::from_millis(ms);
        let mut clock = QuorumClock::new(start, boot(1_000));
        let early = clock.to_boot_time(after(100), after(150), boot(1_150));
        assert_eq!(early, boot(1_100));
        // Simulate a one-minute system suspend: boot time advances, but `Instant` does not. An
        // acknowledgement from before the suspend must not look recent. First check an
        // acknowledgement that `clock` has already seen, then a new acknowledgement from just
        // before the suspend.
        assert_eq!(
            clock.to_boot_time(after(100), after(160), boot(61_160)),
            early
        );
        let mut clock = QuorumClock::new(start, boot(1_000));
        clock.to_boot_time(after(100), after(150), boot(1_150));
        let before_sleep = clock.to_boot_time(after(155), after(160), boot(61_160));
        assert!(before_sleep <= boot(1_155), "{before_sleep:?}");
        // An acknowledgement that arrives after the system has resumed keeps its actual time.
        let fresh = clock.to_boot_time(after(300), after(310), boot(61_310));
        assert_eq!(fresh, boot(61_300));
    }
}
