//! A measured value, and its target.

use std::{fmt, time::Duration};

/// A row of a scenario's table.
#[derive(Debug)]
pub(super) struct Figure {
    name: String,
    value: f64,
    unit: Unit,
    target: Option<Target>,
}

#[derive(Clone, Copy, Debug)]
pub(super) enum Unit {
    Count,
    Ratio,
    Seconds,
    Mib,
}

#[derive(Clone, Copy, Debug)]
enum Target {
    AtMost(f64),
    AtLeast(f64),
}

impl Figure {
    pub(super) fn new(name: impl Into<String>, value: f64, unit: Unit) -> Self {
        Self {
            name: name.into(),
            value,
            unit,
            target: None,
        }
    }

    pub(super) fn count(name: impl Into<String>, count: usize) -> Self {
        Self::new(name, count as f64, Unit::Count)
    }

    /// Returns a count that must be zero.
    pub(super) fn none(name: impl Into<String>, count: usize) -> Self {
        Self::count(name, count).at_most(0.0)
    }

    /// Like [`Self::none`], but also prints the problems that are counted.
    pub(super) fn problems(name: &str, problems: &[String]) -> Self {
        for problem in problems {
            eprintln!("{name}: {problem}");
        }
        Self::none(name, problems.len())
    }

    pub(super) fn at_most(mut self, limit: f64) -> Self {
        self.target = Some(Target::AtMost(limit));
        self
    }

    pub(super) fn at_least(mut self, limit: f64) -> Self {
        self.target = Some(Target::AtLeast(limit));
        self
    }

    pub(super) fn is_missed(&self) -> bool {
        let is_met = self.target.is_none_or(|target| match target {
            Target::AtMost(limit) => self.value <= limit,
            Target::AtLeast(limit) => self.value >= limit,
        });
        !is_met
    }
}

impl Unit {
    fn format(self, value: f64) -> String {
        match self {
            Self::Count => format!("{value:.0}"),
            Self::Ratio => format!("{value:.2}"),
            Self::Seconds => format!("{value:.2} s"),
            Self::Mib => format!("{value:.0} MiB"),
        }
    }
}

impl fmt::Display for Figure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let target = match self.target {
            None => String::new(),
            Some(Target::AtMost(limit)) => format!("at most {}", self.unit.format(limit)),
            Some(Target::AtLeast(limit)) => format!("at least {}", self.unit.format(limit)),
        };
        let verdict = if self.is_missed() { ": **missed**" } else { "" };
        let value = self.unit.format(self.value);
        write!(f, "| {} | {value} | {target}{verdict} |", self.name)
    }
}

/// Calls `measure` `N` times, and returns the median in seconds.
pub(super) fn median<const N: usize>(mut measure: impl FnMut() -> Duration) -> f64 {
    let mut times = [(); N].map(|()| measure());
    times.sort();
    times[N / 2].as_secs_f64()
}

/// Returns the largest of `values`, none of which is negative.
pub(super) fn largest(values: impl IntoIterator<Item = f64>) -> f64 {
    values.into_iter().fold(0.0, f64::max)
}
