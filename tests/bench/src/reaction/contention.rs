//! Measures the latency of a small stack while a large stack converges.

use crate::{
    idle::time_small_stacks,
    markdown::{figure, head, row},
    shape::{Change, Shape},
    stats::median,
    testbed::Testbed,
};

/// Number of small stacks to time on the idle cluster.
const SAMPLES: usize = 11;

/// Prints the create time of a small stack on an idle cluster and while a large stack converges.
pub(super) fn print(testbed: &Testbed, size: usize) -> Result<(), String> {
    let idle = time_small_stacks(testbed, SAMPLES)?;
    testbed.write_file("bench.json", &Shape::Flat.template(size, Change::Nothing))?;
    testbed.timed(&["stack", "create", "large", "-f", "bench.json"])?;
    let mut under_load = Vec::new();
    loop {
        let sample = time_small_stacks(testbed, 1)?;
        let shown = testbed.json(&["stack", "show", "large"])?;
        // Discard the last sample, because the large stack may have converged partway through it.
        if shown["status"] != "converging" {
            break;
        }
        under_load.extend(sample);
    }
    testbed.timed_with_wait(&["stack", "delete", "large"])?;
    let ratio = median(&under_load)
        .zip(median(&idle))
        .map(|(under_load, idle)| under_load / idle);
    println!(
        "\n{}\n{}",
        head(&[
            "stack of 10, idle ms (median)",
            "under load ms (median)",
            "samples under load",
            "ratio"
        ]),
        row(&[
            figure(median(&idle), 1),
            figure(median(&under_load), 1),
            under_load.len().to_string(),
            figure(ratio, 2),
        ])
    );
    Ok(())
}
