//! Measures `plan --downstream`: whether other stacks slow it down, and how it compares with
//! Terragrunt, which plans every unit.

use std::{
    fs,
    path::{self, Path, PathBuf},
    process::Command,
    time::Duration,
};

use clap::Args;

use super::run_timed;
use crate::{
    markdown::{figure, head, row},
    stats::median,
    testbed::{ClusterFlags, Testbed, at_least_one},
    usage::Cost,
};

/// The number of readers of each stack in a tree.
const FAN_OUT: usize = 3;
/// One in this many further stacks reads an output of the changed stack that stays the same.
const BYSTANDER_RATE: usize = 10;

/// Options for `bench downstream`.
#[derive(Args, Clone, Debug)]
pub struct Flags {
    /// Number of stacks in the large cluster
    #[arg(long, default_value_t = 1_000, value_parser = at_least_one())]
    stacks: usize,
    /// Number of readers that the change reaches
    #[arg(long, default_value_t = 10, value_parser = at_least_one())]
    readers: usize,
    /// The directory with `terragrunt` and `tofu`. Without it, Terragrunt is left out
    #[arg(long)]
    tools: Option<PathBuf>,
    /// Number of units for the comparison with Terragrunt
    #[arg(long, default_value_t = 50, value_parser = at_least_one())]
    units: usize,
    /// Number of plans for each figure
    #[arg(long, default_value_t = 5, value_parser = at_least_one())]
    times: usize,
    /// Timeout for each command, in seconds
    #[arg(long, default_value_t = 900)]
    time_limit: u64,
}

/// Stacks of which the first `reached + 1` form a tree that a change of the first runs through.
#[derive(Clone, Copy)]
struct Fleet {
    stacks: usize,
    reached: usize,
}

impl Fleet {
    /// Returns the stack and the output that the stack `index` reads.
    fn source(self, index: usize) -> Option<(usize, &'static str)> {
        match index.checked_sub(self.reached + 1) {
            None => Some((index.checked_sub(1)? / FAN_OUT, "id")),
            Some(further) if further % BYSTANDER_RATE == 0 => Some((0, "constant")),
            Some(_) => Some((index - 1, "id")),
        }
    }

    /// Starts a member, and applies every stack.
    fn apply(self, flags: &Flags, host: &Path) -> Result<Testbed, String> {
        let variables = vec![("ANNEAL_HOST_DIR".into(), host.display().to_string())];
        let testbed = Testbed::with_variables(variables, &ClusterFlags::new(1, flags.time_limit))?;
        for index in 0..self.stacks {
            let text = self.source(index).map_or(unit("1"), |(source, output)| {
                format!(
                    "data \"terraform_remote_state\" \"source\" {{\n backend = \"local\"\n \
                     config = {{ path = \"../unit{source}/terraform.tfstate\" }}\n}}\n{}",
                    unit(&format!(
                        "data.terraform_remote_state.source.outputs.{output}"
                    ))
                )
            });
            let name = format!("unit{index}");
            write(&testbed.dir().join(&name), "main.tf", &text)?;
            testbed.timed_with_wait(&[
                "apply",
                &name,
                "--yes",
                "--start-empty",
                "--observe-interval",
                "0",
            ])?;
        }
        write(&testbed.dir().join("unit0"), "main.tf", &unit("2"))?;
        let plan = testbed.json(&PLAN)?;
        let readers = plan["readers"].as_array().into_iter().flatten();
        match readers
            .filter(|reader| reader["status"] == "changed")
            .count()
        {
            changed if changed == self.reached => Ok(testbed),
            changed => Err(format!(
                "the plan changes {changed} of {} readers",
                self.reached
            )),
        }
    }

    /// Applies the same units with Terragrunt, and changes the first.
    fn apply_terragrunt(self, flags: &Flags, tools: &Path, root: &Path) -> Result<(), String> {
        for index in 0..self.stacks {
            let directory = root.join(format!("unit{index}"));
            write(
                &directory,
                "main.tf",
                &format!("variable \"input\" {{}}\n{}", unit("var.input")),
            )?;
            let settings = self.source(index).map_or(
                "inputs = { input = 1 }\n".to_owned(),
                |(source, output)| {
                    format!(
                        "dependency \"source\" {{\n config_path = \"../unit{source}\"\n}}\n\
                     inputs = {{ input = dependency.source.outputs.{output} }}\n"
                    )
                },
            );
            write(&directory, "terragrunt.hcl", &settings)?;
        }
        run_timed(terragrunt(tools, root, "apply"), flags.timeout())?;
        write(
            &root.join("unit0"),
            "terragrunt.hcl",
            "inputs = { input = 2 }\n",
        )
    }
}

const PLAN: [&str; 3] = ["plan", "unit0", "--downstream"];

impl Flags {
    fn timeout(&self) -> Duration {
        Duration::from_secs(self.time_limit)
    }
}

/// Returns the resources and outputs of a stack. A new `input` replaces its ten resources.
fn unit(input: &str) -> String {
    format!(
        "resource \"terraform_data\" \"item\" {{\n count = 10\n triggers_replace = {input}\n}}\n\
         output \"id\" {{ value = terraform_data.item[0].id }}\noutput \"constant\" {{ value = 1 }}\n"
    )
}

fn write(directory: &Path, name: &str, text: &str) -> Result<(), String> {
    let written =
        fs::create_dir_all(directory).and_then(|()| fs::write(directory.join(name), text));
    written.map_err(|error| format!("{}: {error}", directory.display()))
}

fn terragrunt(tools: &Path, root: &Path, verb: &str) -> Command {
    let mut command = Command::new(tools.join("terragrunt"));
    command.args(["run", "--all", "--non-interactive", verb]);
    command
        .env("TG_TF_PATH", tools.join("tofu"))
        .current_dir(root);
    command
}

fn measure(testbed: &Testbed) -> Result<Cost, String> {
    Cost::measure(&testbed.cluster.members, || testbed.timed(&PLAN))
}

/// Prints the cost of the same downstream plan in a small and a large cluster, and beside
/// Terragrunt.
///
/// # Errors
///
/// Returns an error if a command fails or times out, or if a plan misses a reader.
pub fn run(flags: &Flags) -> Result<(), String> {
    let scratch = tempfile::tempdir().map_err(|error| error.to_string())?;
    let (reached, sizes) = (
        flags.readers,
        [flags.readers + 1, flags.stacks.max(flags.readers + 1)],
    );
    let start = |stacks, host| Fleet { stacks, reached }.apply(flags, &scratch.path().join(host));
    let testbeds = [start(sizes[0], "small")?, start(sizes[1], "large")?];
    let mut samples = [Vec::new(), Vec::new()];
    // Alternate between the clusters so that background load affects both equally.
    for _ in 0..flags.times {
        for (testbed, samples) in testbeds.iter().zip(&mut samples) {
            samples.push(measure(testbed)?);
        }
    }
    drop(testbeds);
    let columns = Cost::columns(sizes[0], sizes[1]);
    let columns = ["readers"]
        .into_iter()
        .chain(columns.iter().map(String::as_str));
    println!("{}", head(&Vec::from_iter(columns)));
    println!(
        "{}",
        row(&[vec![reached.to_string()], Cost::compare(&samples)].concat())
    );
    match &flags.tools {
        Some(tools) => {
            let tools = path::absolute(tools).map_err(|error| error.to_string())?;
            compare_with_terragrunt(flags, &tools, scratch.path())
        }
        None => Ok(()),
    }
}

fn compare_with_terragrunt(flags: &Flags, tools: &Path, scratch: &Path) -> Result<(), String> {
    let columns = [
        "readers reached",
        "Terragrunt, ms",
        "Anneal, ms",
        "wall ratio",
        "CPU ratio",
    ];
    println!("\n{}", head(&columns));
    let (stacks, all) = (flags.units, flags.units - 1);
    for (number, reached) in [flags.readers.min(all), all].into_iter().enumerate() {
        let (fleet, root) = (
            Fleet { stacks, reached },
            scratch.join(format!("units{number}")),
        );
        fleet.apply_terragrunt(flags, tools, &root)?;
        let testbed = fleet.apply(flags, &scratch.join(format!("host{number}")))?;
        let mut samples = [Vec::new(), Vec::new()];
        for _ in 0..flags.times {
            let plan = || run_timed(terragrunt(tools, &root, "plan"), flags.timeout());
            samples[0].push(Cost::measure(&[], plan)?);
            samples[1].push(measure(&testbed)?);
        }
        let medians = |of: fn(&Cost) -> f64| {
            (samples.each_ref())
                .map(|it| median(&Vec::from_iter(it.iter().map(of))).unwrap_or_default())
        };
        let ([peer, own], [peer_cpu, own_cpu]) =
            (medians(|it| it.wall_ms), medians(|it| it.cpu_ms));
        let figures = [
            (peer, 0),
            (own, 0),
            (peer / own, 1),
            (peer_cpu / own_cpu, 1),
        ];
        let figures = figures.map(|(value, decimals)| figure(Some(value), decimals));
        println!(
            "{}",
            row(&[&[format!("{reached} of {all}")], &figures[..]].concat())
        );
    }
    Ok(())
}
