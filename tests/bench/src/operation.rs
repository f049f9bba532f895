//! Measures a single operation on a stack.

use std::time::{Duration, Instant};

use serde::Serialize;

use super::{
    pace::{MemberCounters, PeakLatencies, collect_counters, peak_latencies},
    shape::{Change, Shape},
    testbed::{Testbed, up},
    usage::ClusterUsage,
};

/// Name of the stack under test.
pub(super) const STACK: &str = "bench";

/// A stack operation to benchmark.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Operation {
    Create,
    UpdateOne,
    UpdatePercent,
    Unchanged,
    UpdateAll,
    Delete,
}

impl Operation {
    /// All operations, in execution order.
    ///
    /// The operations share a stack, which must be reset to the base template before each update.
    /// The largest update comes last, so the resets change only a few resources.
    pub(super) const ALL: [Self; 6] = [
        Self::Create,
        Self::UpdateOne,
        Self::UpdatePercent,
        Self::Unchanged,
        Self::UpdateAll,
        Self::Delete,
    ];

    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Create => "create",
            Self::UpdateOne => "update of 1",
            Self::UpdatePercent => "update of 1 %",
            Self::UpdateAll => "update of 100 %",
            Self::Unchanged => "unchanged update",
            Self::Delete => "delete",
        }
    }

    /// Returns which resources this operation changes, compared with the base template.
    pub(super) fn change(self) -> Change {
        match self {
            Self::UpdateOne => Change::One,
            Self::UpdatePercent => Change::Percent,
            Self::UpdateAll => Change::All,
            Self::Create | Self::Unchanged | Self::Delete => Change::Nothing,
        }
    }

    /// Returns the number of resources that need a provider call.
    pub(super) fn touched(self, size: usize) -> usize {
        match self {
            Self::Create | Self::Delete => size,
            _ => self.change().touched(size),
        }
    }
}

/// Timings and resource usage of an operation.
#[derive(Clone, Debug, Serialize)]
pub(super) struct Measurement {
    pub members: usize,
    pub shape: Shape,
    pub resources: usize,
    pub operation: &'static str,
    /// Number of resources that need a provider call.
    pub touched: usize,
    /// Duration of `anneal validate`, which parses and compiles the template without contacting a
    /// cluster. Only measured for creates.
    pub compiled_seconds: Option<f64>,
    /// Time until the CLI returned, which covers parsing, compiling, diffing and committing.
    pub committed_seconds: f64,
    /// Time until the stack was observed to be converged or deleted.
    pub converged_seconds: f64,
    /// Total CPU time of all members.
    pub cpu_seconds: f64,
    /// Total CPU time of all members divided by the stack size, in microseconds.
    pub cpu_us_per_resource: f64,
    pub log_entries: u64,
    /// Bytes written to storage by all members, as reported by the kernel.
    pub bytes_written: u64,
    /// Peak resident memory (`VmHWM`) of each member since startup, in KiB.
    pub peak_kib: Vec<u64>,
    /// Increase in peak resident memory since before the stack was created, in bytes per resource.
    /// This is the maximum over all members.
    pub growth_bytes_per_resource: f64,
    /// Largest number of bytes that any member appended to its Raft log.
    pub log_bytes: u64,
    /// Increase in allocated memory since before the stack was created, in bytes per resource. This
    /// is the maximum over all members.
    pub held_bytes_per_resource: f64,
    /// Peak memory growth of each member, in allocated bytes per resource.
    ///
    /// The baseline is taken before the stack is created, so the peak may come from an earlier
    /// operation. Sampled twice per second.
    pub peak_held_bytes_per_resource: Vec<f64>,
    /// Number of memory allocations per resource. This is the maximum over all members.
    pub allocations_per_resource: f64,
    /// Worst-case latencies since the members started.
    #[serde(flatten)]
    pub pace: PeakLatencies,
}

/// Cumulative resource usage of the members at a point in time.
pub(super) struct UsageSnapshot {
    usage: ClusterUsage,
    /// Counters that each member reports in its log.
    counters: Vec<MemberCounters>,
}

impl UsageSnapshot {
    pub(super) fn capture(testbed: &Testbed) -> Result<Self, String> {
        Ok(Self {
            counters: collect_counters(&testbed.cluster),
            usage: ClusterUsage::capture(testbed)?,
        })
    }

    /// Returns the largest increase of a counter on any member since `earlier`.
    fn max_increase_since(&self, earlier: &Self, of: fn(&MemberCounters) -> u64) -> u64 {
        let each = self.counters.iter().zip(&earlier.counters);
        let more = each.map(|(now, then)| of(now).saturating_sub(of(then)));
        more.max().unwrap_or(0)
    }
}

/// Benchmarks a stack of a given shape and size on a testbed.
pub(super) struct StackBenchmark<'a> {
    pub(super) testbed: &'a Testbed,
    pub(super) shape: Shape,
    pub(super) size: usize,
    /// Resource usage before the stack was created.
    pub(super) empty: UsageSnapshot,
}

impl StackBenchmark<'_> {
    /// Runs `operation`, waits for convergence, and returns the measurements.
    pub(super) fn measure(&self, operation: Operation) -> Result<Measurement, String> {
        self.prepare(operation)?;
        let compiled = match operation {
            Operation::Create => Some(self.testbed.timed(&["validate", "-f", "bench.json"])?),
            _ => None,
        };
        let before = UsageSnapshot::capture(self.testbed)?;
        let start = Instant::now();
        let committed = match operation {
            Operation::Delete => self.testbed.timed(&["stack", "delete", STACK])?,
            _ => self.testbed.timed_commit(STACK, "bench.json")?,
        };
        let converged = match operation {
            Operation::Delete => self.testbed.wait_deleted(STACK, start)?,
            _ => self.testbed.wait_converged(STACK, start)?,
        };
        let measured = self.result(operation, &before, committed, converged)?;
        Ok(Measurement {
            compiled_seconds: compiled.map(|it| it.as_secs_f64()),
            ..measured
        })
    }

    /// Resets the stack to the base template, then writes the template that `operation` submits.
    fn prepare(&self, operation: Operation) -> Result<(), String> {
        let put = |change| {
            let text = self.shape.template(self.size, change);
            self.testbed.write_file("bench.json", &text)
        };
        put(Change::Nothing)?;
        if ![Operation::Create, Operation::Delete].contains(&operation) {
            self.testbed.timed_with_wait(&up(STACK, "bench.json"))?;
        }
        put(operation.change())
    }

    fn result(
        &self,
        operation: Operation,
        before: &UsageSnapshot,
        committed: Duration,
        converged: Duration,
    ) -> Result<Measurement, String> {
        // Capture `usage` first. Members publish their counters in their logs, so
        // `collect_counters` waits for the next log line. That wait must not count towards the
        // operation.
        let after = UsageSnapshot {
            usage: ClusterUsage::capture(self.testbed)?,
            counters: collect_counters(&self.testbed.cluster),
        };
        let per_resource = |count: u64| count as f64 / self.size as f64;
        let (used, used_before) = (&after.usage, &before.usage);
        let cpu_seconds = used.cpu_total_seconds() - used_before.cpu_total_seconds();
        let grown = used.peak_kib.iter().zip(&self.empty.usage.peak_kib);
        let grown_kib = grown
            .map(|(after, empty)| after.saturating_sub(*empty))
            .max();
        Ok(Measurement {
            members: self.testbed.cluster.members.len(),
            shape: self.shape,
            resources: self.size,
            operation: operation.name(),
            touched: operation.touched(self.size),
            compiled_seconds: None,
            committed_seconds: committed.as_secs_f64(),
            converged_seconds: converged.max(committed).as_secs_f64(),
            cpu_seconds,
            cpu_us_per_resource: cpu_seconds * 1e6 / self.size as f64,
            log_entries: used.log_index.saturating_sub(used_before.log_index),
            bytes_written: used.bytes_written.saturating_sub(used_before.bytes_written),
            growth_bytes_per_resource: per_resource(grown_kib.unwrap_or(0) * 1024),
            log_bytes: after.max_increase_since(before, |it| it.log_bytes),
            held_bytes_per_resource: per_resource(
                after.max_increase_since(&self.empty, |it| it.allocated),
            ),
            peak_held_bytes_per_resource: (after.counters.iter().zip(&self.empty.counters))
                .map(|(now, empty)| now.peak_allocated.saturating_sub(empty.allocated))
                .map(per_resource)
                .collect(),
            allocations_per_resource: per_resource(
                after.max_increase_since(before, |it| it.allocations),
            ),
            peak_kib: after.usage.peak_kib,
            pace: peak_latencies(&self.testbed.cluster),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn touched_count_matches_operation() {
        let touched = Operation::ALL.map(|operation| operation.touched(1_000));
        assert_eq!(touched, [1_000, 1, 10, 0, 1_000, 1_000]);
    }
}
