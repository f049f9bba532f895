//! Measures the cost of resources that have already converged: the log entries and CPU time that
//! they consume while idle, and how much they slow down small stacks.

use std::{
    fs, io,
    path::Path,
    thread,
    time::{Duration, Instant},
};

use clap::Args;
use serde_json::json;

use super::{
    markdown::{figure, head, row},
    shape::{Change, Shape},
    stats::median,
    testbed::{ClusterFlags, Testbed, at_least_one, up},
    usage::ClusterUsage,
};

/// Number of resources in a small stack.
pub(super) const SMALL_STACK_SIZE: usize = 10;
/// Number of small stacks to time on each cluster, alternating between the clusters.
const SAMPLES: usize = 41;
/// Declared content of each file.
const CONTENT: &str = "as declared";
/// Interval between checks for whether the modified file has been repaired.
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Options for `bench idle`.
#[derive(Args, Clone, Debug)]
pub struct Flags {
    /// Number of settled resources
    #[arg(long, default_value_t = 100_000, value_parser = at_least_one())]
    resources: usize,
    /// Duration of the idle period, in seconds
    #[arg(long, default_value_t = 60, value_parser = clap::value_parser!(u64).range(1..))]
    seconds: u64,
    /// Use file resources, which are continuously checked for drift, instead of resources with no
    /// external state
    #[arg(long)]
    files: bool,
    #[command(flatten)]
    members: ClusterFlags,
}

/// Compares an empty cluster with a cluster that holds converged resources, and prints the results.
/// Both are measured at the same time, so background load affects them equally.
///
/// # Errors
///
/// Returns an error if a measurement fails or times out.
pub fn run(flags: &Flags) -> Result<(), String> {
    let empty = Testbed::start(&flags.members)?;
    let testbed = Testbed::start(&flags.members)?;
    let mut create = up("large", "bench.json").to_vec();
    let directory = testbed.cluster.dir().join("files");
    if flags.files {
        fs::create_dir_all(&directory).map_err(|error| error.to_string())?;
        testbed.write_file("bench.json", &files_template(flags.resources, &directory))?;
        // A full drift check takes longer than this interval, so the checks run back to back.
        create.extend(["--observe-interval", "1s"]);
    } else {
        let template = Shape::Flat.template(flags.resources, Change::Nothing);
        testbed.write_file("bench.json", &template)?;
    }
    testbed.timed_with_wait(&create)?;
    let both = [&empty, &testbed];
    let idle_usage = measure_idle(both, flags.seconds)?;
    let mut small = [Vec::new(), Vec::new()];
    for _ in 0..SAMPLES {
        for (testbed, small) in both.into_iter().zip(&mut small) {
            small.extend(time_small_stacks(testbed, 1)?);
        }
    }
    println!(
        "{}",
        head(&[
            "settled resources",
            "seconds",
            "log entries",
            "CPU % of a core (each member)",
            "small stack, median ms",
            "ratio",
        ])
    );
    let idle_ms = median(&small[0]);
    let settled = [0, flags.resources];
    for ((settled, idle_usage), small) in settled.into_iter().zip(idle_usage).zip(&small) {
        let median_ms = median(small);
        let ratio = median_ms.zip(idle_ms).map(|(ms, idle_ms)| ms / idle_ms);
        println!(
            "{}",
            row(&[
                settled.to_string(),
                format!("{:.1}", idle_usage.seconds),
                idle_usage.entries.to_string(),
                idle_usage.cpu_percent.join(" "),
                figure(median_ms, 1),
                figure(ratio, 2),
            ])
        );
    }
    if flags.files {
        let repair_seconds = measure_drift_repair(&directory.join("f0"), testbed.timeout)?;
        println!("\nDrift in a modified file was repaired after {repair_seconds:.1} s.");
    }
    Ok(())
}

/// Returns a template that declares `count` files in an existing directory.
pub(super) fn files_template(count: usize, directory: &Path) -> String {
    let mut resources = serde_json::Map::new();
    for n in 0..count {
        let path = directory.join(format!("f{n}"));
        resources.insert(
            format!("f{n}"),
            json!({"type": "Anneal::File", "properties": {"path": path, "content": CONTENT}}),
        );
    }
    json!({"heat_template_version": "2021-04-16", "resources": resources}).to_string()
}

/// Modifies a file and returns the seconds until the drift is repaired.
fn measure_drift_repair(path: &Path, timeout: Duration) -> Result<f64, String> {
    let failed = |error: io::Error| format!("{}: {error}", path.display());
    fs::write(path, "drifted").map_err(failed)?;
    let start = Instant::now();
    while fs::read_to_string(path).map_err(failed)? != CONTENT {
        if start.elapsed() > timeout {
            return Err(format!(
                "timed out waiting for drift in {} to be repaired",
                path.display()
            ));
        }
        thread::park_timeout(POLL_INTERVAL);
    }
    Ok(start.elapsed().as_secs_f64())
}

/// Resource usage of a cluster during an idle period.
struct IdleUsage {
    seconds: f64,
    /// Number of log entries appended.
    entries: u64,
    /// CPU usage of each member, as a percentage of one core.
    cpu_percent: Vec<String>,
}

/// Leaves the clusters idle for `seconds` and returns their resource usage.
fn measure_idle(testbeds: [&Testbed; 2], seconds: u64) -> Result<Vec<IdleUsage>, String> {
    let usage = || -> Result<Vec<ClusterUsage>, String> {
        testbeds.into_iter().map(ClusterUsage::capture).collect()
    };
    let (before, start) = (usage()?, Instant::now());
    // A fixed sleep is intended: this period is the measurement window.
    thread::sleep(Duration::from_secs(seconds));
    let (after, passed) = (usage()?, start.elapsed().as_secs_f64());
    let idle_usage = |(after, before): (ClusterUsage, &ClusterUsage)| {
        let cpu = after.cpu_seconds.iter().zip(&before.cpu_seconds);
        let percent = |(after, before)| format!("{:.1}", (after - before) / passed * 100.0);
        IdleUsage {
            seconds: passed,
            entries: after.log_index.saturating_sub(before.log_index),
            cpu_percent: cpu.map(percent).collect(),
        }
    };
    Ok(after.into_iter().zip(&before).map(idle_usage).collect())
}

/// Creates a small stack `times` times in sequence and returns each duration in milliseconds.
pub(super) fn time_small_stacks(testbed: &Testbed, times: usize) -> Result<Vec<f64>, String> {
    testbed.write_file(
        "small.json",
        &Shape::Flat.template(SMALL_STACK_SIZE, Change::Nothing),
    )?;
    let mut millis = Vec::new();
    for _ in 0..times {
        millis.push(time_small_stack(testbed)?);
    }
    Ok(millis)
}

/// Creates and deletes a small stack, and returns the create time in milliseconds. `small.json`
/// must already exist.
fn time_small_stack(testbed: &Testbed) -> Result<f64, String> {
    let elapsed = testbed.timed_with_wait(&up("small", "small.json"))?;
    testbed.timed_with_wait(&["stack", "delete", "small"])?;
    Ok(elapsed.as_secs_f64() * 1e3)
}
