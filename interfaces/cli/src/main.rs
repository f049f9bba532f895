//! Anneal: a convergence engine for infrastructure stacks. The one binary: the command line, `serve`, and the
//! embedded member of `up`.
//!
//! This crate turns arguments into typed calls and answers into text; it decides nothing about stacks.

mod author;
mod call;
mod certificates;
mod cli;
mod command;
mod duration;
mod embedded;
mod encryption_key;
mod exit;
mod follow;
mod habits;
mod interrupt;
mod limits;
mod log;
mod member_error;
mod memory;
mod open_files;
mod output;
mod providers;
mod refusal;
mod run;
mod size;
mod submission;
#[cfg(feature = "openstack")]
mod tenants;
mod tfstate;
mod tls;
mod token;
mod traces;

use std::io::Write as _;
use std::process::ExitCode;

fn main() -> ExitCode {
    open_files::restore();
    // What outlives an engine is this program again, and must not carry the rest of it.
    if let Some(code) = anneal_provider::companion_main().or_else(anneal_terraform::companion_main)
    {
        return code;
    }
    open_files::raise();
    encryption_key::take();
    let code = run::run(std::env::args_os());
    // What is not written by now never will be; whoever read it may be gone.
    let _ = std::io::stdout().flush();
    // Threads of a member may still run: the storage library's destructors must not run under them.
    signal_hook::low_level::exit(i32::from(code))
}
