//! Per-step timings of an OpenStack benchmark run.

use serde::Serialize;

/// Duration and API call count of a step.
#[derive(Clone, Copy, Debug, PartialEq, Serialize)]
pub(super) struct StepTiming {
    pub(super) seconds: f64,
    /// Number of API calls, or `None` if calls were not counted.
    pub(super) calls: Option<usize>,
}

impl StepTiming {
    /// Returns the faster of the two timings.
    fn best(self, other: Self) -> Self {
        if other.seconds < self.seconds {
            other
        } else {
            self
        }
    }
}

/// Timings of all steps in a run.
#[derive(Clone, Copy, Debug, PartialEq, Serialize)]
pub(super) struct RunTimings {
    pub(super) create: StepTiming,
    pub(super) change: StepTiming,
    /// Timing of the no-op update. `None` for the direct-API baseline, which has no such step.
    pub(super) unchanged: Option<StepTiming>,
    pub(super) delete: StepTiming,
}

impl RunTimings {
    /// Returns the fastest timing of each step across `runs`, or `None` if `runs` is empty.
    pub(super) fn best(runs: &[Self]) -> Option<Self> {
        let best = |one: Self, other: &Self| Self {
            create: one.create.best(other.create),
            change: one.change.best(other.change),
            unchanged: match (one.unchanged, other.unchanged) {
                (Some(one), Some(other)) => Some(one.best(other)),
                (one, other) => one.or(other),
            },
            delete: one.delete.best(other.delete),
        };
        let (first, others) = runs.split_first()?;
        Some(others.iter().fold(*first, best))
    }

    /// Returns the name and timing of each step, in execution order.
    pub(super) fn named_steps(&self) -> [(&'static str, Option<StepTiming>); 4] {
        [
            ("create", Some(self.create)),
            ("change of 1", Some(self.change)),
            ("unchanged update", self.unchanged),
            ("delete", Some(self.delete)),
        ]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn best_selects_fastest_timing_per_step() {
        let timing = |seconds| StepTiming {
            seconds,
            calls: None,
        };
        let steps = |create, delete| RunTimings {
            create: timing(create),
            change: timing(1.0),
            unchanged: None,
            delete: timing(delete),
        };
        assert_eq!(
            RunTimings::best(&[steps(3.0, 1.0), steps(2.0, 4.0)]),
            Some(steps(2.0, 1.0))
        );
        assert_eq!(RunTimings::best(&[]), None);
    }
}
