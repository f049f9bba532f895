//! Polling intervals for a call that waits on the cloud.

use std::time::{Duration, Instant};

use anneal_provider_core::{BootTime, CallContext};

/// Polling interval at the start of a wait.
const MIN_POLL_INTERVAL: Duration = Duration::from_millis(250);

/// The polling interval stops growing at this value. The actual sleep can be longer, because
/// `until_next_round` rounds the interval up.
const MAX_POLL_INTERVAL: Duration = Duration::from_secs(5);

/// The polling interval is the time waited so far divided by this value, so long operations are
/// polled less often.
///
/// For example, after 16 s the interval is 1 s, which `until_next_round` may round up to at most 2
/// s. Polling thus adds at most an eighth to an operation's duration.
const POLL_INTERVAL_DIVISOR: u32 = 16;

/// Sleeps between the iterations of a polling loop. From the first sleep until the poller is
/// dropped, the provider call is reported to the engine as waiting.
pub(crate) struct Poller<'a> {
    ctx: &'a CallContext,
    since: Instant,
    reported_waiting: bool,
}

impl<'a> Poller<'a> {
    pub(crate) fn begin(ctx: &'a CallContext) -> Self {
        let since = Instant::now();
        Self {
            ctx,
            since,
            reported_waiting: false,
        }
    }

    pub(crate) fn has_lasted(&self, duration: Duration) -> bool {
        self.since.elapsed() >= duration
    }

    pub(crate) async fn pause(&mut self) {
        if !self.reported_waiting {
            self.reported_waiting = true;
            self.ctx.report_waiting(true);
        }
        let pause = (self.since.elapsed() / POLL_INTERVAL_DIVISOR)
            .clamp(MIN_POLL_INTERVAL, MAX_POLL_INTERVAL);
        tokio::time::sleep(until_next_round(pause, BootTime::now())).await;
    }
}

/// Returns the time until the next poll, chosen so that concurrent calls poll at the same moment
/// and share a list request. Polling servers individually would load Nova and Neutron nearly as
/// much as creating them.
///
/// The interval is `MIN_POLL_INTERVAL`, doubled until it is at least `pause`. The next poll is due
/// when the clock reaches a multiple of that interval.
fn until_next_round(pause: Duration, now: BootTime) -> Duration {
    let mut interval = MIN_POLL_INTERVAL;
    while interval < pause {
        interval *= 2;
    }
    let interval_ms = u64::try_from(interval.as_millis()).unwrap_or(u64::MAX);
    Duration::from_millis(interval_ms - now.boot_ms % interval_ms)
}

impl Drop for Poller<'_> {
    fn drop(&mut self) {
        if self.reported_waiting {
            self.ctx.report_waiting(false);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn similar_intervals_poll_in_the_same_round() {
        let next = |pause_ms, boot_ms| {
            let pause = Duration::from_millis(pause_ms);
            let wait = until_next_round(pause, BootTime { boot_ms });
            assert!(!wait.is_zero() && wait <= 2 * pause, "{wait:?}");
            BootTime { boot_ms }.after(wait).boot_ms
        };
        assert_eq!(next(1_100, 10_001), 12_000);
        assert_eq!(next(1_900, 11_999), 12_000);
        assert_eq!(next(250, 12_000), 12_250);
    }
}
