//! Measures how the dispatcher scales with the number of engines, and prints a Markdown table.
//!
//! Runs the real scheduler and state machine on a single thread with fake engines, without Raft,
//! network or disk. Each cluster size runs in a separate process, so that peak memory is measured
//! per size.

mod cluster;
mod memory;
mod report;
mod stats;
#[path = "../../tests/it/dispatch/types.rs"]
#[allow(unreachable_pub, reason = "shared with the simulation's tests")]
mod types;

use std::error::Error;
use std::process::Command;

use clap::Parser;

use cluster::Cluster;
use report::Measurements;

#[derive(Clone, Debug, Parser)]
#[command(about = "Benchmark the dispatcher in isolation and print a Markdown table")]
struct Flags {
    /// Engine counts to measure.
    #[arg(long, value_delimiter = ',', default_value = "10,100,1000,10000")]
    engines: Vec<u64>,
    /// Maximum number of concurrent calls per engine.
    #[arg(long, default_value_t = 16)]
    capacity: u32,
    /// Total number of resources. Half of them belong to a single stack.
    #[arg(long, default_value_t = 100_000)]
    resources: u64,
    /// Initial number of stacks.
    #[arg(long, default_value_t = 100)]
    stacks: u64,
    /// Maximum number of decisions to measure.
    #[arg(long, default_value_t = 2_000)]
    decisions: u64,
    /// Time limit for each engine count, in seconds.
    #[arg(long, default_value_t = 60)]
    time_limit: u64,
    /// Seed for the random number generator.
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// Also write the results to this file as JSON.
    #[arg(long)]
    json: Option<std::path::PathBuf>,
    /// Measure in the current process and print the results as JSON.
    #[arg(long, hide = true)]
    alone: bool,
}

fn main() -> Result<(), Box<dyn Error>> {
    let flags = Flags::parse();
    if flags.alone {
        for engines in &flags.engines {
            let figures = Cluster::new(&flags, *engines).measure();
            println!("{}", serde_json::to_string(&figures)?);
        }
        return Ok(());
    }
    let mut all = Vec::new();
    for engines in &flags.engines {
        all.push(measure_in_subprocess(&flags, *engines)?);
    }
    print!("{}", report::table(&all));
    if let Some(path) = &flags.json {
        std::fs::write(path, serde_json::to_string_pretty(&all)?)?;
    }
    Ok(())
}

/// Runs the benchmark with the given number of engines, in a child process.
fn measure_in_subprocess(flags: &Flags, engines: u64) -> Result<Measurements, Box<dyn Error>> {
    let numbers = [
        ("--engines", engines),
        ("--capacity", flags.capacity.into()),
        ("--resources", flags.resources),
        ("--stacks", flags.stacks),
        ("--decisions", flags.decisions),
        ("--time-limit", flags.time_limit),
        ("--seed", flags.seed),
    ];
    let mut command = Command::new(std::env::current_exe()?);
    command.arg("--alone");
    for (name, number) in numbers {
        command.arg(name).arg(number.to_string());
    }
    let output = command.stderr(std::process::Stdio::inherit()).output()?;
    if !output.status.success() {
        return Err(format!("{engines} engines: {}", output.status).into());
    }
    Ok(serde_json::from_slice(&output.stdout)?)
}
