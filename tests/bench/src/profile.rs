//! Profiles stack creation and breaks down its CPU time by processing stage.
//!
//! `perf` samples the call stacks of all members. Each sample is attributed to the stage of its
//! innermost recognized function.

use std::{
    collections::BTreeMap,
    io::{BufRead, BufReader},
    path::Path,
    process::{Child, Command, Stdio},
};

use clap::Args;
use rustix::process::{Pid, Signal, kill_process};

use super::{
    markdown::{head, row},
    operation::STACK,
    shape::{Change, Shape},
    testbed::{ClusterFlags, Testbed, at_least_one, up},
    usage::ClusterUsage,
};

/// Options for `bench profile`.
#[derive(Args, Clone, Debug)]
pub struct Flags {
    /// Number of resources in the stack
    #[arg(long, default_value_t = 100_000, value_parser = at_least_one())]
    resources: usize,
    /// Shape of the dependency graph
    #[arg(long, value_enum, default_value = "flat")]
    shape: Shape,
    /// Sampling frequency per running thread, in Hz
    #[arg(long, default_value_t = 99)]
    frequency: u32,
    #[command(flatten)]
    members: ClusterFlags,
}

/// Maps thread name prefixes to stages, for threads that serve only one stage.
const THREADS: [(&str, &str); 4] = [
    ("log-writer", "sync: log writer thread"),
    ("row-writer", "memtable writes"),
    ("rocksdb:", "flushes and compactions"),
    ("jemalloc_bg", "releasing memory"),
];

/// Rules for attributing profiler samples to processing stages, as `(substring of a function name,
/// stage)`. The first match wins.
const FUNCTIONS: [(&str, &str); 26] = [
    ("codec::command::decode", "apply: decode"),
    ("codec::row::encode", "apply: encode rows"),
    ("codec::event::encode", "apply: encode rows"),
    ("anneal_statemachine::apply", "apply: rules"),
    ("anneal_statemachine::rules", "apply: rules"),
    ("anneal_statemachine::context", "apply: rules"),
    ("StateMachine>::apply", "apply: rules"),
    ("replica::machine::decode", "apply: decode"),
    ("replica::machine::Shared::apply", "apply: other"),
    ("anneal_runtime::execute", "execute"),
    ("dispatch::reports", "report"),
    ("anneal_runtime::lease", "report"),
    ("anneal_runtime::dispatch", "dispatch"),
    ("anneal_runtime::observe", "dispatch"),
    ("codec::command::encode", "propose"),
    ("anneal_changes::submitter::propose", "propose"),
    ("anneal_template", "compile"),
    ("anneal_yaql::", "compile"),
    ("anneal_definition::", "compile"),
    ("anneal_changes::submission::", "compile"),
    ("anneal_changes::submitter", "compile"),
    ("anneal_api::service", "client requests"),
    ("anneal_store::network", "replicate"),
    ("anneal_store::replica::server", "replicate"),
    ("openraft::", "Raft core"),
    ("tokio::", "runtime"),
];

const OTHER: &str = "other";

/// Profiles a stack create and prints the CPU time per stage.
///
/// # Errors
///
/// Returns an error if `perf` is not installed, or if the measurement fails or times out.
pub fn run(flags: &Flags) -> Result<(), String> {
    let testbed = Testbed::start(&flags.members)?;
    testbed.write_file(
        "bench.json",
        &flags.shape.template(flags.resources, Change::Nothing),
    )?;
    let data = testbed.dir().join("perf.data");
    let mut perf = record(&testbed, flags.frequency, &data)?;
    let before = ClusterUsage::capture(&testbed)?;
    let elapsed = testbed.timed_with_wait(&up(STACK, "bench.json"));
    let after = ClusterUsage::capture(&testbed)?;
    stop(&mut perf)?;
    let seconds = elapsed?.as_secs_f64();
    let stages = samples(&data)?;
    let all: u64 = stages.values().sum();
    let cpu = after.cpu_total_seconds() - before.cpu_total_seconds();
    let us_per_resource = cpu * 1e6 / flags.resources as f64;
    println!(
        "{} of {}, {} members: converged after {seconds:.1} s, {us_per_resource:.1} µs of \
         CPU time per resource, {all} samples\n",
        flags.shape.name(),
        flags.resources,
        flags.members.count(),
    );
    println!("{}", head(&["stage", "%", "µs per resource"]));
    let mut stages: Vec<_> = stages.into_iter().collect();
    stages.sort_by_key(|(_, count)| std::cmp::Reverse(*count));
    for (stage, count) in stages {
        let part = count as f64 / all.max(1) as f64;
        println!(
            "{}",
            row(&[
                stage.to_owned(),
                format!("{:.1}", part * 100.0),
                format!("{:.2}", part * us_per_resource),
            ])
        );
    }
    Ok(())
}

fn record(testbed: &Testbed, frequency: u32, data: &Path) -> Result<Child, String> {
    let pids: Vec<String> = testbed
        .cluster
        .members
        .iter()
        .map(|member| member.pid().to_string())
        .collect();
    Command::new("perf")
        .args(["record", "-q", "--call-graph", "dwarf,8192", "-F"])
        .arg(frequency.to_string())
        .args(["-p", &pids.join(","), "-o"])
        .arg(data)
        .stdout(Stdio::null())
        .stderr(Stdio::null())
        .spawn()
        .map_err(|error| format!("failed to start `perf` (on Debian, install linux-perf): {error}"))
}

/// Stops `perf record` with `SIGINT`, which makes it flush its samples.
fn stop(perf: &mut Child) -> Result<(), String> {
    let pid = i32::try_from(perf.id()).ok().and_then(Pid::from_raw);
    let pid = pid.ok_or("`perf` has an invalid process ID")?;
    kill_process(pid, Signal::INT)
        .map_err(|error| format!("failed to stop `perf`, which may have exited early: {error}"))?;
    let status = perf.wait().map_err(|error| error.to_string())?;
    // Exit code 130 means that `perf` was stopped by `SIGINT`, as expected.
    match status.code() {
        Some(code) if code != 0 && code != 130 => {
            Err(format!("`perf record` exited with code {code}"))
        }
        _ => Ok(()),
    }
}

/// Returns the number of samples per stage in a `perf` data file.
fn samples(data: &Path) -> Result<BTreeMap<&'static str, u64>, String> {
    let mut script = Command::new("perf")
        .args(["script", "--no-inline", "-F", "comm,ip,sym", "-i"])
        .arg(data)
        .stdout(Stdio::piped())
        .stderr(Stdio::null())
        .spawn()
        .map_err(|error| format!("failed to start `perf`: {error}"))?;
    let output = script
        .stdout
        .take()
        .ok_or("failed to capture the output of `perf script`")?;
    let counted = count_samples(BufReader::new(output));
    let status = script.wait().map_err(|error| error.to_string())?;
    if status.success() {
        counted.map_err(|error| error.to_string())
    } else {
        Err(format!("`perf script` failed: {status}"))
    }
}

/// Counts samples per stage in `perf script` output. Each sample consists of a thread name, the
/// call stack (innermost first), and a blank line.
fn count_samples(output: impl BufRead) -> std::io::Result<BTreeMap<&'static str, u64>> {
    let mut stages = BTreeMap::new();
    let mut stage = None;
    let mut in_sample = false;
    for line in output.lines() {
        let line = line?;
        if line.trim().is_empty() {
            if std::mem::take(&mut in_sample) {
                *stages.entry(stage.take().unwrap_or(OTHER)).or_default() += 1;
            }
        } else if line.starts_with([' ', '\t']) && in_sample {
            stage = stage.or_else(|| stage_of_function(&line));
        } else {
            in_sample = true;
            stage = stage_of_thread(&line);
        }
    }
    if in_sample {
        *stages.entry(stage.unwrap_or(OTHER)).or_default() += 1;
    }
    Ok(stages)
}

fn stage_of_thread(line: &str) -> Option<&'static str> {
    let found = THREADS.iter().find(|(name, _)| line.starts_with(name));
    found.map(|(_, stage)| *stage)
}

fn stage_of_function(line: &str) -> Option<&'static str> {
    let found = FUNCTIONS.iter().find(|(pattern, _)| line.contains(pattern));
    found.map(|(_, stage)| *stage)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sample_stage_comes_from_thread_then_innermost_function() {
        let output = "tokio-rt-worker \n\
                      \t    7f malloc\n\
                      \t    1a anneal_statemachine::rules::examine::<impl anneal_statemachine::context::ApplyContext>::apply_rules\n\
                      \t    1b anneal_store::replica::machine::Shared::apply\n\
                      \n\
                      log-writer \n\
                      \t    2a openraft::core::run\n\
                      \n\
                      tokio-rt-worker \n\
                      \t    3a [unknown]\n";
        let stages = count_samples(output.as_bytes()).expect("text");
        let expected = [
            ("apply: rules", 1),
            ("sync: log writer thread", 1),
            (OTHER, 1),
        ];
        assert_eq!(stages, BTreeMap::from(expected));
    }
}
