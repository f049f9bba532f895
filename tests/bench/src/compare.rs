//! Runs the current build and a released build alternately, and prints the ratios of their costs.

use std::path::PathBuf;

use anneal_test_harness::Build;
use clap::Args;

use crate::{
    markdown::{head, row},
    operation::{Measurement, Operation, StackBenchmark, UsageSnapshot},
    shape::Shape,
    stats::median,
    testbed::{ClusterFlags, Testbed, at_least_one},
};

const OPERATIONS: [Operation; 3] = [Operation::Create, Operation::UpdateAll, Operation::Delete];

/// Extracts a cost from a measurement.
type Cost = fn(&Measurement) -> f64;

/// The name, unit and value of each cost that is compared.
const COSTS: [(&str, &str, Cost); 3] = [
    ("wall time", "s", |run| run.converged_seconds),
    ("CPU time", "s", |run| run.cpu_seconds),
    ("peak memory", "MiB", |run| {
        run.peak_kib.iter().max().copied().unwrap_or(0) as f64 / 1024.0
    }),
];

/// Options for `bench compare`.
#[derive(Args, Clone, Debug)]
pub struct Flags {
    /// Path of the released `anneal` binary
    #[arg(long)]
    released: PathBuf,
    /// Number of resources
    #[arg(long, default_value_t = 100_000, value_parser = at_least_one())]
    resources: usize,
    /// Graph shapes to measure
    #[arg(long, value_delimiter = ',', default_value = "flat,dag,sink")]
    shapes: Vec<Shape>,
    /// Number of runs of each build
    #[arg(long, default_value_t = 3, value_parser = at_least_one())]
    rounds: usize,
    /// Fail if any median ratio of the current to the released cost exceeds this value
    #[arg(long, default_value_t = 1.1)]
    max_ratio: f64,
    #[command(flatten)]
    cluster: ClusterFlags,
}

/// Measurements of a single metric, such as CPU time. Each round of the benchmark adds a `(current
/// build, released build)` pair.
struct PairedSamples(Vec<(f64, f64)>);

impl PairedSamples {
    fn median_of(&self, value: fn(&(f64, f64)) -> f64) -> f64 {
        median(&self.0.iter().map(value).collect::<Vec<_>>()).unwrap_or(f64::NAN)
    }

    /// Returns the median of the ratios within each pair. Unlike a ratio of medians, this value is
    /// unaffected if the machine's speed changes between rounds.
    fn ratio(&self) -> f64 {
        self.median_of(|(current, released)| current / released)
    }

    fn describe(&self, unit: &str) -> String {
        let (current, released) = (self.median_of(|pair| pair.0), self.median_of(|pair| pair.1));
        format!("{:.2} ({current:.1} / {released:.1} {unit})", self.ratio())
    }
}

/// Runs the comparison and prints a table.
///
/// # Errors
///
/// Returns an error if a measurement fails or a ratio exceeds `--max-ratio`.
pub fn run(flags: &Flags) -> Result<(), String> {
    let binary = flags.released.canonicalize();
    let released = Build {
        binary: binary.map_err(|error| format!("{}: {error}", flags.released.display()))?,
        flags: Vec::new(),
    };
    println!(
        "Current / released cost for {} resources on {} members, median of {} rounds.\n",
        flags.resources,
        flags.cluster.count(),
        flags.rounds
    );
    let costs = COSTS.map(|(name, ..)| name);
    println!("{}", head(&[&["shape", "operation"][..], &costs].concat()));
    let mut regressions = Vec::new();
    for shape in &flags.shapes {
        regressions.extend(compare_shape(flags, *shape, &released)?);
    }
    if regressions.is_empty() {
        Ok(())
    } else {
        Err(format!(
            "these costs exceed {} times those of the release: {}",
            flags.max_ratio,
            regressions.join("; ")
        ))
    }
}

/// Benchmarks both builds on a graph shape, and prints a table row per operation. Returns the
/// metrics for which the ratio of the current to the released build exceeds `--max-ratio`.
fn compare_shape(flags: &Flags, shape: Shape, released: &Build) -> Result<Vec<String>, String> {
    let builds = [&Build::current(), released];
    let mut runs = [Vec::new(), Vec::new()];
    for round in 0..flags.rounds {
        // Run the current build first in even rounds, and the released build first in odd rounds.
        for build in [round % 2, 1 - round % 2] {
            runs[build].push(measure(flags, shape, builds[build])?);
        }
    }
    let mut regressions = Vec::new();
    for (step, operation) in OPERATIONS.iter().enumerate() {
        let mut cells = vec![shape.name().to_owned(), operation.name().to_owned()];
        for (name, unit, cost) in COSTS {
            let pairs = runs[0].iter().zip(&runs[1]);
            let pairs =
                pairs.map(|(current, released)| (cost(&current[step]), cost(&released[step])));
            let samples = PairedSamples(pairs.collect());
            if samples.ratio() > flags.max_ratio {
                regressions.push(format!("{name} of {} ({})", operation.name(), shape.name()));
            }
            cells.push(samples.describe(unit));
        }
        println!("{}", row(&cells));
    }
    Ok(regressions)
}

/// Measures [`OPERATIONS`] on a new cluster.
fn measure(flags: &Flags, shape: Shape, build: &Build) -> Result<Vec<Measurement>, String> {
    let testbed = Testbed::of_build(build, &flags.cluster)?;
    let benchmark = StackBenchmark {
        testbed: &testbed,
        shape,
        size: flags.resources,
        empty: UsageSnapshot::capture(&testbed)?,
    };
    let operations = OPERATIONS.into_iter();
    operations
        .map(|operation| benchmark.measure(operation))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ratio_compares_runs_of_the_same_round() {
        // The current build takes half the time of the released build. In the second round, the
        // machine slows down between the two runs, which must not distort the ratio.
        let samples = PairedSamples(vec![(1.0, 2.0), (4.0, 2.0), (4.0, 8.0)]);
        assert_eq!(samples.describe("s"), "0.50 (4.0 / 2.0 s)");
    }
}
