//! The report of a run, as text and as JSON.

use std::{collections::BTreeMap, fmt};

use serde::{Deserialize, Serialize};

use super::{
    checks::CheckResults,
    failure::Failure,
    faults::PlannedFault,
    finish::lock,
    history::Outcome,
    inventory_checks::effects,
    recovery::{RecoveryOutcome, recoveries, wait_label},
    run::Run,
    times::{Recovery, Times},
};
use crate::checker::{Call, calls};
use anneal_test_harness::cloud::{Fault, JournalEvent, Record};

/// Operation counts by outcome.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Outcomes {
    /// Operations that were committed.
    pub ok: u64,
    /// Operations that were rejected.
    pub refused: u64,
    /// Operations whose outcome is unknown.
    pub unknown: u64,
}

/// The settings, statistics and findings of a run.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Report {
    /// The seed for all random choices.
    pub seed: u64,
    /// Duration of the fault phase.
    pub seconds: u64,
    /// Number of voters.
    pub members: usize,
    /// Number of learners.
    pub learners: usize,
    /// Number of single-writer stacks.
    pub stacks: usize,
    /// Whether the run was stopped early. An interrupted run does not pass.
    pub interrupted: bool,
    /// The machine's load averages at the end of the run.
    pub load: String,
    /// Number of injected faults, by kind.
    pub faults: BTreeMap<String, u64>,
    /// Faults that should have been injected but were not, each with the reason. Includes both
    /// scheduled faults and cloud call faults. The run passes only if this is empty.
    pub missing: Vec<String>,
    /// Number of faults injected into cloud calls, by kind.
    pub call_faults: BTreeMap<String, u64>,
    /// Number of calls that the cloud received.
    pub calls: usize,
    /// Number of effects in the cloud, by kind.
    pub effects: BTreeMap<String, u64>,
    /// Operations by kind and outcome.
    pub operations: BTreeMap<String, Outcomes>,
    /// Number of operations whose client stopped waiting and later looked up the outcome by request
    /// id.
    #[serde(default)]
    pub settled_late: usize,
    /// Number of rejections, by reason.
    pub refusals: BTreeMap<String, u64>,
    /// Recovery times for each kind of member loss.
    pub recoveries: BTreeMap<String, Recovery>,
    /// Time from the last fault to convergence.
    pub converged_ms: u64,
    /// Number of failed resources that the harness retried, as an operator would.
    pub retried: u64,
    /// Number of requests other than retries, such as approvals, that the simulated operator sent,
    /// by kind.
    #[serde(default)]
    pub interventions: BTreeMap<String, u64>,
    /// Number of destructive actions for which Anneal correctly asked for approval after a false
    /// provider report, by kind of action. `faults/lies.rs` injects those reports.
    #[serde(default)]
    pub witness_holds: BTreeMap<String, u64>,
    /// Number of stacks that were resubmitted unchanged.
    pub resubmitted: u64,
    /// The results of checking the recorded history.
    pub ruling: CheckResults,
    /// All violations, including those that the `ruling` field also lists.
    pub guilty: Vec<String>,
    /// Command lines of processes that outlived the run.
    #[serde(default)]
    pub leaked_processes: Vec<String>,
}

impl Outcomes {
    /// Adds the counts of `more`.
    pub fn add(&mut self, more: Self) {
        self.ok += more.ok;
        self.refused += more.refused;
        self.unknown += more.unknown;
    }
}

impl Report {
    /// Creates the report for a run that was aborted by `failure`.
    pub fn from_failure(seed: u64, failure: &Failure) -> Self {
        let mut report = Self {
            seed,
            ..Self::default()
        };
        match failure {
            Failure::Product(reason) => report.guilty.push(reason.clone()),
            Failure::Harness(reason) => {
                report.missing.push(format!("the harness failed: {reason}"))
            }
        }
        report
    }

    /// Returns whether the run passed.
    pub fn is_pass(&self) -> bool {
        self.exit_code() == 0
    }

    /// Returns 0 if the run passed, 1 if a violation was found, and 2 if the run was incomplete.
    pub fn exit_code(&self) -> u8 {
        match self.guilty.is_empty() {
            false => 1,
            true if self.missing.is_empty() && !self.interrupted => self.ruling.exit_code(),
            true => 2,
        }
    }

    /// Returns a one-line summary of the result.
    pub fn summary(&self) -> &'static str {
        match self.exit_code() {
            0 => "passed",
            1 => "FAILED: violations found",
            _ if self.interrupted => "inconclusive: the run was interrupted",
            _ if self.ruling.is_inconclusive() => {
                "inconclusive: too much of the history is missing or undecided"
            }
            _ => "inconclusive: not all planned faults occurred",
        }
    }

    /// Returns the outcome counts summed over all kinds of operation.
    pub fn all_operations(&self) -> Outcomes {
        let mut sum = Outcomes::default();
        for item in self.operations.values() {
            sum.add(*item);
        }
        sum
    }
}

fn serialized_name<T: Serialize>(of: &T) -> String {
    match serde_json::to_value(of) {
        Ok(serde_json::Value::String(word)) => word,
        other => format!("{other:?}"),
    }
}

impl Run {
    pub(super) fn report(
        &mut self,
        planned: &[PlannedFault],
        journal: &[Record],
        converged_ms: u64,
    ) -> Report {
        let calls = calls(journal);
        let mut faults = BTreeMap::new();
        for injected in &self.injected {
            if injected.seen.is_ok() {
                *faults.entry(injected.kind.clone()).or_default() += 1;
            }
        }
        let mut call_faults = BTreeMap::new();
        for record in journal {
            if let JournalEvent::In {
                fault: Some(fault), ..
            } = &record.what
            {
                *call_faults.entry(serialized_name(fault)).or_default() += 1;
            }
        }
        let missing = self.missing(planned, &call_faults);
        let effects = effects(journal).into_iter();
        let (operations, refusals) = self.operations();
        Report {
            seed: self.settings.seed,
            seconds: self.faults_off.duration_since(self.began).as_secs(),
            members: self.settings.members,
            learners: self.settings.learners,
            stacks: self.settings.stacks,
            interrupted: self.stop.is_requested(),
            load: std::fs::read_to_string("/proc/loadavg").map_or(String::new(), |load| {
                let parts: Vec<_> = load.split_whitespace().take(3).collect();
                parts.join(" ")
            }),
            faults,
            missing,
            call_faults,
            calls: calls.len(),
            effects: effects.map(|(word, n)| (word.to_owned(), n)).collect(),
            operations,
            settled_late: self.settled_late(),
            refusals,
            recoveries: self.recoveries(calls.values()),
            converged_ms,
            retried: self.retried,
            interventions: self.interventions.clone(),
            witness_holds: self.witness_holds.clone(),
            resubmitted: self.resubmitted,
            ruling: self.check_results.clone(),
            guilty: self.violation.clone(),
            leaked_processes: Vec::new(),
        }
    }

    /// Lists the planned faults that did not occur.
    fn missing(
        &self,
        planned: &[PlannedFault],
        call_faults: &BTreeMap<String, u64>,
    ) -> Vec<String> {
        let failed = self.injected.iter();
        let failed = failed.filter_map(|item| item.seen.as_ref().err().cloned());
        let mut missing: Vec<_> = failed.collect();
        let attempted = self.injected.len();
        if !self.stop.is_requested() {
            let left = planned.iter().skip(attempted);
            missing.extend(left.map(|item| format!("{} was not reached", item.kind.name())));
        }
        // Also list each cloud API fault that was never injected, and so went untested.
        let absent = Fault::ALL.iter().map(serialized_name);
        let absent = absent.filter(|word| !call_faults.contains_key(word));
        missing.extend(absent.map(|word| format!("call fault {word} was never injected")));
        missing
    }

    fn recoveries<'a>(
        &self,
        calls: impl Iterator<Item = &'a Call> + Clone,
    ) -> BTreeMap<String, Recovery> {
        let found = recoveries(&self.losses, calls);
        let leaders = found.leaders.into_iter().map(|(how, times)| {
            let recovery = Recovery {
                times: Times::from_samples(times),
                bound_ms: self.settings.leader_bound_ms(),
                ..Recovery::default()
            };
            (how.leader_label(), recovery)
        });
        let engines = found.actions.into_iter().map(|((how, led), outcomes)| {
            let bound_ms = self.settings.engine_bound_ms(led);
            (
                how.engine_label(led),
                summarize_recoveries(&outcomes, bound_ms),
            )
        });
        leaders.chain(engines).collect()
    }

    fn settled_late(&self) -> usize {
        let histories = self.past_histories.iter().chain(&self.histories);
        let counts = histories.map(|history| {
            let history = lock(history);
            history
                .writes
                .iter()
                .filter(|done| done.is_settled_late)
                .count()
        });
        counts.sum()
    }

    fn operations(&self) -> (BTreeMap<String, Outcomes>, BTreeMap<String, u64>) {
        let mut operations: BTreeMap<String, Outcomes> = BTreeMap::new();
        let mut refusals = BTreeMap::new();
        for history in self.past_histories.iter().chain(&self.histories) {
            for done in &lock(history).writes {
                let outcomes = operations.entry(done.asked.name().to_owned()).or_default();
                match &done.outcome {
                    Outcome::Ok { .. } => outcomes.ok += 1,
                    Outcome::Unknown(_) => outcomes.unknown += 1,
                    Outcome::Refused(reason) => {
                        outcomes.refused += 1;
                        *refusals.entry(reason.clone()).or_default() += 1;
                    }
                }
            }
        }
        (operations, refusals)
    }
}

fn summarize_recoveries(outcomes: &[RecoveryOutcome], bound_ms: u64) -> Recovery {
    let mut recovery = Recovery {
        bound_ms,
        ..Recovery::default()
    };
    let mut owed = Vec::new();
    for outcome in outcomes {
        match *outcome {
            RecoveryOutcome::Recovered(ms) => owed.push(ms),
            RecoveryOutcome::Delayed(reason, ms) => {
                let apart = recovery.apart.entry(wait_label(reason)).or_default();
                apart.add(&Times::from_samples(vec![ms]));
            }
            RecoveryOutcome::Reported => recovery.reported += 1,
            RecoveryOutcome::Never => recovery.never += 1,
            RecoveryOutcome::Unwatched => recovery.unwatched += 1,
        }
    }
    recovery.times = Times::from_samples(owed);
    recovery
}

pub(super) fn list<K: fmt::Display, T: fmt::Display>(of: &BTreeMap<K, T>) -> String {
    let parts: Vec<_> = of.iter().map(|(word, n)| format!("{word} {n}")).collect();
    parts.join(", ")
}

impl fmt::Display for Outcomes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{} ok / {} rejected / {} unknown",
            self.ok, self.refused, self.unknown
        )
    }
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(
            f,
            "seed {}, {} s of faults, {} voters, {} learners, {} stacks; load {}",
            self.seed, self.seconds, self.members, self.learners, self.stacks, self.load
        )?;
        writeln!(f, "faults            {}", list(&self.faults))?;
        writeln!(f, "call faults       {}", list(&self.call_faults))?;
        writeln!(
            f,
            "calls             {}: {}",
            self.calls,
            list(&self.effects)
        )?;
        writeln!(
            f,
            "operations        {}; {} settled late",
            self.all_operations(),
            self.settled_late
        )?;
        for (word, outcomes) in &self.operations {
            writeln!(f, "  {word:<15} {outcomes}")?;
        }
        writeln!(f, "rejections        {}", list(&self.refusals))?;
        for (label, recovery) in &self.recoveries {
            writeln!(f, "{label}: {recovery}")?;
        }
        writeln!(
            f,
            "converged         {} ms after the last fault; {} failed resources retried, {} \
             stacks resubmitted",
            self.converged_ms, self.retried, self.resubmitted
        )?;
        writeln!(f, "operator          {}", list(&self.interventions))?;
        writeln!(f, "witness holds     {}", list(&self.witness_holds))?;
        writeln!(f, "deletions         {}", list(&self.ruling.deletions))?;
        writeln!(f, "{}", self.ruling)?;
        for item in &self.guilty {
            writeln!(f, "guilty            {item}")?;
        }
        for item in &self.missing {
            writeln!(f, "missing           {item}")?;
        }
        write!(f, "verdict           {}", self.summary())
    }
}
