//! Benchmarks Anneal against Terraform. Both tools use the Terraform AWS provider and the same fake
//! AWS server.
//!
//! The measured CPU time includes every process that a tool starts, such as the provider plugin,
//! but not the fake server.

use std::{
    collections::BTreeMap,
    fs,
    net::TcpStream,
    os::unix::process::CommandExt as _,
    path::{Path, PathBuf},
    process::{Child, Command, Stdio},
    thread,
    time::{Duration, Instant},
};

use rustix::process::{getpid, set_child_subreaper};
use serde_json::{Map, Value, json};
use tempfile::TempDir;

use super::{
    beside::run_timed,
    markdown::{head, row},
    operation::STACK,
    testbed::{ClusterFlags, Testbed, check_interrupted},
};
use crate::{Variables, free_port};

/// Length of a `/proc/PID/stat` clock tick in seconds (`USER_HZ` is 100 on Linux).
const TICK_SECONDS: f64 = 0.01;

/// Maximum time to wait for the fake AWS server to accept connections.
const STARTUP_TIMEOUT: Duration = Duration::from_secs(60);
const POLL_INTERVAL: Duration = Duration::from_millis(100);

const REGION: &str = "eu-west-1";
const SOURCE: &str = "hashicorp/aws";
const VERSIONS: &str = "~> 5.0";

/// Resource type under test. The fake server responds immediately for this type, so the benchmark
/// measures the overhead of the tool itself.
const TYPE: &str = "aws_security_group";

const OPERATIONS: [&str; 4] = ["create", "update of 1", "unchanged update", "delete"];

#[derive(Clone, Copy, Debug)]
struct OperationCost {
    seconds: f64,
    cpu_seconds: f64,
}

/// A fake AWS server process, killed on drop.
struct FakeAws {
    child: Child,
    url: String,
}

impl FakeAws {
    fn start(program: &Path) -> Result<Self, String> {
        let port = free_port();
        let child = Command::new(program)
            .args(["-H", "127.0.0.1", "-p", &port.to_string()])
            .process_group(0)
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .spawn()
            .map_err(|error| format!("{}: {error}", program.display()))?;
        let cloud = Self {
            child,
            url: format!("http://127.0.0.1:{port}"),
        };
        let start = Instant::now();
        while TcpStream::connect(("127.0.0.1", port)).is_err() {
            check_interrupted()?;
            if start.elapsed() > STARTUP_TIMEOUT {
                return Err(format!(
                    "timed out waiting for {} to accept connections",
                    program.display()
                ));
            }
            thread::sleep(POLL_INTERVAL);
        }
        Ok(cloud)
    }

    /// Returns environment variables that point the AWS provider at this server and disable all
    /// other configuration sources.
    fn variables(&self) -> Variables {
        let all = [
            ("AWS_ENDPOINT_URL", self.url.as_str()),
            ("AWS_ACCESS_KEY_ID", "bench"),
            ("AWS_SECRET_ACCESS_KEY", "bench"),
            ("AWS_EC2_METADATA_DISABLED", "true"),
            ("AWS_CONFIG_FILE", "/dev/null"),
            ("AWS_SHARED_CREDENTIALS_FILE", "/dev/null"),
            ("NO_PROXY", "127.0.0.1"),
        ];
        let owned = |(name, value): (&str, &str)| (name.to_owned(), value.to_owned());
        all.map(owned).into()
    }
}

impl Drop for FakeAws {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// Benchmarks both tools and prints their costs and the ratio of Terraform's cost to Anneal's.
///
/// # Errors
///
/// Returns an error if a measurement fails or times out.
pub(super) fn run(
    program: &Path,
    terraform: &str,
    size: usize,
    members: &ClusterFlags,
) -> Result<(), String> {
    // Adopt orphaned descendants so that their CPU time is counted too.
    set_child_subreaper(Some(getpid())).map_err(|error| error.to_string())?;
    let cloud = FakeAws::start(program)?;
    // Warm up the fake server. Its first requests are slow, which would penalize the tool that runs
    // first.
    measure_terraform(&cloud, terraform, 1, members.time_limit())?;
    let anneal = measure_anneal(&cloud, size, members)?;
    let baseline = measure_terraform(&cloud, terraform, size, members.time_limit())?;
    println!(
        "\n{size} objects of {SOURCE} ({TYPE}), {} members\n\n{}",
        members.count(),
        head(&[
            "operation",
            "anneal s",
            &format!("{terraform} s"),
            "ratio",
            "anneal CPU s",
            &format!("{terraform} CPU s"),
            "ratio",
        ])
    );
    for ((operation, anneal), baseline) in OPERATIONS.iter().zip(anneal).zip(baseline) {
        let figures = [
            (anneal.seconds, baseline.seconds),
            (anneal.cpu_seconds, baseline.cpu_seconds),
        ];
        let cells = figures.iter().flat_map(|(anneal, baseline)| {
            // Avoid dividing by zero: one clock tick is the smallest measurable time.
            let ratio = baseline / anneal.max(TICK_SECONDS);
            [
                format!("{anneal:.2}"),
                format!("{baseline:.2}"),
                format!("{ratio:.1}"),
            ]
        });
        let cells: Vec<_> = [(*operation).to_owned()].into_iter().chain(cells).collect();
        println!("{}", row(&cells));
    }
    Ok(())
}

fn measure_cost(
    cloud: &FakeAws,
    operation: impl FnOnce() -> Result<f64, String>,
) -> Result<OperationCost, String> {
    let before = cpu_seconds(cloud.child.id())?;
    let seconds = operation()?;
    Ok(OperationCost {
        seconds,
        cpu_seconds: cpu_seconds(cloud.child.id())? - before,
    })
}

fn measure_anneal(
    cloud: &FakeAws,
    size: usize,
    members: &ClusterFlags,
) -> Result<Vec<OperationCost>, String> {
    let host = TempDir::with_prefix("anneal-bench-").map_err(|error| error.to_string())?;
    let mut variables = cloud.variables();
    let host_dir = host.path().display().to_string();
    variables.push(("ANNEAL_HOST_DIR".to_owned(), host_dir));
    let testbed = Testbed::with_variables(variables, members)?;
    let template = |changed| {
        let resource = |(name, properties): (String, Value)| {
            (name, json!({ "type": TYPE, "properties": properties }))
        };
        let resources: Map<_, _> = objects("anneal", size, changed).map(resource).collect();
        let provider =
            json!({ "source": SOURCE, "version": VERSIONS, "config": { "region": REGION } });
        json!({
            "heat_template_version": "2021-04-16",
            "providers": { "aws": provider },
            "resources": resources,
        })
        .to_string()
    };
    testbed.write_file("bench.json", &template(false))?;
    testbed.write_file("changed.json", &template(true))?;
    let mut costs = Vec::new();
    for args in [
        &["stack", "create", STACK, "-f", "bench.json"][..],
        &["stack", "update", STACK, "-f", "changed.json"],
        &["stack", "update", STACK, "-f", "changed.json"],
        &["stack", "delete", STACK],
    ] {
        let timed = || Ok(testbed.timed_with_wait(args)?.as_secs_f64());
        costs.push(measure_cost(cloud, timed)?);
    }
    Ok(costs)
}

fn measure_terraform(
    cloud: &FakeAws,
    program: &str,
    size: usize,
    timeout: Duration,
) -> Result<Vec<OperationCost>, String> {
    let dir = TempDir::with_prefix("anneal-beside-").map_err(|error| error.to_string())?;
    let put = |changed| {
        let resources: Map<_, _> = objects(program, size, changed).collect();
        let text = json!({
            "terraform": { "required_providers": { "aws": { "source": SOURCE, "version": VERSIONS } } },
            "provider": { "aws": { "region": REGION } },
            "resource": { TYPE: resources },
        });
        let path = dir.path().join("main.tf.json");
        fs::write(path, text.to_string()).map_err(|error| error.to_string())
    };
    let variables = cloud.variables();
    let run = |args: &[&str]| run_timed(program, dir.path(), args, &variables, timeout);
    put(false)?;
    run(&["init", "-input=false"])?;
    let apply = ["apply", "-auto-approve", "-input=false"];
    let mut costs = vec![measure_cost(cloud, || run(&apply))?];
    put(true)?;
    for args in [
        &apply[..],
        &apply,
        &["destroy", "-auto-approve", "-input=false"],
    ] {
        costs.push(measure_cost(cloud, || run(args))?);
    }
    Ok(costs)
}

/// Returns the name and properties of each object that the tools create.
fn objects(prefix: &str, size: usize, changed: bool) -> impl Iterator<Item = (String, Value)> {
    (0..size).map(move |number| {
        let round = u8::from(changed && number == size - 1);
        let properties = json!({
            "name": format!("{prefix}-{number}"),
            "description": "measured",
            "tags": { "round": round.to_string() },
        });
        (format!("r{number}"), properties)
    })
}

/// Returns the total CPU time of this process's descendants, excluding the subtree of process
/// `except`.
fn cpu_seconds(except: u32) -> Result<f64, String> {
    struct Process {
        parent: u32,
        own_ticks: u64,
        /// CPU time of child processes that have exited.
        exited_child_ticks: u64,
    }
    let read = |path: PathBuf| {
        let stat = fs::read_to_string(path).ok()?;
        let fields: Vec<_> = stat.rsplit(')').next()?.split_whitespace().collect();
        let ticks = |at: usize| fields.get(at)?.parse::<u64>().ok();
        Some(Process {
            parent: fields.get(1)?.parse().ok()?,
            own_ticks: ticks(11)? + ticks(12)?,
            exited_child_ticks: ticks(13)? + ticks(14)?,
        })
    };
    let entries = fs::read_dir("/proc").map_err(|error| error.to_string())?;
    let all: BTreeMap<u32, Process> = entries
        .flatten()
        .filter_map(|entry| {
            let id = entry.file_name().to_str()?.parse().ok()?;
            Some((id, read(entry.path().join("stat"))?))
        })
        .collect();
    let own = std::process::id();
    let is_ours = |mut id: u32| {
        while id != own {
            match all.get(&id) {
                Some(process) if id != except => id = process.parent,
                _ => return false,
            }
        }
        true
    };
    let ticks = all.iter().filter(|(id, _)| is_ours(**id));
    let ticks = ticks.map(|(id, process)| match *id == own {
        true => process.exited_child_ticks,
        false => process.own_ticks + process.exited_child_ticks,
    });
    Ok(ticks.sum::<u64>() as f64 * TICK_SECONDS)
}
