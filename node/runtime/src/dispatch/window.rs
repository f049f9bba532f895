//! Congestion window for inline actions: large enough to keep an engine busy, small enough to keep
//! queues short.
//!
//! Inline actions take microseconds, so the time from assignment to completion consists of the
//! round trip through the log plus queueing delay. A standing queue adds no throughput and makes
//! stacks wait for each other. As in TCP Vegas (Brakmo and Peterson 1995), the queueing delay is
//! estimated by comparing against the base round-trip time (RTT). As in BBR (Cardwell et al. 2016),
//! the base RTT is measured periodically with a minimal window. Time is passed in as an argument.

use std::ops::RangeInclusive;
use std::time::{Duration, Instant};

/// Minimum size of a `Window`, in actions. Large enough for the longest sequence of actions that is
/// assigned as a unit. The window also shrinks to this size while measuring the round-trip time
/// without queueing.
const MIN_SIZE: u32 = 64;
/// Maximum size of a `Window`, in actions. Enough to keep the engine busy at the longest expected
/// round-trip time, a few hundred milliseconds.
const MAX_SIZE: u32 = 1_024;
/// Target queueing delay. Long enough to keep the engine busy, but short because it also delays
/// other stacks.
const TARGET_QUEUE_DELAY: RangeInclusive<Duration> =
    Duration::from_millis(3)..=Duration::from_millis(9);
/// Number of actions by which the congestion window grows per round trip.
const INCREASE_STEP: u32 = 32;
/// When the queueing delay is too high, the window shrinks by `size / DECREASE_DIVISOR` per round
/// trip.
const DECREASE_DIVISOR: u32 = 8;
/// How often to measure `BaseRtt`, the latency of an action when the engine's queue is empty.
const MEASUREMENT_INTERVAL: Duration = Duration::from_secs(10);
/// Number of round trips that a `BaseRtt` measurement lasts. The first round trips let the engine's
/// queue drain, so only the last is sure to be free of queueing delay.
const MEASURING_ROUNDS: u32 = 3;

/// An adaptive limit on the number of inline actions in flight on one engine, similar to a TCP
/// congestion window. Inline actions are those on types without an external object.
#[derive(Clone, Debug)]
pub(super) struct Window {
    size: u32,
    base_rtt: BaseRtt,
    round: Option<Round>,
    /// Whether the number of actions in flight reached `size` during the current round trip.
    full: bool,
}

/// The round-trip time without queueing delay.
#[derive(Clone, Copy, Debug)]
enum BaseRtt {
    /// A measurement is in progress. The window stays at `MIN_SIZE` for `rounds` more round trips.
    Measuring {
        rounds: u32,
    },
    Known {
        base_rtt: Duration,
        until: Instant,
    },
}

/// A measurement period of the congestion window, which lasts about as long as an action takes
/// from assignment to completion.
#[derive(Clone, Copy, Debug)]
struct Round {
    started_at: Instant,
    /// The shortest round-trip time sampled in this round. Using the minimum filters out brief
    /// spikes in queueing delay.
    min_rtt: Duration,
}

impl Default for Window {
    fn default() -> Self {
        Self {
            size: MIN_SIZE,
            base_rtt: BaseRtt::Measuring { rounds: 1 },
            round: None,
            full: false,
        }
    }
}

impl Window {
    /// Returns the maximum number of inline actions that the engine may have in flight.
    pub(super) fn size(&self) -> u32 {
        match self.base_rtt {
            BaseRtt::Measuring { .. } => MIN_SIZE,
            BaseRtt::Known { .. } => self.size,
        }
    }

    /// Records that the engine had the maximum number of inline actions in flight during the
    /// current round trip.
    pub(super) fn mark_full(&mut self) {
        self.full = true;
    }

    /// Records the round-trip time of a completed action, and adjusts the window at the end of a
    /// round.
    pub(super) fn record_rtt(&mut self, rtt: Duration, now: Instant) {
        let round = self.round.get_or_insert(Round {
            started_at: now,
            min_rtt: rtt,
        });
        round.min_rtt = round.min_rtt.min(rtt);
        let Round {
            started_at,
            min_rtt,
        } = *round;
        if now.saturating_duration_since(started_at) < min_rtt {
            return;
        }
        self.round = None;
        let full = std::mem::take(&mut self.full);
        self.base_rtt = match self.base_rtt {
            BaseRtt::Measuring { rounds } if rounds > 1 => {
                BaseRtt::Measuring { rounds: rounds - 1 }
            }
            BaseRtt::Measuring { .. } => BaseRtt::Known {
                base_rtt: min_rtt,
                until: now + MEASUREMENT_INTERVAL,
            },
            BaseRtt::Known { until, .. } if until <= now => BaseRtt::Measuring {
                rounds: MEASURING_ROUNDS,
            },
            BaseRtt::Known { base_rtt, until } => {
                let base_rtt = base_rtt.min(min_rtt);
                self.size = adjusted(self.size, base_rtt, min_rtt, full);
                BaseRtt::Known { base_rtt, until }
            }
        };
    }
}

fn adjusted(size: u32, base_rtt: Duration, rtt: Duration, full: bool) -> u32 {
    let queue = rtt.saturating_sub(base_rtt);
    let next = if queue > *TARGET_QUEUE_DELAY.end() {
        size - size / DECREASE_DIVISOR
    } else if queue < *TARGET_QUEUE_DELAY.start() && full {
        size + INCREASE_STEP
    } else {
        size
    };
    next.clamp(MIN_SIZE, MAX_SIZE)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A simulated engine that always has as many actions in flight as its `Window` allows.
    struct SimulatedEngine {
        window: Window,
        now: Instant,
        rtt: Duration,
    }

    impl SimulatedEngine {
        fn new() -> Self {
            Self {
                window: Window::default(),
                now: Instant::now(),
                rtt: Duration::ZERO,
            }
        }

        /// Simulates an engine with the given base RTT and throughput for `seconds`.
        fn simulate(&mut self, base_rtt_ms: u64, per_second: u32, seconds: u64) {
            let base_rtt = Duration::from_millis(base_rtt_ms);
            let end = self.now + Duration::from_secs(seconds);
            while self.now < end {
                // By Little's law, latency is the number of actions in flight divided by the
                // throughput. It cannot be less than the base RTT.
                self.rtt = base_rtt.max(Duration::from_secs(1) * self.window.size() / per_second);
                self.now += self.rtt / 8;
                self.window.mark_full();
                self.window.record_rtt(self.rtt, self.now);
            }
        }
    }

    #[test]
    fn slow_engine_gets_short_queue() {
        let mut engine = SimulatedEngine::new();
        engine.simulate(10, 2_000, 60);
        let size = engine.window.size();
        assert!(
            size < 150,
            "the bandwidth-delay product is 20, but the window is {size}"
        );
        assert!(engine.rtt < Duration::from_millis(75), "{:?}", engine.rtt);
    }

    #[test]
    fn window_grows_to_fill_long_round_trip() {
        let mut engine = SimulatedEngine::new();
        engine.simulate(50, 10_000, 9);
        let size = engine.window.size();
        assert!(
            size >= 500,
            "the bandwidth-delay product is 500, but the window is {size}"
        );
    }

    #[test]
    fn window_adapts_to_increased_round_trip() {
        let mut engine = SimulatedEngine::new();
        engine.simulate(5, 10_000, 15);
        engine.simulate(40, 10_000, 18);
        let size = engine.window.size();
        assert!(
            size >= 400,
            "the bandwidth-delay product is 400, but the window is {size}"
        );
    }

    #[test]
    fn window_does_not_grow_unless_full() {
        let mut window = Window::default();
        let mut now = Instant::now();
        for _ in 0..900 {
            now += Duration::from_millis(10);
            window.record_rtt(Duration::from_millis(10), now);
        }
        assert_eq!(window.size(), MIN_SIZE);
    }
}
