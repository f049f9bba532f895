//! Measures responsiveness while a large stack converges: how quickly changes take effect, and how
//! much small stacks slow down.

mod burst;
mod changes;
mod contention;

use clap::Args;

use super::{
    markdown::{figure, head, row},
    pace::peak_latencies,
    stats::median,
    testbed::{ClusterFlags, Testbed, at_least_one},
};

/// Options for `bench reaction`.
#[derive(Args, Clone, Debug)]
pub struct Flags {
    /// Number of resources in the large stack
    #[arg(long, default_value_t = 100_000, value_parser = at_least_one())]
    resources: usize,
    /// Number of rounds of creating, patching, pausing and cancelling the large stack
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u32).range(1..))]
    rounds: u32,
    /// Number of small stacks to submit in a burst
    #[arg(long, default_value_t = 1_000)]
    stacks: usize,
    /// Number of concurrent CLI processes that submit the small stacks
    #[arg(long, default_value_t = 16)]
    submitters: usize,
    #[command(flatten)]
    members: ClusterFlags,
}

/// Runs each responsiveness benchmark and prints its table.
///
/// # Errors
///
/// Returns an error if a measurement fails or times out.
pub fn run(flags: &Flags) -> Result<(), String> {
    let testbed = Testbed::start(&flags.members)?;
    println!(
        "{}",
        head(&[
            "change",
            "times",
            "committed ms (median)",
            "effective ms (median)",
            "created after the change (median)",
            "created from the old definition",
        ])
    );
    for (change, samples) in changes::measure(&testbed, flags.resources, flags.rounds)? {
        let of = |metric: fn(&changes::ChangeSample) -> f64| {
            let all: Vec<f64> = samples.iter().map(metric).collect();
            median(&all)
        };
        let after: Vec<f64> = samples
            .iter()
            .filter_map(|sample| sample.created_after.map(|count| count as f64))
            .collect();
        let outdated: Vec<bool> = samples
            .iter()
            .filter_map(|it| it.created_outdated)
            .collect();
        let outdated =
            (!outdated.is_empty()).then(|| outdated.iter().filter(|&&it| it).count().to_string());
        println!(
            "{}",
            row(&[
                change.to_owned(),
                samples.len().to_string(),
                figure(of(|sample| sample.committed_ms), 1),
                figure(of(|sample| sample.effective_ms), 1),
                figure(median(&after), 0),
                outdated.unwrap_or_default(),
            ])
        );
    }
    print_peak_latencies(&testbed, "changes");
    contention::print(&testbed, flags.resources)?;
    print_peak_latencies(&testbed, "small stacks alongside a large stack");
    burst::print(&testbed, flags.stacks, flags.submitters)?;
    print_peak_latencies(&testbed, "many small stacks");
    Ok(())
}

/// Prints the worst-case latencies so far. Comparing successive reports shows which phase caused an
/// increase.
fn print_peak_latencies(testbed: &Testbed, after: &str) {
    let pace = peak_latencies(&testbed.cluster);
    println!(
        "\nAfter {after}: longest apply of one entry {} ms; longest silence of the leader {} ms.",
        figure(pace.longest_apply_ms, 1),
        figure(pace.longest_leader_silence_ms, 0)
    );
}
