//! Runs a seeded chaos test.
//!
//! Exit codes: 0 if the run passed, 1 if Anneal violated an invariant, 2 if the harness failed or
//! the planned run was incomplete.
//!
//! The first `SIGTERM` or Ctrl-C reverts the active fault, runs the checkers and reports the
//! partial results. A second signal exits immediately.

use std::{
    fs,
    path::{Path, PathBuf},
    process::ExitCode,
    time::Duration,
};

use anneal_test_chaos::chaos::{
    Evidence, Failure, Report, ServerSpec, Settings, Stop, Total, check_evidence, run,
};
use clap::Parser;
use tokio::signal::unix::{Signal, SignalKind, signal};

#[derive(Parser)]
#[command(about = "Inject faults into a cluster and check its externally visible effects")]
struct Flags {
    /// Seed for all random choices.
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// Duration of fault injection, in minutes.
    #[arg(long, default_value_t = 2.0)]
    minutes: f64,
    /// Number of voting members.
    #[arg(long, default_value_t = 3)]
    members: usize,
    /// Number of learners (non-voting members).
    #[arg(long, default_value_t = 0)]
    learners: usize,
    /// Number of stacks, each driven by its own client.
    #[arg(long, default_value_t = 12)]
    stacks: usize,
    /// Engine lease duration, in milliseconds.
    #[arg(long, default_value_t = 2_000)]
    lease_ms: u64,
    /// Run each member in its own network namespace and inject network partitions. Requires root.
    #[arg(long)]
    partitions: bool,
    /// Also crash members at failpoints. Requires an `anneal` binary built with the `failpoints`
    /// feature.
    #[arg(long)]
    failpoints: bool,
    /// Also inject disk faults: slow, hanging and full disks, torn writes and corruption. Requires
    /// root and `--failpoints`.
    #[arg(long, requires = "failpoints")]
    disks: bool,
    /// Start the members from this released binary, then upgrade them to the current build and
    /// downgrade them again.
    #[arg(long, value_name = "BINARY", conflicts_with_all = ["failpoints", "disks"])]
    released: Option<PathBuf>,
    /// Run stacks against the OpenStack cloud configured in the environment instead of a fake.
    #[arg(long, conflicts_with_all = ["partitions", "released"])]
    openstack: bool,
    /// Name of the server image to use with `--openstack`.
    #[arg(long, default_value = "tiny")]
    image: String,
    /// Name of the server flavor to use with `--openstack`.
    #[arg(long, default_value = "m1.nano")]
    flavor: String,
    /// Comma-separated list of faults to inject. Defaults to all available faults.
    #[arg(long, value_delimiter = ',')]
    only: Vec<String>,
    /// Make the simulated cloud ignore idempotency keys and fencing tokens, to verify that the
    /// checkers detect the violations.
    #[arg(long)]
    careless: bool,
    /// Write the report to this file as JSON.
    #[arg(long)]
    report: Option<PathBuf>,
    /// Summarize all reports in this directory instead of starting a run.
    #[arg(long, value_name = "DIR", exclusive = true)]
    sum: Option<PathBuf>,
    /// Save the cloud journal, the histories and the member logs in this directory.
    #[arg(long)]
    keep: Option<PathBuf>,
    /// Run the checkers on a directory saved with `--keep` instead of starting a run.
    #[arg(long, value_name = "DIR", exclusive = true)]
    judge: Option<PathBuf>,
}

fn check_saved_run(dir: &Path) -> Result<u8, Failure> {
    let ruling = check_evidence(&Evidence::read(dir)?);
    println!("{ruling}");
    for (kind, finding) in &ruling.guilty {
        println!("guilty            {kind}: {finding}");
    }
    Ok(ruling.exit_code())
}

/// Listeners for `SIGINT` (Ctrl-C) and `SIGTERM`.
struct Interrupts {
    terminate: Signal,
    interrupt: Signal,
}

impl Interrupts {
    fn listen() -> std::io::Result<Self> {
        Ok(Self {
            terminate: signal(SignalKind::terminate())?,
            interrupt: signal(SignalKind::interrupt())?,
        })
    }

    async fn next(&mut self) {
        tokio::select! {
            _ = self.terminate.recv() => {}
            _ = self.interrupt.recv() => {}
        }
    }
}

fn harness_failure<T>(error: T) -> Failure
where
    T: std::fmt::Display,
{
    Failure::Harness(error.to_string())
}

/// Runs the chaos test in a separate task, so that a harness panic still produces the right exit
/// code and an aborted run still cleans up.
async fn run_interruptible(settings: Settings) -> Result<Report, Failure> {
    let mut interrupts = Interrupts::listen().map_err(harness_failure)?;
    let (stopper, stop) = Stop::pair();
    let mut task = tokio::spawn(run(settings, stop));
    let result = tokio::select! {
        result = &mut task => result,
        () = interrupts.next() => {
            eprintln!("chaos: interrupted; interrupt again to exit immediately");
            stopper.stop();
            tokio::select! {
                result = &mut task => result,
                () = interrupts.next() => {
                    task.abort();
                    task.await
                }
            }
        }
    };
    result.map_err(harness_failure)?
}

fn write_report(report: &Report, path: &Path) -> Result<(), Failure> {
    let text = serde_json::to_string_pretty(report).map_err(harness_failure)?;
    fs::write(path, text + "\n").map_err(|e| harness_failure(format!("{}: {e}", path.display())))
}

async fn execute(flags: Flags) -> Result<u8, Failure> {
    if let Some(dir) = &flags.sum {
        let total = Total::read(dir)?;
        println!("{total}");
        return Ok(total.exit_code());
    }
    if let Some(dir) = &flags.judge {
        return check_saved_run(dir);
    }
    let cloud = std::env::current_exe().map_err(harness_failure)?;
    let settings = Settings {
        seed: flags.seed,
        duration: Duration::from_secs_f64(flags.minutes * 60.0),
        members: flags.members,
        learners: flags.learners,
        stacks: flags.stacks,
        writes_per_step: None,
        max_hold: None,
        lease_ms: flags.lease_ms,
        partitions: flags.partitions,
        failpoints: flags.failpoints,
        disks: flags.disks,
        released: flags.released,
        openstack: flags.openstack.then_some(ServerSpec {
            image: flags.image,
            flavor: flags.flavor,
        }),
        only: flags.only,
        careless: flags.careless,
        provider: cloud.with_file_name("terraform-provider-rehearsal"),
        cloud: cloud.with_file_name("cloud"),
        keep: flags.keep,
        verbose: true,
    };
    let report = match run_interruptible(settings).await {
        Ok(report) => {
            println!("{report}");
            report
        }
        Err(failure) => {
            eprintln!("chaos: {failure}");
            Report::from_failure(flags.seed, &failure)
        }
    };
    if let Some(path) = &flags.report {
        write_report(&report, path)?;
    }
    Ok(report.exit_code())
}

#[tokio::main]
async fn main() -> ExitCode {
    match execute(Flags::parse()).await {
        Ok(code) => ExitCode::from(code),
        Err(failure) => {
            eprintln!("chaos: {failure}");
            ExitCode::from(2)
        }
    }
}
