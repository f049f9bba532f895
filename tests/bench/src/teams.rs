//! Measures one team's small applies while another team works against the limits of its policy.

use std::{fs, time::Instant};

use anneal_test_harness::beside_noisy_team;
use clap::Args;

use super::{
    markdown::{figure, head, row},
    stats::median,
    testbed::{ClusterFlags, Testbed},
    usage::ClusterUsage,
};

/// Minimum number of applies to time, both on the idle cluster and under load.
const SAMPLES: usize = 30;
const TARGET_RATIO: f64 = 3.0;

/// Options for `bench teams`.
#[derive(Args, Clone, Debug)]
pub struct Flags {
    #[command(flatten)]
    cluster: ClusterFlags,
}

/// Prints the latency of the applies, and how much the other team achieved.
///
/// # Errors
///
/// Returns an error if an apply fails, the leader changes, or the median misses its target.
pub fn run(flags: &Flags) -> Result<(), String> {
    let testbed = Testbed::start(&flags.cluster)?;
    fs::create_dir(testbed.dir().join("small")).map_err(|error| error.to_string())?;
    let mut round = 0;
    let mut apply = || {
        round += 1;
        let source =
            format!("resource \"terraform_data\" \"a\" {{\n count = 10\n input = {round}\n}}\n");
        testbed.write_file("small/main.tf", &source)?;
        Ok::<_, String>(testbed.timed(&["apply", "small", "--yes"])?.as_secs_f64() * 1e3)
    };
    let idle = (0..SAMPLES)
        .map(|_| apply())
        .collect::<Result<Vec<_>, _>>()?;
    let term = || Ok::<_, String>(testbed.json(&["cluster", "status"])?["term"].clone());
    let (before, started) = (term()?, Instant::now());
    let (loaded, noise) = beside_noisy_team(&testbed.cluster.anneal(), testbed.dir(), |noise| {
        let mut samples = Vec::new();
        while (samples.len() < SAMPLES || !noise.is_complete())
            && started.elapsed() < testbed.timeout
        {
            samples.push(apply()?);
        }
        Ok::<_, String>(samples)
    })?;
    let loaded = loaded?;
    let ratio = median(&loaded)
        .zip(median(&idle))
        .map(|(loaded, idle)| loaded / idle);
    println!(
        "{}\n{}\n\nThe other team had {noise}.",
        head(&[
            "apply of 10, idle ms (median)",
            "under load ms (median)",
            "ratio",
            "slowest ms",
            "samples under load",
            "peak MiB per member"
        ]),
        row(&[
            figure(median(&idle), 1),
            figure(median(&loaded), 1),
            figure(ratio, 2),
            figure(loaded.iter().copied().reduce(f64::max), 1),
            loaded.len().to_string(),
            figure(Some(ClusterUsage::capture(&testbed)?.peak_mib()), 0),
        ])
    );
    if term()? != before {
        return Err("the leader changed".to_owned());
    }
    let is_met = ratio.is_some_and(|ratio| ratio <= TARGET_RATIO);
    is_met
        .then_some(())
        .ok_or_else(|| format!("the ratio exceeds {TARGET_RATIO}"))
}
