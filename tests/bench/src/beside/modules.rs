//! Compares the CPU time of OpenTofu and of Anneal on the same configuration of modules with
//! outputs.

use std::{
    path::{self, Path, PathBuf},
    process::Command,
    time::Duration,
};

use anneal_test_harness::{Anneal, MemberProcess};
use clap::Args;

use super::{OPERATIONS, peer_command, run_timed};
use crate::{
    markdown::{figure, head, row},
    modules::Configuration,
    stats::median,
    testbed::{ClusterFlags, Testbed, at_least_one},
    usage::Cost,
};

/// Options for `bench beside-modules`.
#[derive(Args, Clone, Debug)]
pub struct Flags {
    /// The OpenTofu program: a path, or a name on PATH
    #[arg(long, default_value = "tofu")]
    tofu: PathBuf,
    /// Number of modules
    #[arg(long, default_value_t = 100, value_parser = at_least_one())]
    modules: usize,
    /// Number of instances in each module
    #[arg(long, default_value_t = 10, value_parser = at_least_one())]
    module_size: usize,
    /// Number of times that each tool creates, changes and destroys the configuration
    #[arg(long, default_value_t = 3, value_parser = at_least_one())]
    times: usize,
    /// Timeout for each command, in seconds
    #[arg(long, default_value_t = 900)]
    time_limit: u64,
}

/// The CPU time of each of the [`OPERATIONS`], in milliseconds.
type Round = [f64; 4];

/// Prints the median CPU time of each tool, and how many times Anneal's CPU time OpenTofu needs.
///
/// # Errors
///
/// Returns an error if a command fails or times out.
pub fn run(flags: &Flags) -> Result<(), String> {
    let scratch = tempfile::tempdir().map_err(|error| error.to_string())?;
    let host = scratch.path().join("host").display().to_string();
    let variables = vec![("ANNEAL_HOST_DIR".to_owned(), host)];
    let members = ClusterFlags::new(1, flags.time_limit);
    let cluster = Testbed::with_variables(variables.clone(), &members)?.cluster;
    // The commands run in other directories.
    let tofu = match flags.tofu.components().count() {
        1 => flags.tofu.clone(),
        _ => path::absolute(&flags.tofu).map_err(|error| error.to_string())?,
    };
    let mut rounds = [Vec::new(), Vec::new(), Vec::new()];
    // Alternate between the tools so that background load affects all equally.
    for number in 0..flags.times {
        let [peer, remote, local] =
            ["tofu", "member", "local"].map(|name| scratch.path().join(format!("{name}{number}")));
        flags.configuration().write(&peer, 0)?;
        run_timed(peer_command(&tofu, &peer, &["init"]), flags.timeout())?;
        let command = |verb: &str| peer_command(&tofu, &peer, &[verb, "-auto-approve"]);
        rounds[0].push(measure(flags, &peer, &[], command)?);

        let anneal = Anneal::against(&cluster.endpoints(), &remote);
        let command = |verb: &str| anneal.command(&[verb, "--yes"]);
        rounds[1].push(measure(flags, &remote, &cluster.members, command)?);

        let anneal = Anneal::in_dir(&local).with_variables(variables.clone());
        let command = |verb: &str| anneal.command(&[verb, "--yes"]);
        rounds[2].push(measure(flags, &local, &[], command)?);
    }
    print(&rounds);
    println!(
        "\nThe configuration has {} modules of {} `terraform_data` instances, and the update \
         changes the input of one module. CPU time is that of the CLI and the member together, \
         and the median of {} runs. A ratio is OpenTofu's CPU time divided by Anneal's.",
        flags.modules, flags.module_size, flags.times
    );
    Ok(())
}

impl Flags {
    fn configuration(&self) -> Configuration {
        Configuration {
            modules: self.modules,
            module_size: self.module_size,
            has_outputs: true,
        }
    }

    fn timeout(&self) -> Duration {
        Duration::from_secs(self.time_limit)
    }
}

/// Runs the [`OPERATIONS`] in `directory`. `command` builds the tool's `apply` or `destroy`.
fn measure(
    flags: &Flags,
    directory: &Path,
    members: &[MemberProcess],
    command: impl Fn(&str) -> Command,
) -> Result<Round, String> {
    let step = |verb, changes| {
        flags.configuration().write(directory, changes)?;
        let cost = Cost::measure(members, || run_timed(command(verb), flags.timeout()));
        cost.map(|cost| cost.cpu_ms)
    };
    Ok([
        step("apply", 0)?,
        step("apply", 1)?,
        step("apply", 1)?,
        step("destroy", 1)?,
    ])
}

fn print(rounds: &[Vec<Round>; 3]) {
    let [tofu, member, local] = rounds.each_ref().map(|rounds| -> Round {
        std::array::from_fn(|operation| {
            let samples = Vec::from_iter(rounds.iter().map(|round| round[operation]));
            median(&samples).unwrap_or_default()
        })
    });
    let ratios = |anneal: Round| std::array::from_fn(|at| tofu[at] / anneal[at]);
    println!("{}", head(&[&[""], &OPERATIONS[..]].concat()));
    for (label, figures, decimals) in [
        ("OpenTofu, CPU ms", tofu, 0),
        ("running member, CPU ms", member, 0),
        ("local state, CPU ms", local, 0),
        ("running member, ratio", ratios(member), 1),
        ("local state, ratio", ratios(local), 1),
    ] {
        let mut cells = vec![label.to_owned()];
        cells.extend(figures.map(|value| figure(Some(value), decimals)));
        println!("{}", row(&cells));
    }
}
