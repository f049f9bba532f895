//! Measures the latency of a small stack while a large stack converges.

use std::{
    thread,
    time::{Duration, Instant},
};

use crate::{
    idle::time_small_stacks,
    markdown::{figure, head, row},
    shape::{Change, Shape},
    stats::median,
    testbed::Testbed,
};

/// Number of small stacks to time on the idle cluster.
const SAMPLES: usize = 11;
/// How long to let the large stack run alone before timing a small stack.
///
/// The wait produces the worst case. After this long without small stacks, the leader assigns the
/// large stack's actions in bulk. The next small stack then faces the longest engine queues.
const QUIET_PERIOD: Duration = Duration::from_secs(10);

/// Prints the create time of a small stack on an idle cluster and while a large stack converges.
pub(super) fn print(testbed: &Testbed, size: usize) -> Result<(), String> {
    let idle = time_small_stacks(testbed, SAMPLES)?;
    thread::sleep(QUIET_PERIOD);
    testbed.write_file("bench.json", &Shape::Flat.template(size, Change::Nothing))?;
    testbed.timed_commit("large", "bench.json")?;
    testbed.poll_until("the large stack is converging", Instant::now(), || {
        let settled = testbed.json(&["stack", "show", "large"])?["counts"]["settled"].as_u64();
        Ok(settled.filter(|settled| *settled >= size as u64 / 10))
    })?;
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
            "ratio",
            "first under load ms"
        ]),
        row(&[
            figure(median(&idle), 1),
            figure(median(&under_load), 1),
            under_load.len().to_string(),
            figure(ratio, 2),
            figure(under_load.first().copied(), 1),
        ])
    );
    Ok(())
}
