//! Duration samples and their percentiles. Performs no I/O.

use std::time::Duration;

use serde::{Deserialize, Serialize};

/// Measured durations of a single operation.
#[derive(Debug, Default)]
pub(crate) struct Samples {
    nanoseconds: Vec<u64>,
}

/// Summary of a set of samples, in microseconds.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Percentiles {
    /// Number of samples.
    pub(crate) count: usize,
    /// Median.
    pub(crate) p50_us: f64,
    /// 99th percentile.
    pub(crate) p99_us: f64,
    /// The longest sample, in microseconds.
    pub(crate) max_us: f64,
}

impl Samples {
    pub(crate) fn add(&mut self, elapsed: Duration) {
        let nanoseconds = u64::try_from(elapsed.as_nanos()).unwrap_or(u64::MAX);
        self.nanoseconds.push(nanoseconds);
    }

    /// Records the mean duration per item as a single sample. Ignored if `items` is 0.
    pub(crate) fn add_per_item(&mut self, elapsed: Duration, items: usize) {
        if let Ok(items) = u32::try_from(items)
            && items > 0
        {
            self.add(elapsed / items);
        }
    }

    pub(crate) fn percentiles(&self) -> Percentiles {
        let mut sorted = self.nanoseconds.clone();
        sorted.sort_unstable();
        let at = |percent| rank(&sorted, percent) as f64 / 1_000.0;
        Percentiles {
            count: sorted.len(),
            p50_us: at(50),
            p99_us: at(99),
            max_us: at(100),
        }
    }
}

/// Returns the nearest-rank percentile of `sorted`, or 0 for an empty slice.
fn rank(sorted: &[u64], percent: usize) -> u64 {
    let rank = (sorted.len() * percent).div_ceil(100);
    let at = rank.saturating_sub(1);
    sorted.get(at).copied().unwrap_or(0)
}

/// Deterministic random number generator: SplitMix64 (Steele, Lea and Flood, 2014).
#[derive(Debug)]
pub(crate) struct SplitMix64(u64);

impl SplitMix64 {
    pub(crate) fn new(seed: u64) -> Self {
        Self(seed)
    }

    fn next(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut mixed = self.0;
        mixed = (mixed ^ (mixed >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        mixed ^ (mixed >> 31)
    }

    /// Returns a random number in `min..=max`.
    pub(crate) fn within(&mut self, min: u64, max: u64) -> u64 {
        min + self.next() % (max - min + 1)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn percentiles_use_nearest_rank() {
        let hundred: Vec<u64> = (1..=100).collect();
        assert_eq!(rank(&hundred, 50), 50);
        assert_eq!(rank(&hundred, 99), 99);
        assert_eq!(rank(&hundred, 100), 100);
        assert_eq!(rank(&[7], 50), 7);
        assert_eq!(rank(&[], 99), 0);
    }

    #[test]
    fn percentiles_ignore_sample_order() {
        let mut samples = Samples::default();
        for took_us in [30, 10, 20] {
            samples.add(Duration::from_micros(took_us));
        }
        let spread = samples.percentiles();
        assert_eq!(
            (spread.count, spread.p50_us, spread.max_us),
            (3, 20.0, 30.0)
        );
    }

    #[test]
    fn zero_items_add_no_sample() {
        let mut samples = Samples::default();
        samples.add_per_item(Duration::from_micros(10), 0);
        samples.add_per_item(Duration::from_micros(10), 5);
        assert_eq!(samples.percentiles().count, 1);
        assert_eq!(samples.percentiles().max_us, 2.0);
    }

    #[test]
    fn random_numbers_are_in_range_and_reproducible() {
        let draw = || {
            let mut dice = SplitMix64::new(3);
            (0..100).map(move |_| dice.within(4, 6)).collect::<Vec<_>>()
        };
        assert_eq!(draw(), draw());
        assert!((4..=6).all(|number| draw().contains(&number)));
    }
}
