//! Named counters that record which situations a run has exercised.
//!
//! Tests assert on these counters, so that they cannot pass merely because a fault was never
//! injected.

use std::collections::BTreeMap;

use anneal_statemachine::outcome::{Outcome, Rejection};

/// Occurrence counts of simulation events.
#[derive(Clone, Debug, Default)]
pub struct Coverage {
    /// Counts by event label.
    pub counts: BTreeMap<&'static str, u64>,
}

impl Coverage {
    /// Increments the counter for an event.
    pub fn record(&mut self, label: &'static str) {
        *self.counts.entry(label).or_insert(0) += 1;
    }

    /// Counts the rejection reason if a user's request was rejected.
    pub fn record_outcome(&mut self, outcome: &Outcome) {
        if let Outcome::Rejected(reason) = outcome {
            self.record(match reason {
                Rejection::AlreadyExists { .. } => "rejected: already exists",
                Rejection::BaseMoved { .. } => "rejected: base moved",
                Rejection::StageIncomplete { .. } => "rejected: stage incomplete",
                Rejection::ResourceProtected { .. } => "rejected: resource protected",
                Rejection::StackProtected { .. } => "rejected: stack protected",
                Rejection::TooManyResources { .. } => "rejected: too many resources",
                _ => "rejected: other reason",
            });
        }
    }

    /// Adds the counts of another run to this run's counts.
    pub fn add(&mut self, other: &Coverage) {
        for (label, count) in &other.counts {
            *self.counts.entry(label).or_insert(0) += count;
        }
    }

    /// Returns the labels in `required` that were never recorded.
    pub fn missing<'a>(&self, required: &[&'a str]) -> Vec<&'a str> {
        required
            .iter()
            .filter(|label| !self.counts.contains_key(*label))
            .copied()
            .collect()
    }
}
