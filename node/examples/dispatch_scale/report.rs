//! Benchmark results and their Markdown rendering. Performs no I/O.

use std::fmt::Write as _;

use serde::{Deserialize, Serialize};

use crate::stats::Percentiles;

/// The results of a benchmark run with a fixed number of engines.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Measurements {
    pub(crate) engines: u64,
    pub(crate) resources: u64,
    pub(crate) stacks: u64,
    /// Whether all stacks converged before the run ended.
    pub(crate) converged: bool,
    /// Number of items assigned to engines.
    pub(crate) assigned: u64,
    /// Number of items that the state machine rejected.
    pub(crate) refused: u64,
    /// Number of engine expiries.
    pub(crate) expired: u64,
    /// Time per decision, excluding decisions that assigned no work.
    pub(crate) decision: Percentiles,
    /// Decision time per assigned item.
    pub(crate) item: Percentiles,
    /// Duration of the scheduling decisions that found no work to assign.
    pub(crate) idle: Percentiles,
    /// Time to collect the candidate engines.
    pub(crate) candidates: Percentiles,
    /// Time for the scheduler to process an applied entry.
    pub(crate) applied: Percentiles,
    /// Time for the scheduler to process the results of a batch.
    pub(crate) decided: Percentiles,
    /// Time for the state machine to apply a batch of assignments, for comparison.
    pub(crate) apply: Percentiles,
    /// Time to recompute the load of every engine, measured while `most_in_flight` actions are
    /// running.
    pub(crate) count_all: Percentiles,
    pub(crate) most_in_flight: u64,
    /// Longest delay before a small stack got its first assignment, as a count of scheduling
    /// decisions that assigned work. `longest_wait_last` is the same for the last assignment.
    pub(crate) longest_wait_first: u64,
    pub(crate) longest_wait_last: u64,
    /// Number of small stacks created.
    pub(crate) small_stacks: u64,
    pub(crate) peak_bytes: u64,
    /// Resident memory per engine, for the state machine and the dispatcher together.
    pub(crate) bytes_per_engine: u64,
    /// Resident memory of the dispatcher per assignment.
    pub(crate) bytes_per_assignment: u64,
}

/// Renders a Markdown table with a row per engine count.
pub(crate) fn table(all: &[Measurements]) -> String {
    let mut table = String::from(
        "| engines | decisions | decision µs p50 / p99 / max | item µs p50 / p99 | none to give µs p50 / max \
         | who takes work µs p50 / max | applied µs p50 / p99 | decided µs p50 / p99 | apply µs p50 / p99 \
         | count_all ms (in flight) | items (refused) | expired | wait first / last (small stacks) \
         | B/engine | B/assignment | peak MiB |\n|---|---|---|---|---|---|---|---|---|---|---|---|---|---|---|---|\n",
    );
    for figures in all {
        row(&mut table, figures);
    }
    table
}

fn row(table: &mut String, result: &Measurements) {
    let line = format!(
        "| {} | {}{} | {:.0} / {:.0} / {:.0} | {:.2} / {:.2} | {:.0} / {:.0} | {:.0} / {:.0} | {:.0} / {:.0} \
         | {:.0} / {:.0} | {:.0} / {:.0} | {:.1} ({}) | {} ({}) | {} | {} / {} ({}) | {} | {} | {} |",
        result.engines,
        result.decision.count,
        if result.converged { "" } else { " (cut short)" },
        result.decision.p50_us,
        result.decision.p99_us,
        result.decision.max_us,
        result.item.p50_us,
        result.item.p99_us,
        result.idle.p50_us,
        result.idle.max_us,
        result.candidates.p50_us,
        result.candidates.max_us,
        result.applied.p50_us,
        result.applied.p99_us,
        result.decided.p50_us,
        result.decided.p99_us,
        result.apply.p50_us,
        result.apply.p99_us,
        result.count_all.max_us / 1_000.0,
        result.most_in_flight,
        result.assigned,
        result.refused,
        result.expired,
        result.longest_wait_first,
        result.longest_wait_last,
        result.small_stacks,
        result.bytes_per_engine,
        result.bytes_per_assignment,
        result.peak_bytes >> 20,
    );
    let _ = writeln!(table, "{line}");
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rows_match_header_width_and_flag_incomplete_runs() {
        let converged = Measurements {
            converged: true,
            ..Measurements::default()
        };
        let table = table(&[converged, Measurements::default()]);
        let columns: Vec<usize> = table
            .lines()
            .map(|line| line.matches('|').count())
            .collect();
        assert!(
            columns.iter().all(|count| *count == columns[0]),
            "{columns:?}"
        );
        assert_eq!(table.matches("cut short").count(), 1);
    }
}
