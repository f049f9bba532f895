//! Measures whether the cost of changing one module's input depends on the configuration's size.

use std::{fs, path::Path};

use clap::Args;

use super::{
    markdown::{head, row},
    testbed::{ClusterFlags, Testbed, at_least_one, catch_panic},
    usage::Cost,
};

/// Maximum number of restarts for each configuration. Every restart loads the large stack.
const MAX_RESTARTS: usize = 3;

/// The outputs that `--outputs` adds to the root module and to the child module.
const OUTPUTS: (&str, &str) = (
    "output \"ids\" { value = module.part[*].id }\n",
    "output \"id\" { value = terraform_data.item[0].id }\n",
);

/// Options for `bench modules`.
#[derive(Args, Clone, Debug)]
pub struct Flags {
    /// Number of instances in the large configuration, rounded up to whole modules
    #[arg(long, default_value_t = 100_000, value_parser = at_least_one())]
    resources: usize,
    /// Number of instances in the small configuration, rounded up to whole modules
    #[arg(long, default_value_t = 20, value_parser = at_least_one())]
    baseline: usize,
    /// Number of instances in each module
    #[arg(long, default_value_t = 100, value_parser = at_least_one())]
    module_size: usize,
    /// Give each module an `id` output, and list all ids in a root output
    #[arg(long)]
    outputs: bool,
    /// Number of changes to apply to each configuration
    #[arg(long, default_value_t = 7, value_parser = at_least_one())]
    times: usize,
    /// Timeout for each apply, in seconds
    #[arg(long, default_value_t = 1_800)]
    time_limit: u64,
}

/// Prints the median cost of `anneal apply` on a single member for each size, and the ratios.
///
/// # Errors
///
/// Returns an error if a measurement fails or times out.
pub fn run(flags: &Flags) -> Result<(), String> {
    let host = tempfile::tempdir().map_err(|error| error.to_string())?;
    let variables = vec![("ANNEAL_HOST_DIR".into(), host.path().display().to_string())];
    let mut testbed = Testbed::with_variables(variables, &ClusterFlags::new(1, flags.time_limit))?;
    let configurations = [flags.baseline, flags.resources].map(|resources| Configuration {
        modules: resources.div_ceil(flags.module_size),
        module_size: flags.module_size,
        has_outputs: flags.outputs,
    });
    let [small, large] = configurations.map(|shape| shape.modules * shape.module_size);
    let columns = Cost::columns(small, large);
    let columns = ["change"]
        .into_iter()
        .chain(columns.iter().map(String::as_str));
    println!("{}", head(&Vec::from_iter(columns)));
    let mut changes = 0;
    for (label, times, restarts) in [
        ("create", 1, false),
        ("first after the create", 1, false),
        ("later", flags.times, false),
        ("first after a restart", flags.times.min(MAX_RESTARTS), true),
    ] {
        let mut samples = [Vec::new(), Vec::new()];
        for _ in 0..times {
            // Alternate between the stacks so that background load affects both equally.
            for (at, name) in ["small", "large"].into_iter().enumerate() {
                if restarts {
                    restart(&mut testbed)?;
                }
                configurations[at].write(&testbed.dir().join(name), changes)?;
                let apply = || testbed.timed_with_wait(&["apply", name, "--yes"]);
                samples[at].push(Cost::measure(&testbed.cluster.members, apply)?);
            }
            changes += 1;
        }
        println!(
            "{}",
            row(&[vec![label.to_owned()], Cost::compare(&samples)].concat())
        );
    }
    println!(
        "\nEach change updates the {} `terraform_data` instances of one module. CPU time is that \
         of the member and the CLI together, and excludes the restart itself. Wall time runs from \
         CLI startup until convergence.",
        flags.module_size
    );
    Ok(())
}

fn restart(testbed: &mut Testbed) -> Result<(), String> {
    let cluster = &mut testbed.cluster;
    catch_panic(|| {
        cluster.members[0].restart();
        cluster.wait_for_voters(1);
    })
}

/// A root module that calls a module of `terraform_data` instances several times.
#[derive(Clone, Copy)]
pub(super) struct Configuration {
    pub modules: usize,
    pub module_size: usize,
    pub has_outputs: bool,
}

impl Configuration {
    /// Writes the files to `directory`, as they are after `changes` edits.
    pub(super) fn write(self, directory: &Path, changes: usize) -> Result<(), String> {
        let (root_output, child_output) = if self.has_outputs { OUTPUTS } else { ("", "") };
        let root = root_module(self.modules, changes) + root_output;
        let child = child_module(self.module_size) + child_output;
        fs::create_dir_all(directory.join("part"))
            .and_then(|()| fs::write(directory.join("part/main.tf"), child))
            .and_then(|()| fs::write(directory.join("main.tf"), root))
            .map_err(|error| format!("{}: {error}", directory.display()))
    }
}

/// Returns the root module's source after `changes` edits. Each edit increments the `release` input
/// of one child module, in round-robin order.
fn root_module(modules: usize, changes: usize) -> String {
    let (rounds, changed) = (changes / modules, changes % modules);
    format!(
        r#"module "part" {{
  source  = "./part"
  count   = {modules}
  release = {rounds} + (count.index < {changed} ? 1 : 0)
}}
"#
    )
}

fn child_module(size: usize) -> String {
    format!(
        r#"variable "release" {{}}

resource "terraform_data" "item" {{
  count = {size}
  input = "${{var.release}}-${{count.index}}"
}}
"#
    )
}
