//! Measures a burst of concurrently submitted small stacks.

use std::{
    sync::atomic::{AtomicUsize, Ordering},
    thread,
    time::Instant,
};

use crate::{
    idle::SMALL_STACK_SIZE,
    markdown::{figure, head, row},
    shape::{Change, Shape},
    stats::{median, percentile},
    testbed::{Testbed, up},
};

/// Prints throughput, latency and fairness. Each stack is timed from the start of its own CLI
/// process.
pub(super) fn print(testbed: &Testbed, stacks: usize, submitters: usize) -> Result<(), String> {
    testbed.write_file(
        "small.json",
        &Shape::Flat.template(SMALL_STACK_SIZE, Change::Nothing),
    )?;
    let next = AtomicUsize::new(0);
    let submit = || -> Result<Vec<f64>, String> {
        let mut seconds = Vec::new();
        loop {
            let n = next.fetch_add(1, Ordering::Relaxed);
            if n >= stacks {
                return Ok(seconds);
            }
            let name = format!("crowd-{n}");
            let elapsed = testbed.timed_with_wait(&up(&name, "small.json"))?;
            seconds.push(elapsed.as_secs_f64());
        }
    };
    let start = Instant::now();
    let results: Vec<_> = thread::scope(|scope| {
        let submitting: Vec<_> = (0..submitters).map(|_| scope.spawn(submit)).collect();
        submitting
            .into_iter()
            .map(thread::ScopedJoinHandle::join)
            .collect()
    });
    let wall = start.elapsed().as_secs_f64();
    let mut seconds = Vec::new();
    for result in results {
        seconds.extend(result.map_err(|_| "a submitter thread panicked".to_owned())??);
    }
    let worst = percentile(&seconds, 100.0);
    let fairness = worst
        .zip(median(&seconds))
        .map(|(worst, median)| worst / median);
    println!(
        "\n{}\n{}",
        head(&[
            "small stacks",
            "concurrent submitters",
            "stacks/s",
            "p50 s",
            "p99 s",
            "max / median"
        ]),
        row(&[
            stacks.to_string(),
            submitters.to_string(),
            format!("{:.0}", stacks as f64 / wall),
            figure(percentile(&seconds, 50.0), 3),
            figure(percentile(&seconds, 99.0), 3),
            figure(fairness, 2),
        ])
    );
    Ok(())
}
