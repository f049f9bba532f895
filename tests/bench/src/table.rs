//! The default benchmark. Times four graph shapes on clusters of one and three members, from
//! submission until `--wait` returns.

use clap::Args;

use super::{
    markdown::{head, row},
    operation::STACK,
    shape::{Change, Shape},
    testbed::{Testbed, at_least_one, up},
    usage::ClusterUsage,
};

/// Maximum chain length. A chain runs sequentially, so a short one is enough to measure the latency
/// per resource.
const MAX_CHAIN_LENGTH: usize = 1_000;

/// Options for `bench table`.
#[derive(Args, Clone, Debug)]
pub struct Flags {
    /// Number of resources in each stack except the chain
    #[arg(long, default_value_t = 100_000, value_parser = at_least_one())]
    resources: usize,
    /// Cluster sizes to measure
    #[arg(long, value_delimiter = ',', default_value = "1,3")]
    members: Vec<usize>,
    /// Timeout for each measurement, in seconds
    #[arg(long, default_value_t = 900)]
    time_limit: u64,
}

/// Measures each shape and cluster size, and prints the results as a table.
///
/// # Errors
///
/// Returns an error if a measurement fails or times out.
pub fn run(flags: &Flags) -> Result<(), String> {
    println!(
        "{}",
        head(&[
            "members",
            "shape",
            "resources",
            "operation",
            "wall s",
            "resources/s",
            "CPU s (all members)",
            "peak MiB (largest)",
            "log entries",
            "MiB written (all)",
        ])
    );
    for &members in &flags.members {
        for shape in [Shape::Flat, Shape::Group, Shape::Layers, Shape::Chain] {
            let size = match shape {
                Shape::Chain => MAX_CHAIN_LENGTH.min(flags.resources),
                _ => flags.resources,
            };
            measure(members, shape, size, flags.time_limit)?;
        }
    }
    Ok(())
}

fn measure(members: usize, shape: Shape, size: usize, timeout_seconds: u64) -> Result<(), String> {
    let testbed = Testbed::with_size(members, timeout_seconds)?;
    testbed.write_file("bench.json", &shape.template(size, Change::Nothing))?;
    testbed.write_file("changed.json", &shape.template(size, Change::One))?;
    for (operation, args) in [
        ("create", &up(STACK, "bench.json")[..]),
        ("unchanged update", &up(STACK, "bench.json")),
        ("update of 1", &up(STACK, "changed.json")),
        ("delete", &["stack", "delete", STACK]),
    ] {
        let before = ClusterUsage::capture(&testbed)?;
        let seconds = testbed.timed_with_wait(args)?.as_secs_f64();
        let after = ClusterUsage::capture(&testbed)?;
        let written = after.bytes_written.saturating_sub(before.bytes_written);
        println!(
            "{}",
            row(&[
                members.to_string(),
                shape.name().to_owned(),
                size.to_string(),
                operation.to_owned(),
                format!("{seconds:.2}"),
                format!("{:.0}", size as f64 / seconds),
                format!(
                    "{:.2}",
                    after.cpu_total_seconds() - before.cpu_total_seconds()
                ),
                format!("{:.0}", after.peak_mib()),
                after.log_index.saturating_sub(before.log_index).to_string(),
                format!("{:.1}", written as f64 / f64::from(1 << 20)),
            ])
        );
    }
    Ok(())
}
