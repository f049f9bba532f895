//! Measures how the cost of each operation scales with the shape and size of the stack.

use std::{
    collections::BTreeMap,
    fs,
    path::{Path, PathBuf},
};

use clap::Args;
use serde::{Deserialize, Serialize};

use super::{
    markdown::{figure, head, row},
    operation::{Measurement, Operation, StackBenchmark, UsageSnapshot},
    plot::{Line, plot},
    shape::Shape,
    stats::exponent,
    testbed::{ClusterFlags, Testbed, at_least_one},
};

/// Stacks larger than this take minutes each, so they are measured only for the shapes listed in
/// `--large`.
const LARGE_STACK_THRESHOLD: usize = 100_000;

/// Options for `bench curves`.
#[derive(Args, Clone, Debug)]
pub struct Flags {
    /// Stack sizes to measure, in resources
    #[arg(long, value_delimiter = ',', default_value = "1000,10000,100000", value_parser = at_least_one())]
    sizes: Vec<usize>,
    /// Dependency graph shapes to measure
    #[arg(
        long,
        value_enum,
        value_delimiter = ',',
        default_value = "flat,layers,tree,chain,sink,source,dag,group"
    )]
    shapes: Vec<Shape>,
    /// Graph shapes to measure at sizes above 100,000 resources. Other shapes skip those sizes
    #[arg(
        long,
        value_enum,
        value_delimiter = ',',
        default_value = "flat,layers,dag"
    )]
    large: Vec<Shape>,
    #[command(flatten)]
    members: ClusterFlags,
    /// Write all measurements to this file as JSON
    #[arg(long, value_name = "FILE")]
    json: Option<PathBuf>,
    /// Write an SVG plot of create time against stack size, with one line per shape, to this file
    #[arg(long, value_name = "FILE")]
    svg: Option<PathBuf>,
    /// JSON reports from earlier runs, used to fill in the plot for shapes and sizes that this run
    /// does not measure
    #[arg(long, value_name = "FILE", value_delimiter = ',', requires = "svg")]
    along: Vec<PathBuf>,
}

/// The subset of an earlier run's JSON report that is needed for the plot.
#[derive(Deserialize)]
struct EarlierReport {
    measured: Vec<EarlierMeasurement>,
}

#[derive(Deserialize)]
struct EarlierMeasurement {
    shape: String,
    resources: usize,
    operation: String,
    converged_seconds: f64,
}

/// How a cost grows with the stack size: `cost ~ N^exponent`.
#[derive(Debug, Serialize)]
struct Slope {
    shape: Shape,
    operation: &'static str,
    /// Growth exponent of the convergence time. `None` if fewer than two sizes were measured.
    time_exponent: Option<f64>,
    /// Growth exponent of the members' total CPU time. `None` if fewer than two sizes were
    /// measured.
    cpu_exponent: Option<f64>,
}

/// All results of a benchmark run.
#[derive(Debug, Default, Serialize)]
struct CurvesReport {
    measured: Vec<Measurement>,
    slopes: Vec<Slope>,
    /// Skipped or failed measurements, each with the reason.
    missing: Vec<String>,
}

/// Prints the measurements and growth exponents, and writes the requested output files.
///
/// # Errors
///
/// Returns an error if a measurement fails or a file cannot be written. Completed measurements are
/// still printed and written.
pub fn run(flags: &Flags) -> Result<(), String> {
    let mut report = CurvesReport::default();
    let mut failed = Vec::new();
    print_header();
    for &shape in &flags.shapes {
        for &size in &flags.sizes {
            if let Some(reason) = shape.skip_reason(size) {
                report.missing.push(reason);
            } else if size > LARGE_STACK_THRESHOLD && !flags.large.contains(&shape) {
                let reason = format!(
                    "skipped {} of {size}: add the shape to --large to measure it",
                    shape.name()
                );
                report.missing.push(reason);
            } else if let Err(reason) = measure(flags, shape, size, &mut report.measured) {
                failed.push(format!("{} of {size}: {reason}", shape.name()));
            }
        }
    }
    report.slopes = slopes(&report.measured);
    report.missing.extend(failed.iter().cloned());
    print_slopes(&report.slopes);
    for missing in &report.missing {
        println!("\n{missing}");
    }
    write(flags, &report)?;
    if failed.is_empty() {
        Ok(())
    } else {
        Err(failed.join("; "))
    }
}

fn measure(
    flags: &Flags,
    shape: Shape,
    size: usize,
    measured: &mut Vec<Measurement>,
) -> Result<(), String> {
    let testbed = Testbed::start(&flags.members)?;
    let empty = UsageSnapshot::capture(&testbed)?;
    let subject = StackBenchmark {
        testbed: &testbed,
        shape,
        size,
        empty,
    };
    for operation in Operation::ALL {
        let measurement = subject
            .measure(operation)
            .map_err(|reason| format!("{}: {reason}", operation.name()))?;
        println!("{}", row(&cells(&measurement)));
        measured.push(measurement);
    }
    Ok(())
}

fn print_header() {
    println!(
        "{}",
        head(&[
            "members",
            "shape",
            "resources",
            "operation",
            "touched",
            "compiled s",
            "committed s",
            "converged s",
            "touched/s",
            "CPU s (all members)",
            "CPU µs per resource",
            "log entries",
            "MiB written (all)",
            "peak MiB (each member)",
            "growth B per resource",
            "held B per resource",
            "peak held B per resource (each member)",
            "allocations per resource",
            "log MiB (each)",
            "longest apply ms",
            "longest leader silence ms",
        ])
    );
}

fn cells(of: &Measurement) -> Vec<String> {
    let peaks: Vec<String> = of
        .peak_kib
        .iter()
        .map(|kib| (kib / 1024).to_string())
        .collect();
    let held_peaks = of.peak_held_bytes_per_resource.iter();
    let held_peaks: Vec<String> = held_peaks.map(|bytes| format!("{bytes:.0}")).collect();
    let rate = (of.touched > 0).then(|| of.touched as f64 / of.converged_seconds);
    vec![
        of.members.to_string(),
        of.shape.name().to_owned(),
        of.resources.to_string(),
        of.operation.to_owned(),
        of.touched.to_string(),
        figure(of.compiled_seconds, 3),
        format!("{:.3}", of.committed_seconds),
        format!("{:.3}", of.converged_seconds),
        figure(rate, 0),
        format!("{:.2}", of.cpu_seconds),
        format!("{:.1}", of.cpu_us_per_resource),
        of.log_entries.to_string(),
        format!("{:.1}", of.bytes_written as f64 / f64::from(1 << 20)),
        peaks.join(" "),
        format!("{:.0}", of.growth_bytes_per_resource),
        format!("{:.0}", of.held_bytes_per_resource),
        held_peaks.join(" "),
        format!("{:.1}", of.allocations_per_resource),
        format!("{:.1}", of.log_bytes as f64 / f64::from(1 << 20)),
        figure(of.pace.longest_apply_ms, 1),
        figure(of.pace.longest_leader_silence_ms, 0),
    ]
}

fn slopes(measured: &[Measurement]) -> Vec<Slope> {
    let mut seen = Vec::new();
    let mut slopes = Vec::new();
    for measurement in measured {
        if seen.contains(&(measurement.shape, measurement.operation)) {
            continue;
        }
        seen.push((measurement.shape, measurement.operation));
        let fit = |cost: fn(&Measurement) -> f64| {
            let same = measured.iter().filter(|it| {
                (it.shape, it.operation) == (measurement.shape, measurement.operation)
            });
            let points: Vec<_> = same.map(|it| (it.resources as f64, cost(it))).collect();
            exponent(&points)
        };
        slopes.push(Slope {
            shape: measurement.shape,
            operation: measurement.operation,
            time_exponent: fit(|it| it.converged_seconds),
            cpu_exponent: fit(|it| it.cpu_seconds),
        });
    }
    slopes
}

fn print_slopes(slopes: &[Slope]) {
    println!("\nCost ~ N^exponent, fitted to the sizes above (1 is linear, 0 is constant):\n");
    println!(
        "{}",
        head(&["shape", "operation", "exponent of time", "exponent of CPU"])
    );
    for slope in slopes {
        println!(
            "{}",
            row(&[
                slope.shape.name().to_owned(),
                slope.operation.to_owned(),
                figure(slope.time_exponent, 2),
                figure(slope.cpu_exponent, 2),
            ])
        );
    }
}

fn write(flags: &Flags, report: &CurvesReport) -> Result<(), String> {
    if let Some(path) = &flags.json {
        let text = serde_json::to_string_pretty(report).map_err(|error| error.to_string())?;
        write_file(path, &(text + "\n"))?;
    }
    if let Some(path) = &flags.svg {
        let title = format!(
            "Create, submitted to converged, {} members",
            flags.members.count()
        );
        let mut points = create_points(report.measured.iter().map(to_plot));
        for path in &flags.along {
            add_missing(&mut points, read_earlier_points(path)?);
        }
        let svg = plot(&title, "resources", "seconds", &lines(points));
        write_file(path, &svg.ok_or("no measurements to plot")?)?;
    }
    Ok(())
}

/// `(resources, seconds)` data points, keyed by shape.
type Points = BTreeMap<String, Vec<(f64, f64)>>;

fn to_plot(of: &Measurement) -> (&str, &str, usize, f64) {
    (
        of.shape.name(),
        of.operation,
        of.resources,
        of.converged_seconds,
    )
}

/// Groups the create timings by shape. Each input tuple is `(shape, operation, resources,
/// seconds)`.
fn create_points<'a>(measured: impl Iterator<Item = (&'a str, &'a str, usize, f64)>) -> Points {
    let mut points = Points::new();
    for (shape, operation, resources, seconds) in measured {
        if operation == Operation::Create.name() {
            let of_shape = points.entry(shape.to_owned()).or_default();
            of_shape.push((resources as f64, seconds));
        }
    }
    points
}

/// Copies data points from `earlier_points` for any shape and size that is missing from `points`.
fn add_missing(points: &mut Points, earlier_points: Points) {
    for (shape, of_shape) in earlier_points {
        let present = points.entry(shape).or_default();
        for (size, seconds) in of_shape {
            if present.iter().all(|(at, _)| *at != size) {
                present.push((size, seconds));
            }
        }
    }
}

fn read_earlier_points(path: &Path) -> Result<Points, String> {
    let failed = |error: &dyn std::fmt::Display| format!("{}: {error}", path.display());
    let text = fs::read_to_string(path).map_err(|error| failed(&error))?;
    let earlier: EarlierReport = serde_json::from_str(&text).map_err(|error| failed(&error))?;
    Ok(create_points(earlier.measured.iter().map(|it| {
        let (shape, operation) = (it.shape.as_str(), it.operation.as_str());
        (shape, operation, it.resources, it.converged_seconds)
    })))
}

fn lines(points: Points) -> Vec<Line> {
    points
        .into_iter()
        .map(|(name, mut points)| {
            points.sort_by(|a, b| a.0.total_cmp(&b.0));
            Line { name, points }
        })
        .collect()
}

fn write_file(path: &Path, text: &str) -> Result<(), String> {
    fs::write(path, text).map_err(|error| format!("{}: {error}", path.display()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::pace::PeakLatencies;

    fn measured(shape: Shape, resources: usize, seconds: f64) -> Measurement {
        Measurement {
            members: 3,
            shape,
            resources,
            operation: Operation::Create.name(),
            touched: resources,
            compiled_seconds: None,
            committed_seconds: 0.1,
            converged_seconds: seconds,
            cpu_seconds: seconds,
            cpu_us_per_resource: 1.0,
            log_entries: 1,
            bytes_written: 1,
            peak_kib: vec![1_024, 2_048],
            growth_bytes_per_resource: 1.0,
            log_bytes: 1,
            held_bytes_per_resource: 1.0,
            peak_held_bytes_per_resource: vec![1.0, 2.0],
            allocations_per_resource: 1.0,
            pace: PeakLatencies::default(),
        }
    }

    #[test]
    fn each_shape_has_plot_line_and_slope() {
        let seen = [
            measured(Shape::Flat, 10_000, 2.0),
            measured(Shape::Flat, 1_000, 0.2),
            measured(Shape::Dag, 1_000, 0.3),
        ];
        let slopes = slopes(&seen);
        assert_eq!(slopes.len(), 2);
        assert!(
            (slopes[0]
                .time_exponent
                .expect("two sizes should yield an exponent")
                - 1.0)
                .abs()
                < 1e-9
        );
        assert_eq!(slopes[1].time_exponent, None);
        let lines = lines(create_points(seen.iter().map(to_plot)));
        assert_eq!(lines[1].points, [(1_000.0, 0.2), (10_000.0, 2.0)]);
    }

    #[test]
    fn earlier_reports_only_fill_missing_points() {
        let of = |all: &[Measurement]| create_points(all.iter().map(to_plot));
        let mut points = of(&[measured(Shape::Flat, 1_000, 0.2)]);
        let earlier_points = [
            measured(Shape::Flat, 1_000, 9.0),
            measured(Shape::Flat, 10_000, 2.0),
            measured(Shape::Dag, 1_000, 0.3),
        ];
        add_missing(&mut points, of(&earlier_points));
        assert_eq!(points["flat"], [(1_000.0, 0.2), (10_000.0, 2.0)]);
        assert_eq!(points["dag"], [(1_000.0, 0.3)]);
    }

    #[test]
    fn pace_fields_are_flattened_in_json() {
        let json = serde_json::to_value(measured(Shape::Flat, 1, 1.0)).expect("JSON");
        assert_eq!(json["shape"], "flat");
        assert!(json["longest_apply_ms"].is_null());
    }
}
