//! Latency statistics for chaos reports, and their expected upper bounds.

use std::{collections::BTreeMap, fmt};

use serde::{Deserialize, Serialize};

/// A distribution of durations, in milliseconds.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Times {
    /// The median.
    pub p50_ms: Option<u64>,
    /// The 99th percentile.
    pub p99_ms: Option<u64>,
    /// The longest sample, in milliseconds.
    pub max_ms: Option<u64>,
    /// All samples, in ascending order.
    pub all_ms: Vec<u64>,
}

impl Times {
    /// Computes the statistics of the given samples.
    pub fn from_samples(mut times: Vec<u64>) -> Self {
        times.sort_unstable();
        let at = |percent: usize| {
            let rank = (times.len() * percent).div_ceil(100);
            times.get(rank.saturating_sub(1)).copied()
        };
        Self {
            p50_ms: at(50),
            p99_ms: at(99),
            max_ms: times.last().copied(),
            all_ms: times,
        }
    }

    /// Merges the samples of `more` and recomputes the statistics.
    pub fn add(&mut self, more: &Self) {
        *self = Self::from_samples([self.all_ms.as_slice(), more.all_ms.as_slice()].concat());
    }
}

/// Recovery times for one kind of member loss.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Recovery {
    /// Times from a member's failure until each interrupted action was reassigned. Excludes actions
    /// with a valid reason to wait, such as a retry backoff (see the `apart` field).
    pub times: Times,
    /// The recovery time target, in milliseconds. No sample in `times` should exceed this value.
    pub bound_ms: u64,
    /// Number of interrupted actions that never recovered. Nothing blocked these actions, but the
    /// cluster had still not reassigned them when the harness stopped waiting.
    pub never: usize,
    /// Recovery times of the actions that could not be reassigned at once for a valid reason, such
    /// as a retry backoff. Keyed by that reason, and not included in `times`.
    pub apart: BTreeMap<String, Times>,
    /// Number of actions that needed no recovery, because the lost member's result had already
    /// arrived.
    pub reported: usize,
    /// Number of interrupted actions whose tracking ended before their outcome was known.
    pub unwatched: usize,
}

impl Recovery {
    /// Returns whether every action that needed recovery was reassigned within `bound_ms`. Returns
    /// `None` if no action needed immediate recovery.
    pub fn meets_bound(&self) -> Option<bool> {
        match self.times.max_ms {
            _ if self.never > 0 => Some(false),
            Some(max) => Some(max <= self.bound_ms),
            None => None,
        }
    }

    /// Merges the measurements of `more`.
    pub fn add(&mut self, more: &Self) {
        self.times.add(&more.times);
        self.bound_ms = self.bound_ms.max(more.bound_ms);
        self.never += more.never;
        self.reported += more.reported;
        self.unwatched += more.unwatched;
        for (reason, times) in &more.apart {
            self.apart.entry(reason.clone()).or_default().add(times);
        }
    }
}

impl fmt::Display for Times {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let ms = |value: Option<u64>| value.map_or("-".to_owned(), |ms| ms.to_string());
        write!(
            f,
            "p50 {}, p99 {}, max {} ms ({})",
            ms(self.p50_ms),
            ms(self.p99_ms),
            ms(self.max_ms),
            self.all_ms.len()
        )
    }
}

impl fmt::Display for Recovery {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let verdict = match self.meets_bound() {
            Some(true) => "held",
            Some(false) => "NOT HELD",
            None => "no recovery was due",
        };
        write!(f, "{}; bound {} ms: {verdict}", self.times, self.bound_ms)?;
        if self.never > 0 {
            write!(f, "; {} never recovered", self.never)?;
        }
        if self.reported > 0 {
            write!(f, "; {} already reported", self.reported)?;
        }
        if self.unwatched > 0 {
            write!(f, "; {} unclassified", self.unwatched)?;
        }
        for (reason, times) in &self.apart {
            write!(f, "\n    delayed ({reason}): {times}")?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bound_is_missed_by_slow_or_absent_recovery() {
        let mut recovery = Recovery {
            bound_ms: 3_000,
            ..Recovery::default()
        };
        assert_eq!(recovery.meets_bound(), None);
        recovery.times = Times::from_samples(vec![2_900, 100, 200]);
        assert_eq!(recovery.times.p50_ms, Some(200));
        assert_eq!(recovery.meets_bound(), Some(true));
        let mut slow = recovery.clone();
        slow.times.add(&Times::from_samples(vec![3_001]));
        assert_eq!(slow.times.max_ms, Some(3_001));
        assert_eq!(slow.meets_bound(), Some(false));
        recovery.add(&Recovery {
            never: 1,
            ..Recovery::default()
        });
        assert_eq!(recovery.meets_bound(), Some(false));
        assert_eq!(recovery.bound_ms, 3_000);
    }
}
