//! Benchmark runner. Exits with 0 if all measurements completed. Otherwise prints the error to
//! stderr and exits with 1.

use std::process::ExitCode;

use anneal_bench::{
    beside, browser, calls, compare, curves, dependencies, groups, heat, idle, interrupt, modules,
    openstack, patch, profile, reaction, restart, secure, table, teams, workflows,
};
use anneal_test_harness::interrupted;
use clap::{Parser, Subcommand};

#[derive(Parser)]
#[command(
    about = "Benchmark convergence on a local cluster and print the results as Markdown",
    args_conflicts_with_subcommands = true
)]
struct Cli {
    #[command(subcommand)]
    command: Option<Command>,
    #[command(flatten)]
    table: table::Flags,
}

#[derive(Subcommand)]
enum Command {
    /// Measure four graph shapes on one and three members (the default)
    Table(table::Flags),
    /// Compare wall time, CPU time and memory with those of a released build
    Compare(compare::Flags),
    /// Measure every operation by shape and size, with growth exponents and a plot
    Curves(curves::Flags),
    /// Measure change latency and the slowdown of small stacks while a large stack converges
    Reaction(reaction::Flags),
    /// Measure the small applies of one team while another team works against its limits
    Teams(teams::Flags),
    /// Compare a single-resource patch in a large and a small stack
    Patch(patch::Flags),
    /// Compare adding a member to a large and a small group of nested templates
    Groups(groups::Flags),
    /// Compare changing one module's input in a large and a small Terraform configuration
    Modules(modules::Flags),
    /// Compare a saved plan, a review and an edit beside a `for_each` in a large and a small
    /// configuration
    Workflows(workflows::Flags),
    /// Measure the slowest log entry while stacks of each shape are created, changed and deleted
    Dependencies(dependencies::Flags),
    /// Measure recovery time after members are killed or restarted
    Restart(restart::Flags),
    /// Measure the overhead of TLS and encryption
    Secure(secure::Flags),
    /// Measure the overhead of settled resources on an idle cluster
    Idle(idle::Flags),
    /// Break down the CPU time of a create by stage (requires `perf`)
    Profile(profile::Flags),
    /// Measure the Heat REST API: creating and listing many small stacks, and querying a large
    /// stack
    Heat(heat::Flags),
    /// Measure the web UI for a large stack during and after convergence (requires Chromium and
    /// chromedriver)
    Browser(browser::Flags),
    /// Measure how close engines get to their concurrency limit when calling an external API
    Calls(calls::Flags),
    /// Measure the CPU time of background drift checks
    Drift(calls::drift::Flags),
    /// Compare with Terraform or OpenTofu on identical graphs
    Beside(beside::Flags),
    /// Compare CPU time with OpenTofu's on modules with outputs, with a member and with local state
    BesideModules(beside::modules::Flags),
    /// Compare a downstream plan among few and many stacks, and with Terragrunt
    Downstream(beside::downstream::Flags),
    /// Compare with direct API calls on an OpenStack cloud
    Openstack(openstack::Flags),
}

fn run(cli: Cli) -> Result<(), String> {
    match cli.command.unwrap_or(Command::Table(cli.table)) {
        Command::Table(flags) => table::run(&flags),
        Command::Compare(flags) => compare::run(&flags),
        Command::Curves(flags) => curves::run(&flags),
        Command::Reaction(flags) => reaction::run(&flags),
        Command::Teams(flags) => teams::run(&flags),
        Command::Patch(flags) => patch::run(&flags),
        Command::Groups(flags) => groups::run(&flags),
        Command::Modules(flags) => modules::run(&flags),
        Command::Workflows(flags) => workflows::run(&flags),
        Command::Dependencies(flags) => dependencies::run(&flags),
        Command::Restart(flags) => restart::run(&flags),
        Command::Secure(flags) => secure::run(&flags),
        Command::Idle(flags) => idle::run(&flags),
        Command::Profile(flags) => profile::run(&flags),
        Command::Heat(flags) => heat::run(&flags),
        Command::Browser(flags) => browser::run(&flags),
        Command::Calls(flags) => calls::run(&flags),
        Command::Drift(flags) => calls::drift::run(&flags),
        Command::Beside(flags) => beside::run(&flags),
        Command::Downstream(flags) => beside::downstream::run(&flags),
        Command::BesideModules(flags) => beside::modules::run(&flags),
        Command::Openstack(flags) => openstack::run(&flags),
    }
}

#[tokio::main]
async fn main() -> ExitCode {
    let cli = Cli::parse();
    let mut measuring = tokio::task::spawn_blocking(|| run(cli));
    let result = tokio::select! {
        result = &mut measuring => result,
        () = interrupted("bench") => {
            // Let the benchmark unwind, which stops the members and removes their directories.
            interrupt();
            measuring.await
        }
    };
    match result
        .map_err(|error| format!("the harness failed: {error}"))
        .and_then(|result| result)
    {
        Ok(()) => ExitCode::SUCCESS,
        Err(message) => {
            eprintln!("bench: {message}");
            ExitCode::FAILURE
        }
    }
}
