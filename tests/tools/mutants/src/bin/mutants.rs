//! Mutation test runner.
//!
//! Exit codes: 0 if every mutant was caught and the unmodified code passed, 1 otherwise, 2 if the
//! harness failed.

use std::{fs, io, path::PathBuf, process::ExitCode};

use anneal_test_mutants::{self as mutants, MutationSettings, workspace};
use clap::Parser;
use tokio::signal::unix::{SignalKind, signal};

#[derive(Parser)]
#[command(about = "Inject known bugs into the code and check that the tests catch them")]
struct Flags {
    /// Run only the mutants whose names contain one of these strings.
    #[arg(long, value_delimiter = ',')]
    only: Vec<String>,
    /// Directory in which to patch and build a copy of the source tree. Reused by later runs.
    #[arg(long)]
    directory: PathBuf,
    /// Write the report to this file as JSON.
    #[arg(long)]
    report: Option<PathBuf>,
}

async fn run_mutants(flags: &Flags) -> io::Result<bool> {
    let mut mutants = mutants::all(&workspace().join("tests/tools/mutants/patches"))?;
    let is_selected = |name: &str| flags.only.iter().any(|part| name.contains(part));
    mutants.retain(|mutant| flags.only.is_empty() || is_selected(&mutant.name));
    let settings = MutationSettings {
        from: workspace(),
        directory: flags.directory.clone(),
        mutants,
    };
    let report = mutants::run(&settings).await?;
    if let Some(path) = &flags.report {
        fs::write(path, serde_json::to_string_pretty(&report)? + "\n")?;
    }
    Ok(report.is_pass())
}

async fn interrupted() -> io::Result<()> {
    let mut terminate = signal(SignalKind::terminate())?;
    tokio::select! {
        _ = terminate.recv() => Ok(()),
        result = tokio::signal::ctrl_c() => result,
    }
}

#[tokio::main]
async fn main() -> ExitCode {
    let flags = Flags::parse();
    // Dropping the unfinished future kills the processes that it started.
    let result = tokio::select! {
        result = run_mutants(&flags) => result,
        result = interrupted() => {
            result.and_then(|()| Err(io::Error::other("interrupted")))
        }
    };
    match result {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::FAILURE,
        Err(error) => {
            eprintln!("mutants: the harness failed: {error}");
            ExitCode::from(2)
        }
    }
}
