//! Measures one small change of a Terraform configuration in the ways in which teams make it.

use std::{fmt::Write as _, fs, path::Path, time::Instant};

use clap::{Args, ValueEnum};

use super::{
    markdown::{figure, head, row},
    modules::Configuration,
    stats::median,
    testbed::{ClusterFlags, Testbed, at_least_one},
    usage::{ClusterUsage, Cost},
};

const MODULE_SIZE: usize = 10;
/// How much larger the second stack of the full plans is than the first.
const GROWTH: usize = 10;

/// Options for `bench workflows`.
#[derive(Args, Clone, Debug)]
pub struct Flags {
    /// Number of instances in the large configuration
    #[arg(long, default_value_t = 20_000, value_parser = at_least_one())]
    resources: usize,
    /// Number of instances in the small configuration
    #[arg(long, default_value_t = 20, value_parser = at_least_one())]
    baseline: usize,
    /// The workflows to measure [default: all, and the growth of a full plan]
    #[arg(long, value_delimiter = ',')]
    only: Vec<Workflow>,
    /// Number of changes for each figure
    #[arg(long, default_value_t = 7, value_parser = at_least_one())]
    times: usize,
    /// Timeout for each command, in seconds
    #[arg(long, default_value_t = 1_800)]
    time_limit: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Workflow {
    Apply,
    Saved,
    Review,
    Beside,
    Entry,
}

impl Workflow {
    fn label(self) -> &'static str {
        match self {
            Self::Apply => "one module of ten, `apply --yes`",
            Self::Saved => "the same, as a saved plan",
            Self::Review => "the same, as a review",
            Self::Beside => "one resource beside a `for_each` over a JSON file",
            Self::Entry => "one entry of that file",
        }
    }

    fn has_modules(self) -> bool {
        matches!(self, Self::Apply | Self::Saved | Self::Review)
    }
}

/// A stack, and the number of edits of each of its changing parts.
struct Stack {
    name: String,
    size: usize,
    edits: usize,
    edited_entries: usize,
}

impl Stack {
    fn create(bench: &Bench, workflow: Workflow, size: usize) -> Result<Self, String> {
        let shape = if workflow.has_modules() {
            "modules"
        } else {
            "records"
        };
        let stack = Self {
            name: format!("{shape}{size}"),
            size,
            edits: 0,
            edited_entries: 0,
        };
        stack.write(bench.testbed.dir(), workflow)?;
        let apply = ["apply", &stack.name, "--yes", "--start-empty"];
        bench.testbed.timed_with_wait(&apply)?;
        Ok(stack)
    }

    fn write(&self, root: &Path, workflow: Workflow) -> Result<(), String> {
        let directory = root.join(&self.name);
        if workflow.has_modules() {
            let configuration = Configuration {
                modules: self.size.div_ceil(MODULE_SIZE),
                module_size: MODULE_SIZE,
                has_outputs: true,
            };
            return configuration.write(&directory, self.edits);
        }
        let mut entries = String::new();
        for index in 0..self.size {
            let ttl = if index == 0 { self.edited_entries } else { 300 };
            let _ = write!(entries, ",\n\"host{index}\": {{\"ttl\": {ttl}}}");
        }
        let main = RECORDS.replace("RELEASE", &self.edits.to_string());
        fs::create_dir_all(&directory)
            .and_then(|()| fs::write(directory.join("main.tf"), main))
            .and_then(|()| {
                fs::write(
                    directory.join("records.json"),
                    format!("{{{}}}", &entries[1..]),
                )
            })
            .map_err(|error| format!("{}: {error}", directory.display()))
    }
}

const RECORDS: &str = r#"locals {
  records = jsondecode(file("${path.module}/records.json"))
}

resource "terraform_data" "release" {
  input = RELEASE
}

resource "terraform_data" "record" {
  for_each = local.records
  input    = "${each.key} ${each.value.ttl}"
}
"#;

/// A single member, with the tokens of two operators.
struct Bench {
    testbed: Testbed,
    _host: tempfile::TempDir,
}

impl Bench {
    fn start(flags: &Flags) -> Result<Self, String> {
        let host = tempfile::tempdir().map_err(|error| error.to_string())?;
        let variables = vec![("ANNEAL_HOST_DIR".into(), host.path().display().to_string())];
        let testbed = Testbed::with_variables(variables, &ClusterFlags::new(1, flags.time_limit))?;
        for name in ["author", "approver"] {
            let token = testbed.text(&["token", "create", name, "--role", "operator"])?;
            testbed.write_file(name, &token)?;
        }
        Ok(Self {
            testbed,
            _host: host,
        })
    }

    /// Makes the next change, and measures the commands up to its convergence.
    fn change(&self, stack: &mut Stack, workflow: Workflow) -> Result<Cost, String> {
        let testbed = &self.testbed;
        match workflow {
            Workflow::Entry => stack.edited_entries += 1,
            _ => stack.edits += 1,
        }
        stack.write(testbed.dir(), workflow)?;
        let name = &*stack.name;
        Cost::measure(&testbed.cluster.members, || {
            let start = Instant::now();
            match workflow {
                Workflow::Saved => {
                    testbed.timed(&["plan", name, "--out", "saved"])?;
                    testbed.timed_with_wait(&["apply", "saved", "--yes"])?;
                }
                Workflow::Review => self.review(name)?,
                _ => drop(testbed.timed_with_wait(&["apply", name, "--yes"])?),
            }
            Ok(start.elapsed())
        })
    }

    fn review(&self, name: &str) -> Result<(), String> {
        let testbed = &self.testbed;
        let review = testbed.json(&["plan", name, "--request-review", "--token-file", "author"])?;
        let id = (review["id"].as_str()).ok_or_else(|| format!("no review id in {review}"))?;
        testbed.timed(&["review", "approve", id, "--yes", "--token-file", "approver"])?;
        testbed.timed_with_wait(&["review", "apply", id]).map(drop)
    }
}

/// Prints the median cost of each workflow in a small and a large stack, and the ratios.
///
/// # Errors
///
/// Returns an error if a command fails or times out.
pub fn run(flags: &Flags) -> Result<(), String> {
    let columns = Cost::columns(flags.baseline, flags.resources);
    let columns = ["change"]
        .into_iter()
        .chain(columns.iter().map(String::as_str));
    println!("{}", head(&Vec::from_iter(columns)));
    let selected = Workflow::value_variants().iter().copied();
    let selected =
        Vec::from_iter(selected.filter(|it| flags.only.is_empty() || flags.only.contains(it)));
    for workflows in selected.chunk_by(|a, b| a.has_modules() == b.has_modules()) {
        let bench = Bench::start(flags)?;
        let create = |size| Stack::create(&bench, workflows[0], size);
        let mut stacks = [create(flags.baseline)?, create(flags.resources)?];
        for workflow in workflows {
            let mut samples = [Vec::new(), Vec::new()];
            // Alternate between the stacks so that background load affects both equally.
            for _ in 0..flags.times {
                for (stack, samples) in stacks.iter_mut().zip(&mut samples) {
                    samples.push(bench.change(stack, *workflow)?);
                }
            }
            let label = vec![workflow.label().to_owned()];
            println!("{}", row(&[label, Cost::compare(&samples)].concat()));
        }
    }
    if flags.only.is_empty() {
        compare_full_plans(flags)?;
    }
    Ok(())
}

/// Prints how the CPU time and the member's memory grow with the size of a full plan.
fn compare_full_plans(flags: &Flags) -> Result<(), String> {
    let sizes = [flags.resources.div_ceil(GROWTH), flags.resources];
    let measure = |size| -> Result<[f64; 2], String> {
        let bench = Bench::start(flags)?;
        let (stack, testbed) = (
            Stack::create(&bench, Workflow::Apply, size)?,
            &bench.testbed,
        );
        let plan = || testbed.timed(&["plan", &stack.name, "--refresh"]);
        let costs =
            (0..flags.times).map(|_| Ok(Cost::measure(&testbed.cluster.members, plan)?.cpu_ms));
        let cpu_ms = median(&costs.collect::<Result<Vec<_>, String>>()?).unwrap_or_default();
        Ok([cpu_ms, ClusterUsage::capture(testbed)?.peak_mib()])
    };
    let (small, large) = (measure(sizes[0])?, measure(sizes[1])?);
    let [few, many] = sizes.map(|size| size.to_string());
    println!("\n{}", head(&["full plan", &few, &many, "ratio"]));
    for (at, label) in ["CPU ms", "peak MiB of the member"].into_iter().enumerate() {
        let figures = [small[at], large[at], large[at] / small[at]].map(|it| figure(Some(it), 1));
        println!("{}", row(&[&[label.to_owned()], &figures[..]].concat()));
    }
    Ok(())
}
