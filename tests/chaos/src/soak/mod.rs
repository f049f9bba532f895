//! Soak test: runs three members under steady load without faults and tracks their memory, disk and
//! file descriptor usage.
//!
//! Leaks are detected by comparing late usage with early usage instead of applying a fixed limit.

mod load;
mod usage;

use std::{
    fmt,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
    time::{Duration, Instant},
};

use serde::Serialize;

use anneal_test_harness::Cluster;
use usage::{UsageSample, sample_usage};

/// Interval between resource usage samples.
const SAMPLE_INTERVAL: Duration = Duration::from_secs(5);

/// Number of equal periods into which a run is divided. The first period is the warm-up.
const PERIODS: usize = 4;

/// The test reports a leak if resource usage grows by more than this percentage.
///
/// The run is divided into periods, and the first is a warm-up. Growth is measured from the second
/// period's median to the last period's median. Medians ignore brief spikes such as compactions.
const MAX_GROWTH_PERCENT: u64 = 10;

/// Settings for a soak test.
#[derive(Clone, Debug)]
pub struct SoakSettings {
    pub duration: Duration,
    /// Number of stacks that are updated concurrently, each by its own client.
    pub stacks: usize,
    /// Number of resources per stack.
    pub resources: usize,
    /// Whether to print each sample to stderr.
    pub verbose: bool,
}

/// A member's resource usage during one period of the run.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
pub struct PeriodUsage {
    /// Median of each metric.
    pub median: UsageSample,
    /// Maximum of each metric.
    pub most: UsageSample,
}

impl PeriodUsage {
    fn from_samples(samples: &[UsageSample]) -> Self {
        let sorted = |figure: fn(&UsageSample) -> u64| -> (u64, u64) {
            let mut figures: Vec<u64> = samples.iter().map(figure).collect();
            figures.sort_unstable();
            let median = figures.get(figures.len() / 2).copied().unwrap_or(0);
            (median, figures.last().copied().unwrap_or(0))
        };
        let memory = sorted(|it| it.memory_kib);
        let disk = sorted(|it| it.disk_kib);
        let descriptors = sorted(|it| it.descriptors);
        let threads = sorted(|it| it.threads);
        let usage = |of: fn((u64, u64)) -> u64| UsageSample {
            memory_kib: of(memory),
            disk_kib: of(disk),
            descriptors: of(descriptors),
            threads: of(threads),
        };
        Self {
            median: usage(|(median, _)| median),
            most: usage(|(_, most)| most),
        }
    }
}

/// A member's resource usage over the whole run.
#[derive(Clone, Debug, Serialize)]
pub struct MemberUsage {
    /// Usage per period, in chronological order.
    pub parts: Vec<PeriodUsage>,
}

impl MemberUsage {
    /// Describes each metric that grew by more than the allowed percentage.
    fn growing_metrics(&self) -> Vec<String> {
        let (Some(early), Some(late)) = (self.parts.get(1), self.parts.last()) else {
            return vec!["the run was too short to detect growth".to_owned()];
        };
        let (early, late) = (early.median, late.median);
        let mut grown = Vec::new();
        for (metric, early, late) in [
            ("memory (KiB)", early.memory_kib, late.memory_kib),
            ("disk (KiB)", early.disk_kib, late.disk_kib),
            ("descriptors", early.descriptors, late.descriptors),
            ("threads", early.threads, late.threads),
        ] {
            if late > early + early * MAX_GROWTH_PERCENT / 100 {
                grown.push(format!("{metric} grew from {early} to {late}"));
            }
        }
        grown
    }
}

/// Results of a soak test.
#[derive(Clone, Debug, Serialize)]
pub struct SoakReport {
    /// Duration of the run.
    pub seconds: u64,
    /// Number of stack changes that were committed and converged.
    pub changes: u64,
    /// Total number of resources that the stack changes created, updated or deleted.
    pub resources: u64,
    /// Index of the last Raft log entry.
    pub log_index: u64,
    /// Resource usage of each member.
    pub members: Vec<MemberUsage>,
    /// The reasons why the soak test failed: resource usage that grew beyond the limit, and stack
    /// changes that failed.
    pub guilty: Vec<String>,
}

impl fmt::Display for SoakReport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(
            f,
            "{} s, {} changes of {} resources, log index {}",
            self.seconds, self.changes, self.resources, self.log_index
        )?;
        writeln!(
            f,
            "median (max) per quarter | memory MiB | disk MiB | descriptors | threads"
        )?;
        for (n, member) in self.members.iter().enumerate() {
            let of = |figure: fn(&UsageSample) -> u64| {
                let both = |part: &PeriodUsage| {
                    format!("{} ({})", figure(&part.median), figure(&part.most))
                };
                member.parts.iter().map(both).collect::<Vec<_>>().join(" ")
            };
            writeln!(
                f,
                "member {} | {} | {} | {} | {}",
                n + 1,
                of(|part| part.memory_kib / 1024),
                of(|part| part.disk_kib / 1024),
                of(|part| part.descriptors),
                of(|part| part.threads),
            )?;
        }
        match self.guilty.as_slice() {
            [] => write!(f, "flat"),
            violations => write!(f, "NOT flat: {}", violations.join("; ")),
        }
    }
}

/// Runs a soak test. Changes that fail to converge are listed in the report.
///
/// # Errors
///
/// Returns an error if the harness fails.
pub async fn soak(settings: SoakSettings) -> Result<SoakReport, String> {
    let cluster = tokio::task::spawn_blocking(|| Cluster::start(3, &[]));
    let cluster = cluster.await.map_err(|e| e.to_string())?;
    let stop = Arc::new(AtomicBool::new(false));
    let changes = Arc::new(AtomicU64::new(0));
    let mut clients = Vec::new();
    for n in 0..settings.stacks {
        let stack = load::StackWorkload::new(&cluster.endpoints(), n, settings.resources)?;
        clients.push(tokio::spawn(
            stack.run(Arc::clone(&stop), Arc::clone(&changes)),
        ));
    }
    let start = Instant::now();
    let mut members = vec![vec![Vec::new(); PERIODS]; cluster.members.len()];
    while start.elapsed() < settings.duration {
        tokio::time::sleep(SAMPLE_INTERVAL).await;
        let elapsed = start.elapsed().min(settings.duration).as_secs_f64();
        let part = (elapsed / settings.duration.as_secs_f64() * PERIODS as f64) as usize;
        for (n, member) in cluster.members.iter().enumerate() {
            let used =
                sample_usage(member).map_err(|error| format!("member {}: {error}", n + 1))?;
            members[n][part.min(PERIODS - 1)].push(used);
            if settings.verbose {
                let seconds = start.elapsed().as_secs();
                eprintln!("soak {seconds:5}s member {}: {used}", n + 1);
            }
        }
        if clients.iter().any(tokio::task::JoinHandle::is_finished) {
            break;
        }
    }
    stop.store(true, Ordering::Relaxed);
    let mut violations = Vec::new();
    for client in clients {
        if let Err(error) = client.await.map_err(|e| e.to_string())? {
            violations.push(error);
        }
    }
    let parts = |parts: Vec<Vec<UsageSample>>| {
        parts
            .iter()
            .map(|part| PeriodUsage::from_samples(part))
            .collect()
    };
    let members: Vec<MemberUsage> = members
        .into_iter()
        .map(|member| MemberUsage {
            parts: parts(member),
        })
        .collect();
    for (n, member) in members.iter().enumerate() {
        let grown = member.growing_metrics();
        violations.extend(
            grown
                .iter()
                .map(|metric| format!("member {}: {metric}", n + 1)),
        );
    }
    let changes = changes.load(Ordering::Relaxed);
    Ok(SoakReport {
        seconds: start.elapsed().as_secs(),
        changes,
        resources: changes * settings.resources as u64,
        log_index: load::log_index(&cluster.endpoints()).await?,
        members,
        guilty: violations,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn member(memory_kib: [u64; PERIODS]) -> MemberUsage {
        let part = |memory_kib| {
            let usage = |memory_kib| UsageSample {
                memory_kib,
                ..UsageSample::default()
            };
            // Include a brief spike, which the median must ignore.
            PeriodUsage::from_samples(&[
                usage(memory_kib),
                usage(10 * memory_kib),
                usage(memory_kib),
            ])
        };
        MemberUsage {
            parts: memory_kib.into_iter().map(part).collect(),
        }
    }

    #[test]
    fn detects_growth_after_warm_up() {
        assert_eq!(member([10, 100, 105, 109]).growing_metrics(), [""; 0]);
        assert_eq!(member([10, 100, 110, 120]).growing_metrics().len(), 1);
    }
}
