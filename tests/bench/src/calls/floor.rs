//! Computes the *floor*: the shortest possible duration of an operation, given its dependencies and
//! the concurrency and rate limits. Measured times are compared with this bound.
//!
//! The floor counts only the necessary API calls. Otherwise, redundant calls would raise the floor
//! and make a run look more efficient.

use std::time::Duration;

/// A workload and its concurrency and rate limits, from which `floor` computes the shortest
/// possible duration.
#[derive(Clone, Copy, Debug)]
pub(super) struct Demand {
    pub(super) actions: usize,
    /// Number of actions in the longest dependency chain.
    pub(super) depth: usize,
    /// The minimum duration of a single action: the sum of the latencies of its API calls.
    pub(super) latency: Duration,
    pub(super) concurrency: usize,
    /// The rate limit, in actions started per second. The first `rate` actions may start
    /// immediately, as a burst.
    pub(super) rate: Option<usize>,
}

impl Demand {
    /// Returns the shortest possible duration of the actions, and the name of the bottleneck:
    /// `concurrency`, `dependencies` or `rate`.
    pub(super) fn floor(&self) -> (Duration, &'static str) {
        let rounds = |count: usize| self.latency * u32::try_from(count).unwrap_or(u32::MAX);
        let by_slots = rounds(self.actions.div_ceil(self.concurrency.max(1)));
        let floor = (by_slots, "concurrency").max((rounds(self.depth), "dependencies"));
        match self.rate.filter(|rate| (1..self.actions).contains(rate)) {
            Some(rate) => {
                let last_start = (self.actions - rate) as f64 / rate as f64;
                floor.max((Duration::from_secs_f64(last_start) + self.latency, "rate"))
            }
            None => floor,
        }
    }
}

/// Returns the largest number of overlapping `(start, end)` intervals.
pub(super) fn peak_concurrency<T: Ord>(calls: impl Iterator<Item = (T, T)>) -> usize {
    let mut moments: Vec<(T, isize)> = calls
        .flat_map(|(start, end)| [(start, 1), (end, -1)])
        .collect();
    moments.sort_unstable();
    let running = moments.into_iter().scan(0, |running, (_, change)| {
        *running += change;
        Some(*running)
    });
    running.max().map_or(0, isize::unsigned_abs)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tightest_limit_determines_floor() {
        let floor = |actions, rate| {
            let demand = Demand {
                actions,
                depth: 5,
                latency: Duration::from_millis(100),
                concurrency: 192,
                rate,
            };
            let (floor, limit) = demand.floor();
            (floor.as_millis(), limit)
        };
        assert_eq!(floor(2_000, None), (1_100, "concurrency"));
        assert_eq!(floor(2_000, Some(500)), (3_100, "rate"));
        assert_eq!(floor(200, Some(500)), (500, "dependencies"));
    }

    #[test]
    fn adjacent_calls_do_not_overlap() {
        assert_eq!(peak_concurrency([(0, 2), (2, 4), (1, 3)].into_iter()), 2);
    }
}
