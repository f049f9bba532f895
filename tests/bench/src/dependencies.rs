//! Measures the slowest log entry while stacks of each shape are created, changed and deleted.

use std::fs;

use clap::{Args, ValueEnum};
use serde_json::{Map, Value, json};

use super::{
    markdown::{figure, head, row},
    modules::Configuration,
    operation::STACK,
    pace::longest_apply,
    shape::{Change, Shape},
    testbed::{ClusterFlags, Testbed, at_least_one, up},
};

/// Number of instances in each module of [`Case::Modules`].
const MODULE_SIZE: usize = 100;

/// Options for `bench dependencies`.
#[derive(Args, Clone, Debug)]
pub struct Flags {
    /// Number of resources
    #[arg(long, default_value_t = 100_000, value_parser = at_least_one())]
    resources: usize,
    /// Shapes to measure
    #[arg(
        long,
        value_delimiter = ',',
        default_value = "source,sink,chain,dag,group,modules,ordered"
    )]
    shapes: Vec<Case>,
    /// Timeout for each operation, in seconds
    #[arg(long, default_value_t = 1_800)]
    time_limit: u64,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum Case {
    /// All resources depend on the first, which is then replaced
    Source,
    /// The last resource depends on all others, which are then replaced
    Sink,
    /// Each resource depends on its predecessor. The change updates one percent
    Chain,
    /// Each resource depends on three random others. The change updates one percent
    Dag,
    /// A resource group, whose members are then all updated
    Group,
    /// Terraform modules with outputs. The change updates one module
    Modules,
    /// Terraform objects that are all replaced with their dependency. A plan orders at most 100,000
    /// actions, so this shape has half as many resources
    Ordered,
}

impl Case {
    /// Writes the first or the changed version of the stack, and returns the command that applies
    /// it.
    fn write(
        self,
        testbed: &Testbed,
        size: usize,
        is_changed: bool,
    ) -> Result<Vec<&'static str>, String> {
        let change = |change| if is_changed { change } else { Change::Nothing };
        let (directory, apply) = (testbed.dir().join(STACK), vec!["apply", STACK, "--yes"]);
        let template = match self {
            Self::Source => replaceable(Shape::Source, size, is_changed),
            Self::Sink => replaceable(Shape::Sink, size, is_changed),
            Self::Chain => Shape::Chain.template(size, change(Change::Percent)),
            Self::Dag => Shape::Dag.template(size, change(Change::Percent)),
            Self::Group => Shape::Group.template(size, change(Change::All)),
            Self::Modules => {
                let configuration = Configuration {
                    modules: size.div_ceil(MODULE_SIZE),
                    module_size: MODULE_SIZE,
                    has_outputs: true,
                };
                configuration.write(&directory, usize::from(is_changed))?;
                return Ok(apply);
            }
            Self::Ordered => {
                fs::create_dir_all(&directory).map_err(|error| error.to_string())?;
                testbed.write_file(&format!("{STACK}/main.tf"), &ordered(size / 2, is_changed))?;
                return Ok(apply);
            }
        };
        testbed.write_file("bench.json", &template)?;
        Ok(up(STACK, "bench.json").into())
    }
}

/// Prints the time of each operation on a single member, and the shape's slowest entry so far.
///
/// # Errors
///
/// Returns an error if a measurement fails or times out.
pub fn run(flags: &Flags) -> Result<(), String> {
    let columns = [
        "shape",
        "operation",
        "seconds",
        "slowest entry so far, ms",
        "its command",
    ];
    println!("{}", head(&columns));
    flags
        .shapes
        .iter()
        .try_for_each(|case| measure(*case, flags))
}

fn measure(case: Case, flags: &Flags) -> Result<(), String> {
    let host = tempfile::tempdir().map_err(|error| error.to_string())?;
    let variables = vec![("ANNEAL_HOST_DIR".into(), host.path().display().to_string())];
    let testbed = Testbed::with_variables(variables, &ClusterFlags::new(1, flags.time_limit))?;
    let run = |operation: &str, args: &[&str]| {
        let seconds = testbed.timed_with_wait(args)?.as_secs_f64();
        let (millis, command) = longest_apply(&testbed.cluster.members[0].log()).unzip();
        let cells = [
            format!("{case:?}").to_lowercase(),
            operation.to_owned(),
            figure(Some(seconds), 1),
            figure(millis, 1),
            command.unwrap_or_default(),
        ];
        println!("{}", row(&cells));
        Ok::<_, String>(())
    };
    run("create", &case.write(&testbed, flags.resources, false)?)?;
    run("change", &case.write(&testbed, flags.resources, true)?)?;
    match case {
        Case::Modules | Case::Ordered => run("delete", &["destroy", STACK, "--yes"]),
        _ => run("delete", &["stack", "delete", STACK]),
    }
}

/// Renders a template whose change gives the resources without dependencies another type. Each of
/// them is deleted before its replacement is created.
fn replaceable(shape: Shape, size: usize, is_changed: bool) -> String {
    let resources = shape.edges(size).enumerate().map(|(n, edges)| {
        let names: Vec<String> = edges.iter().map(|edge| format!("r{edge}")).collect();
        let resource = if names.is_empty() {
            json!({
                "type": if is_changed { "OS::Heat::Value" } else { "OS::Heat::None" },
                "replacement_policy": "delete_first",
                "properties": {"value": 0},
            })
        } else {
            json!({"type": "OS::Heat::None", "depends_on": names})
        };
        (format!("r{n}"), resource)
    });
    let resources: Map<String, Value> = resources.collect();
    json!({"heat_template_version": "2021-04-16", "resources": resources}).to_string()
}

/// Renders a configuration whose change replaces all `size` objects. The plan deletes every old
/// object before it creates a new one.
fn ordered(size: usize, is_changed: bool) -> String {
    let leaves = size.saturating_sub(1);
    format!(
        r#"resource "terraform_data" "hub" {{
  triggers_replace = {is_changed}
}}

resource "terraform_data" "leaf" {{
  count            = {leaves}
  triggers_replace = terraform_data.hub.id
}}
"#
    )
}
