//! The fleet benchmark. Each scenario starts a fleet of its own, and compares figures with targets.

mod aws;
mod churn;
mod figure;
mod hung;
mod repository;
mod waiting;

use std::{io, panic, path::PathBuf, process::ExitCode, time::Duration};

use clap::{Args, ValueEnum};

use self::figure::Figure;
use crate::{Fleet, Root, Settings};

/// Options of the benchmark.
#[derive(Args, Clone, Debug)]
pub struct Flags {
    /// The `anneal` binary
    #[arg(long)]
    anneal: PathBuf,
    /// The test provider [default: terraform-provider-rehearsal, beside this program]
    #[arg(long)]
    provider: Option<PathBuf>,
    /// Comma-separated list of scenarios
    #[arg(
        long,
        value_delimiter = ',',
        default_value = "waiting,hung,aws,churn,repository,repository-aws"
    )]
    only: Vec<Scenario>,
    /// Number of roots in `churn` and `repository`; `repository-aws` has at most 20
    #[arg(long, default_value_t = 200, value_parser = clap::value_parser!(u16).range(1..))]
    roots: u16,
    /// Number of jobs that run at a time in `churn`, and while stacks are created
    #[arg(long, default_value_t = 8, value_parser = clap::value_parser!(u16).range(1..))]
    runners: u16,
    /// Duration of `churn`
    #[arg(long, default_value_t = 10)]
    minutes: u64,
    /// Seconds without jobs before a cluster counts as at rest
    #[arg(long, default_value_t = 90)]
    rest: u64,
    /// Seed for the random choices of `churn`
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// A filesystem mirror with the AWS provider, for `aws` and `repository-aws`
    #[arg(long)]
    mirror: Option<PathBuf>,
    /// The program `moto_server`, for `aws` and `repository-aws`
    #[arg(long)]
    moto: Option<PathBuf>,
    /// The program `tofu`, for `repository` and `repository-aws`
    #[arg(long)]
    tofu: Option<PathBuf>,
    /// An additional flag of `anneal serve`, as in --serve-flag=--takeover-after=20s
    #[arg(long)]
    serve_flag: Vec<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Scenario {
    /// Plans that wait for their provider at the same time
    Waiting,
    /// Small applies beside the hung plans of another namespace
    Hung,
    /// Plans with the AWS provider at the same time
    Aws,
    /// Random jobs, with a rolling restart and a lost host
    Churn,
    /// `plan --all`, against a single plan and against OpenTofu
    Repository,
    /// `plan --all` against OpenTofu, with the AWS provider
    RepositoryAws,
}

impl Flags {
    fn selects_any(&self, scenarios: &[Scenario]) -> bool {
        scenarios.iter().any(|it| self.only.contains(it))
    }

    fn runners(&self) -> usize {
        self.runners.into()
    }

    fn rest(&self) -> Duration {
        Duration::from_secs(self.rest)
    }
}

impl Scenario {
    fn roots(self, flags: &Flags) -> Vec<Root> {
        match self {
            Self::Waiting => waiting::roots(),
            Self::Hung => hung::roots(),
            Self::Aws => Vec::new(),
            Self::Churn => Root::mixed(flags.roots.into()),
            Self::Repository => repository::roots(flags.roots),
            Self::RepositoryAws => repository::aws_roots(flags),
        }
    }

    fn measure(self, flags: &Flags, mut settings: Settings) -> Vec<Figure> {
        settings.roots = self.roots(flags);
        let fleet = Fleet::start(settings);
        // These scenarios first edit their roots, and then apply them with `--all`.
        if !matches!(self, Self::Repository | Self::RepositoryAws) {
            fleet.apply_all(flags.runners());
        }
        let figures = match self {
            Self::Waiting => waiting::measure(&fleet),
            Self::Hung => hung::measure(&fleet),
            Self::Aws => aws::measure(&fleet, flags),
            Self::Churn => churn::measure(&fleet, flags),
            Self::Repository => repository::measure(&fleet, flags),
            Self::RepositoryAws => repository::measure_aws(&fleet, flags),
        };
        if figures.iter().any(Figure::is_missed) {
            fleet.keep();
        }
        figures
    }
}

/// Runs the selected scenarios, and prints a table for each. Returns a failure if a figure misses
/// its target, or a scenario cannot finish.
///
/// # Errors
///
/// Returns an error if the user is not root, or a scenario lacks a program.
pub fn run(flags: &Flags) -> io::Result<ExitCode> {
    if !rustix::process::geteuid().is_root() {
        return Err(io::Error::other(
            "the benchmark needs root, to switch users",
        ));
    }
    let uses_aws = flags.selects_any(&[Scenario::Aws, Scenario::RepositoryAws]);
    if uses_aws && (flags.mirror.is_none() || flags.moto.is_none()) {
        return Err(io::Error::other(
            "`aws` and `repository-aws` need --mirror and --moto",
        ));
    }
    let uses_tofu = flags.selects_any(&[Scenario::Repository, Scenario::RepositoryAws]);
    if uses_tofu && flags.tofu.is_none() {
        return Err(io::Error::other(
            "`repository` and `repository-aws` need --tofu",
        ));
    }
    let init = std::env::current_exe()?;
    let beside = init.with_file_name("terraform-provider-rehearsal");
    let settings = Settings {
        anneal: flags.anneal.clone(),
        provider: flags.provider.clone().unwrap_or(beside),
        init,
        mirror: flags.mirror.as_ref().map(std::path::absolute).transpose()?,
        flags: flags.serve_flag.clone(),
        ..Settings::default()
    };
    let mut code = ExitCode::SUCCESS;
    for scenario in &flags.only {
        let figures = panic::catch_unwind(|| scenario.measure(flags, settings.clone()));
        let figures = figures.unwrap_or_else(|_| vec![Figure::none("steps that failed", 1)]);
        println!("\n| {scenario:?} | Result | Target |\n|---|---|---|");
        for figure in &figures {
            println!("{figure}");
            if figure.is_missed() {
                code = ExitCode::FAILURE;
            }
        }
    }
    Ok(code)
}
