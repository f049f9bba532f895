//! Applies, builds and tests each mutant in turn.
//!
//! A *detector* is a test that is expected to catch a mutant. All detectors must first pass on the
//! unmodified code.

use std::{
    collections::BTreeMap,
    fs, io,
    path::{Path, PathBuf},
    time::Duration,
};

use super::{
    DetectionBudget, Detector, Mutant, MutantOutcome, MutantResult, MutationReport,
    detector::DetectorOutcome,
    tree::{self, TREE},
};

/// Crates that the tests' profile optimizes in a single unit. Most mutants change one of them, and
/// with many units, only the changed unit is optimized again.
const OPTIMIZED_CRATES: [&str; 3] = ["anneal-simulation", "anneal-state", "anneal-statemachine"];

/// Settings for a mutation test run.
pub struct MutationSettings {
    /// Source tree to copy.
    pub from: PathBuf,
    /// Directory for the copied tree and its build artifacts, reused between runs.
    pub directory: PathBuf,
    pub mutants: Vec<Mutant>,
}

/// Tests the unmodified code and every mutant, printing each result as it becomes available.
///
/// # Errors
///
/// Returns an error if the tree cannot be copied or the unmodified code does not build.
pub async fn run(settings: &MutationSettings) -> io::Result<MutationReport> {
    fs::create_dir_all(settings.directory.join(TREE))?;
    settings.configure_cargo()?;
    let mut report = MutationReport::default();
    let mut add = |examined: MutantResult| {
        println!("{examined}");
        report.examined.push(examined);
    };
    settings.restore()?;
    for (detector, within) in detector_budgets(&settings.mutants) {
        let outcome = settings.build_and_run(&detector, within).await;
        add(baseline_result(
            &detector,
            within,
            outcome.map_err(io::Error::other)?,
        ));
    }
    // The mutants of one test change the same crates, so this order rebuilds the fewest others.
    let mut mutants: Vec<&Mutant> = settings.mutants.iter().collect();
    mutants.sort_by_key(|mutant| &mutant.detector);
    for mutant in mutants {
        settings.restore()?;
        let outcome = match tree::apply(&settings.tree(), &mutant.text) {
            Ok(()) => {
                settings
                    .build_and_run(&mutant.detector, mutant.budget)
                    .await
            }
            Err(error) => Err(format!("the patch no longer applies: {error}")),
        };
        add(mutant_result(mutant, outcome));
    }
    settings.restore()?;
    Ok(report)
}

impl MutationSettings {
    fn tree(&self) -> PathBuf {
        self.directory.join(TREE)
    }

    /// Writes settings above the tree, where every Cargo command in the tree finds them.
    fn configure_cargo(&self) -> io::Result<()> {
        let overrides = OPTIMIZED_CRATES.map(|name| format!("{name}.codegen-units = 256\n"));
        let directory = self.directory.join(".cargo");
        fs::create_dir_all(&directory)?;
        let settings = format!("[profile.dev.package]\n{}", overrides.concat());
        fs::write(directory.join("config.toml"), settings)
    }

    fn restore(&self) -> io::Result<()> {
        tree::copy(&self.from, &self.tree())
    }

    async fn build_and_run(
        &self,
        detector: &Detector,
        within: DetectionBudget,
    ) -> Result<DetectorOutcome, String> {
        let target_dir: &Path = &self.directory.join("target");
        let program = detector.build(&self.tree(), target_dir).await?;
        detector.run(&program, within).await
    }
}

/// Returns each set of tests (`Detector`) that must catch a mutant, with its limit on run time or
/// simulation count. If several mutants name the same tests, the largest limit is used.
fn detector_budgets(mutants: &[Mutant]) -> BTreeMap<Detector, DetectionBudget> {
    let mut budgets = BTreeMap::new();
    for mutant in mutants {
        let within = budgets
            .entry(mutant.detector.clone())
            .or_insert(mutant.budget);
        *within = mutant.budget.max(*within);
    }
    budgets
}

fn baseline_result(
    detector: &Detector,
    within: DetectionBudget,
    outcome: DetectorOutcome,
) -> MutantResult {
    MutantResult {
        mutant: None,
        breaks: String::new(),
        instrument: detector.to_string(),
        within: within.to_string(),
        verdict: match outcome.failure {
            Some(_) => MutantOutcome::Accused,
            None => MutantOutcome::Sound,
        },
        histories: outcome.histories,
        took_ms: whole_ms(outcome.elapsed),
        output: outcome.failure.unwrap_or_default(),
    }
}

fn mutant_result(mutant: &Mutant, outcome: Result<DetectorOutcome, String>) -> MutantResult {
    let (verdict, outcome) = match outcome {
        Ok(outcome) if outcome.failure.is_some() => (MutantOutcome::Found, outcome),
        Ok(outcome) => (MutantOutcome::Survived, outcome),
        Err(error) => {
            let outcome = DetectorOutcome {
                failure: Some(error),
                histories: None,
                elapsed: Duration::ZERO,
            };
            (MutantOutcome::NotExamined, outcome)
        }
    };
    MutantResult {
        mutant: Some(mutant.name.clone()),
        breaks: mutant.breaks.clone(),
        instrument: mutant.detector.to_string(),
        within: mutant.budget.to_string(),
        verdict,
        histories: outcome.histories,
        took_ms: whole_ms(outcome.elapsed),
        output: outcome.failure.unwrap_or_default(),
    }
}

fn whole_ms(elapsed: Duration) -> u64 {
    u64::try_from(elapsed.as_millis()).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn baseline_runs_each_detector_once_with_largest_budget() {
        let mutant = |within: &str| {
            let text = format!("Breaks: x\nFound by: p lib t\nWithin: {within}\ndiff x\n");
            Mutant::parse("m", &text).expect("sound").remove(0)
        };
        let all = detector_budgets(&[mutant("3 seconds"), mutant("9 seconds")]);
        assert_eq!(
            all.into_values().collect::<Vec<_>>(),
            [DetectionBudget::Seconds(9)]
        );
    }

    #[test]
    fn unbuildable_mutant_does_not_count_as_caught() {
        let text = "Breaks: x\nFound by: p lib t\nWithin: 1 seconds\ndiff x\n";
        let mutant = Mutant::parse("m", text).expect("sound").remove(0);
        let examined = mutant_result(&mutant, Err("build failed".into()));
        assert_eq!(examined.verdict, MutantOutcome::NotExamined);
    }
}
