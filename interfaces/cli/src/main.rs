//! The `anneal` binary: the CLI, the `serve` command and the embedded member of Anneal, a
//! convergence engine for infrastructure stacks.
//!
//! This crate converts arguments into API requests and responses into text. All decisions about
//! stacks are taken in other crates.

mod author;
mod cli;
mod client_error;
mod command;
mod confirm;
mod context;
mod embedded;
mod encryption_key;
mod follow;
mod interrupt;
mod limits;
mod member_error;
#[cfg(feature = "jemalloc")]
mod memory;
mod open_files;
mod providers;
mod run;
mod sign_on;
mod size;
mod submission;
mod suggestions;
#[cfg(feature = "openstack")]
mod tenants;
mod terraform_arguments;
mod tls;
mod token;
mod traces;

use std::io::Write as _;
use std::process::ExitCode;

use anneal_output::{self as output, address, duration, exit, log};

fn main() -> ExitCode {
    open_files::restore();
    // Providers run this binary again to start helper processes (companions) that outlive the
    // engine. If this process is such a helper, run the helper instead of the CLI.
    if let Some(code) = anneal_provider::companion_main().or_else(anneal_terraform::companion_main)
    {
        return code;
    }
    open_files::raise();
    encryption_key::take();
    let code = run::run(std::env::args_os());
    // Ignore flush errors: the reader may already have closed the pipe.
    let _ = std::io::stdout().flush();
    // A normal exit would run RocksDB's static destructors while other threads may still be using
    // the database. Exit without running them.
    signal_hook::low_level::exit(i32::from(code))
}
