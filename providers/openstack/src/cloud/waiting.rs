//! Polling intervals for a call that waits on the cloud.

use std::time::{Duration, Instant};

use anneal_provider::{BootTime, CallContext};

/// Between the first looks.
const SOON: Duration = Duration::from_millis(250);

/// Between later ones.
const LATER: Duration = Duration::from_secs(5);

/// The longer something has taken, the less it matters to see its end at once: a part of what passed so far.
const SHARE: u32 = 8;

/// A call that only waits, for as long as this lives.
pub(crate) struct Waiting<'a> {
    ctx: &'a CallContext,
    since: Instant,
    told: bool,
}

impl<'a> Waiting<'a> {
    pub(crate) fn begin(ctx: &'a CallContext) -> Self {
        let since = Instant::now();
        Self {
            ctx,
            since,
            told: false,
        }
    }

    pub(crate) fn has_lasted(&self, so_long: Duration) -> bool {
        self.since.elapsed() >= so_long
    }

    pub(crate) async fn a_while(&mut self) {
        if !self.told {
            self.told = true;
            self.ctx.report_waiting(true);
        }
        let pause = (self.since.elapsed() / SHARE).clamp(SOON, LATER);
        tokio::time::sleep(until_next_round(pause, BootTime::now())).await;
    }
}

/// The time until the next round in which all look that wait so long or nearly so: one listing answers them together, while looks
/// at single servers cost Nova, and Neutron behind it, much of what making them does.
fn until_next_round(pause: Duration, now: BootTime) -> Duration {
    let mut between = SOON;
    while between < pause {
        between *= 2;
    }
    let between_ms = u64::try_from(between.as_millis()).unwrap_or(u64::MAX);
    Duration::from_millis(between_ms - now.boot_ms % between_ms)
}

impl Drop for Waiting<'_> {
    fn drop(&mut self) {
        if self.told {
            self.ctx.report_waiting(false);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn who_waits_about_as_long_looks_at_the_same_moment() {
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
