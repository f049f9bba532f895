//! Runs the long tests on separate hosts, and the helper processes of those hosts.

use std::{ffi::OsString, io, process::Command};

use anneal_test_harness::hosts::{
    Fault, Programs, rolling_restart, run_chaos, run_init, run_script,
};
use clap::{Parser, ValueEnum as _};

#[derive(Parser)]
#[command(about = "Test Terraform configurations on separate hosts")]
enum Task {
    /// Make hosts fail during calls, and check the cloud's journal.
    Chaos {
        /// Seed for all random choices.
        #[arg(long, default_value_t = 1)]
        seed: u64,
        /// Number of times that each fault is injected.
        #[arg(long, default_value_t = 1)]
        rounds: usize,
        /// Number of stacks, each with its own client.
        #[arg(long, default_value_t = 3)]
        stacks: usize,
        /// Comma-separated list of faults to inject. Defaults to all faults.
        #[arg(long, value_delimiter = ',')]
        only: Vec<Fault>,
    },
    /// Restart all three hosts during applies, and check that the plans are spread.
    RollingRestart {
        /// Number of stacks, each of which is applied three times.
        #[arg(long, default_value_t = 10)]
        stacks: usize,
    },
    /// Run a member as the first process of a host.
    #[command(hide = true)]
    Init {
        program: OsString,
        arguments: Vec<OsString>,
    },
    /// Make the call of a provisioner.
    #[command(hide = true)]
    Script {
        stack: String,
        action: String,
        id: String,
    },
}

fn main() -> io::Result<()> {
    let hosts = std::env::current_exe()?;
    let programs = Programs {
        hosts: &hosts,
        provider: &hosts.with_file_name("terraform-provider-rehearsal"),
    };
    match Task::parse() {
        Task::Chaos {
            seed,
            rounds,
            stacks,
            mut only,
        } => {
            if only.is_empty() {
                only = Fault::value_variants().to_vec();
            }
            run_chaos(programs, seed, stacks, &only.repeat(rounds));
            println!("seed {seed} passed");
        }
        Task::RollingRestart { stacks } => {
            let plans = rolling_restart(programs, stacks);
            println!("{} applies passed; plans by host: {plans:?}", stacks * 3);
            let total: usize = plans.values().sum();
            let is_spread = plans.values().all(|count| count * 2 <= total);
            assert!(is_spread, "a member ran more than half of the plans");
        }
        Task::Init { program, arguments } => run_init(Command::new(program).args(arguments))?,
        Task::Script { stack, action, id } => run_script(&stack, &action, &id)?,
    }
    Ok(())
}
