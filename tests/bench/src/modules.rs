//! Measures whether the time to change one module's input depends on the configuration's size.

use std::fs;

use clap::Args;

use super::{
    markdown::{figure, head, row},
    stats::median,
    testbed::{ClusterFlags, Testbed, at_least_one},
};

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
    /// Number of instances in each module, and in the small configuration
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

/// Prints the median time of `anneal apply` on a single member for each size, and their ratio.
///
/// # Errors
///
/// Returns an error if a measurement fails or times out.
pub fn run(flags: &Flags) -> Result<(), String> {
    let host = tempfile::tempdir().map_err(|error| error.to_string())?;
    let variables = vec![("ANNEAL_HOST_DIR".into(), host.path().display().to_string())];
    let testbed = Testbed::with_variables(variables, &ClusterFlags::new(1, flags.time_limit))?;
    let module_size = flags.module_size;
    let stacks = [
        ("small", 1),
        ("large", flags.resources.div_ceil(module_size)),
    ];
    let (root_output, child_output) = if flags.outputs { OUTPUTS } else { ("", "") };
    let apply = |(name, modules): (&str, usize), changes: usize| {
        let source = root_module(modules, changes) + root_output;
        testbed.write_file(&format!("{name}/main.tf"), &source)?;
        let elapsed = testbed.timed_with_wait(&["apply", name, "--yes"])?;
        Ok::<_, String>(elapsed.as_secs_f64() * 1e3)
    };
    let mut first = Vec::new();
    for stack @ (name, _) in stacks {
        let directory = testbed.dir().join(name).join("part");
        fs::create_dir_all(directory).map_err(|error| error.to_string())?;
        let source = child_module(module_size) + child_output;
        testbed.write_file(&format!("{name}/part/main.tf"), &source)?;
        apply(stack, 0)?;
        first.push(apply(stack, 1)?);
    }
    // Alternate between the stacks so that background load affects both equally.
    let mut millis = [Vec::new(), Vec::new()];
    for changes in 2..flags.times + 2 {
        for (samples, stack) in millis.iter_mut().zip(stacks) {
            samples.push(apply(stack, changes)?);
        }
    }
    let columns = [
        "instances",
        "first change, ms",
        "later changes, median ms",
        "ratio",
    ];
    println!("{}", head(&columns));
    for (at, (_, modules)) in stacks.iter().enumerate() {
        let this = median(&millis[at]);
        let ratio = this
            .zip(median(&millis[0]))
            .map(|(this, small)| this / small);
        let (size, first) = (
            (modules * module_size).to_string(),
            figure(Some(first[at]), 1),
        );
        println!("{}", row(&[size, first, figure(this, 1), figure(ratio, 2)]));
    }
    println!(
        "\nEach change updates the {module_size} `terraform_data` instances of one module. Times \
         run from CLI startup until convergence. The first change includes a full plan."
    );
    Ok(())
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
