//! Runs the fleet benchmark, and the first process of each of its hosts.

use std::{
    ffi::OsString,
    io,
    process::{Command, ExitCode},
};

use anneal_test_fleet::bench::{self, Flags};
use anneal_test_harness::hosts::run_init;
use clap::Parser;

#[derive(Parser)]
#[command(about = "Measure a cluster that serves the CI jobs of many roots")]
enum Task {
    /// Run the scenarios, and exit with code 1 if a figure misses its target. Needs root.
    Bench(Flags),
    /// Run a member as the first process of a host.
    #[command(hide = true)]
    Init {
        program: OsString,
        arguments: Vec<OsString>,
    },
}

fn main() -> io::Result<ExitCode> {
    match Task::parse() {
        Task::Bench(flags) => bench::run(&flags),
        Task::Init { program, arguments } => {
            run_init(Command::new(program).args(arguments)).map(|()| ExitCode::SUCCESS)
        }
    }
}
