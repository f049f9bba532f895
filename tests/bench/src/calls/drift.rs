//! Measures the CPU time of background drift checks.
//!
//! The checks run continuously, as fast as the leader's rate limit allows. A stack of 100,000
//! objects needs no more than this rate at the default check interval, so the result is an upper
//! bound on its cost.

use std::{
    fs, thread,
    time::{Duration, Instant},
};

use anneal_test_chaos::checker::calls;
use clap::{Args, ValueEnum};

use super::{STACK, TEMPLATE, simulated::CloudTestbed};
use crate::{
    idle::files_template,
    markdown::{figure, head, row},
    testbed::{ClusterFlags, at_least_one, up},
};

/// How long to wait before measuring, so that the members can finish the work left over from
/// creating the stack, and the first round of drift checks can start.
const WARM_UP: Duration = Duration::from_secs(3);

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Provider {
    /// Local files
    File,
    /// `Anneal::Http` objects in the simulated cloud
    Http,
    /// Objects of a Terraform provider plugin in the simulated cloud
    Hosted,
}

/// Options for `bench drift`.
#[derive(Args, Clone, Debug)]
pub struct Flags {
    /// Kind of objects to check
    #[arg(long, value_enum, default_value_t = Provider::File)]
    provider: Provider,
    /// Number of objects
    #[arg(long, default_value_t = 100_000, value_parser = at_least_one())]
    resources: usize,
    /// Duration of the measurement, in seconds
    #[arg(long, default_value_t = 15, value_parser = clap::value_parser!(u64).range(1..))]
    seconds: u64,
    #[command(flatten)]
    members: ClusterFlags,
}

/// Prints the total CPU usage of all members and plugin supervisors, without and with drift checks.
///
/// # Errors
///
/// Returns an error if a measurement fails or times out.
pub fn run(flags: &Flags) -> Result<(), String> {
    let setup = CloudTestbed::start(&flags.members, &[], flags.provider == Provider::Hosted)?;
    setup.set_latency(0)?;
    let testbed = &setup.testbed;
    if flags.provider == Provider::File {
        let directory = testbed.dir().join("files");
        fs::create_dir_all(&directory).map_err(|error| error.to_string())?;
        testbed.write_file(TEMPLATE, &files_template(flags.resources, &directory))?;
    } else {
        setup.write_template(flags.resources, 0)?;
    }
    let columns = [
        "objects",
        "cloud reads/s",
        "all members, % of a core",
        "plugin supervisors, % of a core",
    ];
    println!("{}", head(&columns));
    measure(&setup, 0, WARM_UP)?;
    let create = up(STACK, TEMPLATE);
    testbed.timed_with_wait(&[&create[..], &["--observe-interval", "1s"]].concat())?;
    thread::sleep(WARM_UP);
    measure(&setup, flags.resources, Duration::from_secs(flags.seconds))
}

fn measure(setup: &CloudTestbed, objects: usize, period: Duration) -> Result<(), String> {
    let now_us = || (std::time::UNIX_EPOCH.elapsed().unwrap_or_default()).as_micros();
    let (before, start, start_us) = (setup.cpu_times(), Instant::now(), now_us());
    thread::sleep(period);
    let (cpu, seconds) = (setup.cpu_times() - before, start.elapsed().as_secs_f64());
    let window = start_us..now_us();
    let calls = calls(&setup.cloud.journal()?);
    let reads = calls.values();
    let reads = reads.filter(|call| window.contains(&call.in_us.into()));
    let rate = (!calls.is_empty()).then(|| reads.count() as f64 / seconds);
    let cells = [
        objects.to_string(),
        figure(rate, 0),
        format!("{:.1}", cpu.members / seconds * 100.0),
        format!("{:.1}", cpu.supervisors / seconds * 100.0),
    ];
    println!("{}", row(&cells));
    Ok(())
}
