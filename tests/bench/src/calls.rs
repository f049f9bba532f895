//! Measures how close engines get to their concurrency limit when calling an external API, and
//! checks for duplicate calls.
//!
//! The external API is the simulated cloud, whose journal records every request with its
//! timestamps.

use std::{collections::BTreeSet, time::Duration};

use clap::Args;
use tokio::runtime::Handle;

use super::{
    markdown::{head, row},
    testbed::{ClusterFlags, Testbed, at_least_one},
};
use anneal_tests::{
    chaos::content::{CloudConfig, CloudProtocol, Content, Item, template},
    checker::{Call, calls, duplicate_creates, out_of_order},
    cloud::{Behaviour, CloudProcess},
};

/// Number of dependency layers. Each object references an object in the previous layer.
const LAYERS: usize = 5;
/// The update step changes one in every `CHANGE_STRIDE` objects.
const CHANGE_STRIDE: usize = 10;
const STACK: &str = "calls";

/// Options for `bench calls`.
#[derive(Args, Clone, Debug)]
pub struct Flags {
    /// Number of objects in the stack
    #[arg(long, default_value_t = 2_000, value_parser = at_least_one())]
    resources: usize,
    /// Simulated latency of each cloud call, in milliseconds
    #[arg(long, default_value_t = 100, value_parser = clap::value_parser!(u64).range(1..))]
    pace: u64,
    #[command(flatten)]
    members: ClusterFlags,
}

/// Prints a table row for each operation.
///
/// # Errors
///
/// Returns an error if a measurement fails or times out.
pub fn run(flags: &Flags) -> Result<(), String> {
    let testbed = Testbed::start(&flags.members)?;
    let cloud = CloudProcess::start(
        &anneal_tests::binary().with_file_name("cloud"),
        testbed.dir(),
        "127.0.0.1",
    )?;
    let behaviour = Behaviour {
        pace_ms: flags.pace,
        ..Behaviour::reliable()
    };
    Handle::current().block_on(cloud.set_behaviour(&behaviour))?;
    let engines = testbed.json(&["engine", "list"])?;
    let engines = engines
        .as_array()
        .ok_or("`engine list` did not return a JSON array")?;
    let capacity: u64 = engines
        .iter()
        .filter_map(|it| it["capacity"].as_u64())
        .sum();
    println!(
        "{}",
        head(&[
            "operation",
            "objects",
            "calls",
            "wall s",
            "floor s",
            "wall / floor",
            "peak concurrency",
            "concurrency limit",
            "duplicate creates",
            "out of order",
        ])
    );
    let (before, after) = (content(flags.resources, 0), content(flags.resources, 1));
    let steps = [
        ("create", Some(&before), flags.resources),
        (
            "update",
            Some(&after),
            flags.resources.div_ceil(CHANGE_STRIDE),
        ),
        ("delete", None, flags.resources),
    ];
    let mut journal_offset = 0;
    for (verb, content, objects) in steps {
        let mut args = vec!["stack", verb, STACK];
        if let Some(content) = content {
            let outside = CloudConfig {
                url: cloud.url().to_owned(),
                has_provider: false,
            };
            testbed.write_file("calls.json", &template(content, STACK, &outside))?;
            args.extend(["-f", "calls.json"]);
        }
        let wall = testbed.timed_with_wait(&args)?;
        let journal = cloud.journal()?;
        let new_calls = calls(&journal[journal_offset..]);
        let floor = minimum_duration(new_calls.len(), capacity, flags.pace);
        println!(
            "{}",
            row(&[
                verb.to_owned(),
                objects.to_string(),
                new_calls.len().to_string(),
                format!("{:.2}", wall.as_secs_f64()),
                format!("{:.2}", floor.as_secs_f64()),
                format!("{:.2}", wall.as_secs_f64() / floor.as_secs_f64()),
                peak_concurrency(new_calls.values()).to_string(),
                capacity.to_string(),
                duplicate_creates(&journal, &[]).len().to_string(),
                out_of_order(&journal, [], &[]).len().to_string(),
            ])
        );
        journal_offset = journal.len();
    }
    Ok(())
}

/// Builds a layered stack of `objects` objects. The value of every tenth object depends on
/// `version`.
fn content(objects: usize, version: u64) -> Content {
    let layer = objects.div_ceil(LAYERS);
    let name = |at: usize| format!("r{at}");
    let item = |at: usize| Item {
        value: if at.is_multiple_of(CHANGE_STRIDE) {
            version
        } else {
            0
        },
        needs: at
            .checked_sub(layer)
            .map(name)
            .into_iter()
            .collect::<BTreeSet<_>>(),
        mutable: true,
        dialect: CloudProtocol::Fenced,
    };
    (0..objects).map(|at| (name(at), item(at))).collect()
}

/// Returns the theoretical minimum time for `calls` calls, assuming that up to `capacity` calls run
/// concurrently and that layers run one after another.
fn minimum_duration(calls: usize, capacity: u64, pace_ms: u64) -> Duration {
    let calls_per_layer = calls.div_ceil(LAYERS) as u64;
    let rounds = calls_per_layer.div_ceil(capacity.max(1)).max(1) * LAYERS as u64;
    Duration::from_millis(rounds * pace_ms)
}

fn peak_concurrency<'a>(calls: impl Iterator<Item = &'a Call>) -> i64 {
    let mut moments: Vec<(u64, i64)> = calls
        .filter_map(|call| Some([(call.in_us, 1), (call.out_us?, -1)]))
        .flatten()
        .collect();
    moments.sort_unstable();
    let mut now = 0;
    let concurrency = moments.into_iter().map(|(_, change)| {
        now += change;
        now
    });
    concurrency.max().unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use super::*;
    use anneal_tests::{chaos::content::Patch, cloud::Record};

    #[test]
    fn stack_is_valid_and_update_changes_every_tenth_object() {
        let (before, after) = (content(100, 0), content(100, 1));
        assert_eq!(Patch::default().apply_to(&before), Some(before.clone()));
        let changed = before.iter().filter(|(name, item)| after[*name] != **item);
        assert_eq!(changed.count(), 10);
    }

    #[test]
    fn computes_peak_concurrency_and_minimum_duration() {
        let journal: Vec<Record> =
            serde_json::from_str("[]").expect("an empty journal should parse");
        assert_eq!(peak_concurrency(calls(&journal).values()), 0);
        assert_eq!(minimum_duration(500, 48, 100), Duration::from_millis(1_500));
    }
}
