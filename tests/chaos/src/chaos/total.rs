//! Aggregates the reports of several runs.

use std::{collections::BTreeMap, fmt, fs, path::Path};

use super::{
    report::{Outcomes, Report, list},
    times::{Recovery, Times},
};

/// The combined statistics and findings of several runs.
#[derive(Clone, Debug, Default)]
pub struct Total {
    runs: Vec<String>,
    verdicts: BTreeMap<&'static str, u64>,
    seconds: u64,
    faults: BTreeMap<String, u64>,
    call_faults: BTreeMap<String, u64>,
    operations: Outcomes,
    recoveries: BTreeMap<String, Recovery>,
    converged: Times,
    findings: Vec<String>,
    exit_code: u8,
}

impl Total {
    /// Aggregates all `.json` reports in `dir`.
    ///
    /// # Errors
    ///
    /// Returns an error if a report cannot be read or parsed.
    pub fn read(dir: &Path) -> Result<Self, String> {
        let describe_error = |e: &dyn fmt::Display| format!("{}: {e}", dir.display());
        let entries = fs::read_dir(dir).map_err(|e| describe_error(&e))?;
        let mut paths: Vec<_> = entries.flatten().map(|entry| entry.path()).collect();
        paths.retain(|path| path.extension().is_some_and(|end| end == "json"));
        paths.sort();
        let mut total = Self::default();
        for path in paths {
            let text = fs::read_to_string(&path).map_err(|e| describe_error(&e))?;
            let report = serde_json::from_str(&text);
            total.add(&report.map_err(|e| format!("{}: {e}", path.display()))?);
        }
        Ok(total)
    }

    /// Adds the report of a run.
    pub fn add(&mut self, report: &Report) {
        let Report { seed, members, .. } = report;
        let verdict = report.summary();
        self.runs
            .push(format!("seed {seed}, {members} voters: {verdict}"));
        *self.verdicts.entry(verdict).or_default() += 1;
        self.seconds += report.seconds;
        for (name, count) in &report.faults {
            *self.faults.entry(name.clone()).or_default() += count;
        }
        for (name, count) in &report.call_faults {
            *self.call_faults.entry(name.clone()).or_default() += count;
        }
        self.operations.add(report.all_operations());
        for (label, recovery) in &report.recoveries {
            self.recoveries
                .entry(label.clone())
                .or_default()
                .add(recovery);
        }
        self.converged
            .add(&Times::from_samples(vec![report.converged_ms]));
        let violations = report.guilty.iter().map(|one| ("guilty", one));
        let missing = report.missing.iter().map(|one| ("missing", one));
        let wrong = violations.chain(missing);
        self.findings
            .extend(wrong.map(|(name, one)| format!("{name}, seed {seed}: {one}")));
        self.exit_code = match (self.exit_code, report.exit_code()) {
            (1, _) | (_, 1) => 1,
            (one, other) => one.max(other),
        };
    }

    /// Returns 0 if all runs passed, 1 if any run found a violation, and 2 if a run was incomplete
    /// or no run was added.
    pub fn exit_code(&self) -> u8 {
        if self.runs.is_empty() {
            2
        } else {
            self.exit_code
        }
    }
}

impl fmt::Display for Total {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for run in &self.runs {
            writeln!(f, "{run}")?;
        }
        writeln!(
            f,
            "{} runs, {} s of faults: {}",
            self.runs.len(),
            self.seconds,
            list(&self.verdicts)
        )?;
        writeln!(f, "faults            {}", list(&self.faults))?;
        writeln!(f, "call faults       {}", list(&self.call_faults))?;
        writeln!(f, "operations        {}", self.operations)?;
        for (label, recovery) in &self.recoveries {
            writeln!(f, "{label}: {recovery}")?;
        }
        write!(f, "converged         {}", self.converged)?;
        for wrong in &self.findings {
            write!(f, "\n{wrong}")?;
        }
        Ok(())
    }
}
