//! Compares Anneal with Terraform or OpenTofu, if installed, on identical graphs of
//! `terraform_data` resources.

pub mod downstream;
pub mod modules;

use std::{
    fmt::Write as _,
    fs,
    path::Path,
    process::{Command, Stdio},
    thread,
    time::{Duration, Instant},
};

use clap::Args;
use tempfile::{NamedTempFile, TempDir};

use super::{
    markdown::{figure, head, row},
    operation::STACK,
    shape::{Change, Shape},
    testbed::{Testbed, at_least_one, up},
};

/// Interval between checks for whether the Terraform process has exited.
const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// Options for `bench beside`.
#[derive(Args, Clone, Debug)]
pub struct Flags {
    /// Stack sizes to measure, in resources
    #[arg(long, value_delimiter = ',', default_value = "1000,5000", value_parser = at_least_one())]
    sizes: Vec<usize>,
    /// Dependency graph shapes to measure
    #[arg(
        long,
        value_enum,
        value_delimiter = ',',
        default_value = "flat,layers,tree"
    )]
    shapes: Vec<Shape>,
    /// Number of cluster members
    #[arg(long, default_value_t = 3)]
    members: usize,
    /// Timeout for each measurement, in seconds
    #[arg(long, default_value_t = 900)]
    time_limit: u64,
}

/// The duration in seconds of each operation that completed, and the error, if any, that aborted
/// the remaining operations.
type PeerTimings = (Vec<f64>, Option<String>);

const OPERATIONS: [&str; 4] = ["create", "update of 1", "unchanged update", "delete"];

/// Prints the timings of both tools and their ratio.
///
/// # Errors
///
/// Returns an error if an Anneal measurement fails or times out.
pub fn run(flags: &Flags) -> Result<(), String> {
    let peer = find_peer();
    println!(
        "{}",
        head(&[
            "shape",
            "resources",
            "operation",
            "anneal s",
            &format!("{} s", peer.unwrap_or("peer")),
            "ratio"
        ])
    );
    let mut reasons = Vec::new();
    for &shape in &flags.shapes {
        for &size in &flags.sizes {
            let anneal_seconds = measure_anneal(flags, shape, size)?;
            let (peer_seconds, reason) = match peer {
                Some(program) => {
                    measure_peer(program, shape, size, Duration::from_secs(flags.time_limit))
                }
                None => (
                    Vec::new(),
                    Some("neither `terraform` nor `tofu` is installed".to_owned()),
                ),
            };
            for (at, (operation, anneal_seconds)) in
                OPERATIONS.iter().zip(&anneal_seconds).enumerate()
            {
                let peer_seconds = peer_seconds.get(at).copied();
                println!(
                    "{}",
                    row(&[
                        shape.name().to_owned(),
                        size.to_string(),
                        (*operation).to_owned(),
                        format!("{anneal_seconds:.2}"),
                        figure(peer_seconds, 2),
                        figure(
                            peer_seconds.map(|peer_seconds| peer_seconds / anneal_seconds),
                            1
                        ),
                    ])
                );
            }
            reasons.extend(reason);
        }
    }
    reasons.dedup();
    for reason in reasons {
        println!("\n{reason}");
    }
    Ok(())
}

fn find_peer() -> Option<&'static str> {
    ["terraform", "tofu"].into_iter().find(|program| {
        let mut command = Command::new(program);
        command
            .arg("version")
            .stdout(Stdio::null())
            .stderr(Stdio::null());
        command.status().is_ok_and(|status| status.success())
    })
}

fn measure_anneal(flags: &Flags, shape: Shape, size: usize) -> Result<Vec<f64>, String> {
    let testbed = Testbed::with_size(flags.members, flags.time_limit)?;
    testbed.write_file("bench.json", &shape.template(size, Change::Nothing))?;
    testbed.write_file("changed.json", &shape.template(size, Change::One))?;
    let mut seconds = Vec::new();
    for args in [
        &up(STACK, "bench.json")[..],
        &up(STACK, "changed.json"),
        &up(STACK, "changed.json"),
        &["stack", "delete", STACK],
    ] {
        seconds.push(testbed.timed_with_wait(args)?.as_secs_f64());
    }
    Ok(seconds)
}

fn measure_peer(program: &str, shape: Shape, size: usize, timeout: Duration) -> PeerTimings {
    let mut seconds = Vec::new();
    let mut measure = || -> Result<(), String> {
        let dir = TempDir::with_prefix("anneal-beside-").map_err(|error| error.to_string())?;
        let put = |change| {
            let path = dir.path().join("main.tf.json");
            fs::write(&path, configuration(shape, size, change)).map_err(|error| error.to_string())
        };
        put(Change::Nothing)?;
        let run = |args: &[&str]| {
            let elapsed = run_timed(peer_command(program.as_ref(), dir.path(), args), timeout);
            elapsed.map(|elapsed| elapsed.as_secs_f64())
        };
        run(&["init", "-input=false"])?;
        let apply = ["apply", "-auto-approve", "-input=false"];
        seconds.push(run(&apply)?);
        put(Change::One)?;
        seconds.push(run(&apply)?);
        seconds.push(run(&apply)?);
        seconds.push(run(&["destroy", "-auto-approve", "-input=false"])?);
        Ok(())
    };
    let reason = measure()
        .err()
        .map(|cause| format!("{} of {size}: {cause}", shape.name()));
    (seconds, reason)
}

fn peer_command(program: &Path, dir: &Path, args: &[&str]) -> Command {
    let mut command = Command::new(program);
    command.args(args).arg("-no-color").current_dir(dir);
    command
}

/// Runs `command` to completion and returns its duration. Kills the process after `timeout`.
fn run_timed(mut command: Command, timeout: Duration) -> Result<Duration, String> {
    let verb = command.get_args().next().unwrap_or_default();
    let description = format!("{} {}", command.get_program().display(), verb.display());
    let failed = |error| format!("{description}: {error}");
    let errors = NamedTempFile::new().map_err(failed)?;
    let start = Instant::now();
    let mut child = command
        .stdin(Stdio::null())
        .stdout(Stdio::null())
        .stderr(errors.reopen().map_err(failed)?)
        .spawn()
        .map_err(failed)?;
    loop {
        match child.try_wait() {
            Ok(Some(status)) if status.success() => return Ok(start.elapsed()),
            Ok(Some(status)) => {
                let errors = fs::read_to_string(errors.path()).map_err(failed)?;
                return Err(format!("{description}: {status}: {}", errors.trim()));
            }
            Ok(None) if start.elapsed() <= timeout && !super::testbed::is_interrupted() => {
                thread::park_timeout(POLL_INTERVAL);
            }
            _ => {
                let _ = child.kill();
                let _ = child.wait();
                return Err(format!(
                    "{description} timed out after {} s",
                    timeout.as_secs()
                ));
            }
        }
    }
}

/// Renders the graph as a Terraform JSON configuration.
fn configuration(shape: Shape, size: usize, change: Change) -> String {
    let mut text = String::from("{\"resource\": {\"terraform_data\": {");
    for (n, edges) in shape.edges(size).enumerate() {
        let comma = if n == 0 { "" } else { ", " };
        let value = u8::from(change.touches(n, size));
        let dependencies: Vec<_> = edges
            .iter()
            .map(|edge| format!("\"terraform_data.r{edge}\""))
            .collect();
        // Writing to a `String` cannot fail.
        let _ = write!(
            text,
            "{comma}\"r{n}\": {{\"input\": {value}, \"depends_on\": [{}]}}",
            dependencies.join(", ")
        );
    }
    text + "}}}"
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn terraform_configuration_matches_graph() {
        let text = configuration(Shape::Tree, 100, Change::One);
        let read: serde_json::Value = serde_json::from_str(&text).expect("JSON");
        let resources = &read["resource"]["terraform_data"];
        assert_eq!(resources["r5"]["depends_on"][0], "terraform_data.r2");
        assert_eq!(
            (&resources["r99"]["input"], &resources["r98"]["input"]),
            (&1.into(), &0.into())
        );
    }
}
