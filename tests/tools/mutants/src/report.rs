//! Mutation test results, formatted as a table or as JSON.

use std::fmt;

use serde::{Deserialize, Serialize};

/// Outcome of running the designated tests on a mutant or on the unmodified code.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum MutantOutcome {
    /// The tests caught the mutant.
    Found,
    /// The tests passed despite the mutant.
    Survived,
    /// The tests passed on the unmodified code.
    Sound,
    /// The tests failed on the unmodified code.
    Accused,
    /// The patch no longer applies, or the patched code does not build.
    NotExamined,
}

impl MutantOutcome {
    fn is_good(self) -> bool {
        matches!(self, Self::Found | Self::Sound)
    }
}

/// The result of running a set of tests against one mutant, or against the unmodified code.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MutantResult {
    /// Name of the mutant, or `None` for the unmodified code.
    pub mutant: Option<String>,
    /// Description of the injected bug.
    pub breaks: String,
    /// Package, target and filter of the tests that ran.
    pub instrument: String,
    /// The budget that the tests had for detecting the bug, in simulation runs or in seconds.
    pub within: String,
    pub verdict: MutantOutcome,
    /// Number of random simulation runs that it took to detect the injected bug.
    pub histories: Option<u64>,
    /// Test duration in milliseconds, excluding the build.
    pub took_ms: u64,
    /// Failure message from the tests.
    pub output: String,
}

/// Results of a mutation test run.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct MutationReport {
    /// Results in execution order.
    pub examined: Vec<MutantResult>,
}

impl MutationReport {
    /// Returns `true` if every mutant was caught and the unmodified code passed. An empty report
    /// does not pass.
    pub fn is_pass(&self) -> bool {
        !self.examined.is_empty() && self.examined.iter().all(|result| result.verdict.is_good())
    }
}

/// Maximum number of characters of a failure message to print.
const MESSAGE_WIDTH: usize = 90;

impl fmt::Display for MutantResult {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let name = self.mutant.as_deref().unwrap_or("(unmodified)");
        let verdict = match self.verdict {
            MutantOutcome::Found => "found",
            MutantOutcome::Survived => "SURVIVED",
            MutantOutcome::Sound => "sound",
            MutantOutcome::Accused => "ACCUSED",
            MutantOutcome::NotExamined => "NOT TESTED",
        };
        let seconds = self.took_ms as f64 / 1_000.0;
        let after = match self.histories {
            Some(histories) => format!(
                "{histories} histories, {seconds:.1} s, within {}",
                self.within
            ),
            None => format!("{seconds:.1} s, within {}", self.within),
        };
        let message: String = self.output.chars().take(MESSAGE_WIDTH).collect();
        let instrument = &self.instrument;
        write!(
            f,
            "{name:<48} {verdict:<9} {after:<36} {instrument}\n    {message}"
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn of(verdicts: &[MutantOutcome]) -> MutationReport {
        let examined = verdicts.iter().map(|verdict| MutantResult {
            mutant: None,
            breaks: String::new(),
            instrument: String::new(),
            within: String::new(),
            verdict: *verdict,
            histories: None,
            took_ms: 0,
            output: String::new(),
        });
        MutationReport {
            examined: examined.collect(),
        }
    }

    #[test]
    fn passes_only_if_mutants_are_caught_and_baseline_passes() {
        assert!(of(&[MutantOutcome::Sound, MutantOutcome::Found]).is_pass());
        assert!(!of(&[]).is_pass());
        for bad in [
            MutantOutcome::Survived,
            MutantOutcome::Accused,
            MutantOutcome::NotExamined,
        ] {
            assert!(!of(&[MutantOutcome::Sound, MutantOutcome::Found, bad]).is_pass());
        }
    }
}
