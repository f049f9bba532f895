//! Soak test runner.
//!
//! Exit codes: 0 if memory, disk, file descriptor and thread usage stayed flat, 1 otherwise, 2 if
//! the harness failed.

use std::{fs, path::PathBuf, process::ExitCode, time::Duration};

use anneal_test_chaos::soak::{SoakSettings, soak};
use anneal_test_harness::interrupted;
use clap::Parser;

#[derive(Parser)]
#[command(about = "Run three members under sustained load and monitor their resource usage")]
struct Flags {
    /// Duration of the test, in minutes.
    #[arg(long, default_value_t = 30.0)]
    minutes: f64,
    /// Number of stacks to update concurrently.
    #[arg(long, default_value_t = 8)]
    stacks: usize,
    /// Number of resources per stack.
    #[arg(long, default_value_t = 250)]
    resources: usize,
    /// Write the report to this file as JSON.
    #[arg(long)]
    report: Option<PathBuf>,
}

#[tokio::main]
async fn main() -> ExitCode {
    let flags = Flags::parse();
    let settings = SoakSettings {
        duration: Duration::from_secs_f64(flags.minutes * 60.0),
        stacks: flags.stacks,
        resources: flags.resources,
        verbose: true,
    };
    let mut soaking = tokio::spawn(soak(settings));
    let result = tokio::select! {
        result = &mut soaking => result.map_err(|e| e.to_string()),
        () = interrupted("soak") => {
            // Aborting the task drops the cluster, which stops the members.
            soaking.abort();
            let _ = soaking.await;
            Err("interrupted".to_owned())
        }
    };
    let report = match result.and_then(|report| report) {
        Ok(report) => report,
        Err(message) => {
            eprintln!("soak: the harness failed: {message}");
            return ExitCode::from(2);
        }
    };
    println!("{report}");
    if let Some(path) = flags.report {
        let written = serde_json::to_string_pretty(&report)
            .map_err(std::io::Error::from)
            .and_then(|text| fs::write(&path, text + "\n"));
        if let Err(error) = written {
            eprintln!("soak: {}: {error}", path.display());
            return ExitCode::from(2);
        }
    }
    ExitCode::from(u8::from(!report.guilty.is_empty()))
}
