//! Measures the slowest log entry while a resource with many dependents is replaced, and while all
//! the dependencies of one resource are replaced.

use clap::Args;
use serde_json::{Map, Value, json};

use super::{
    markdown::{figure, head, row},
    operation::STACK,
    pace::peak_latencies,
    shape::Shape,
    testbed::{Testbed, at_least_one},
};

/// Options for `bench dependencies`.
#[derive(Args, Clone, Debug)]
pub struct Flags {
    /// Number of resources
    #[arg(long, default_value_t = 100_000, value_parser = at_least_one())]
    resources: usize,
    /// Timeout for each operation, in seconds
    #[arg(long, default_value_t = 1_800)]
    time_limit: u64,
}

/// Prints the time of each operation on a single member, and the longest apply so far.
///
/// # Errors
///
/// Returns an error if a measurement fails or times out.
pub fn run(flags: &Flags) -> Result<(), String> {
    let columns = ["shape", "operation", "seconds", "longest apply so far, ms"];
    println!("{}", head(&columns));
    for shape in [Shape::Source, Shape::Sink] {
        let testbed = Testbed::with_size(1, flags.time_limit)?;
        let measure = |operation: &str, args: &[&str]| {
            let seconds = testbed.timed_with_wait(args)?.as_secs_f64();
            let longest = peak_latencies(&testbed.cluster).longest_apply_ms;
            let (seconds, longest) = (figure(Some(seconds), 1), figure(longest, 1));
            println!(
                "{}",
                row(&[
                    shape.name().to_owned(),
                    operation.to_owned(),
                    seconds,
                    longest
                ])
            );
            Ok::<_, String>(())
        };
        for (operation, verb, type_name) in [
            ("create", "create", "OS::Heat::None"),
            ("replace dependencies", "update", "OS::Heat::Value"),
        ] {
            testbed.write_file("bench.json", &template(shape, flags.resources, type_name))?;
            measure(operation, &["stack", verb, STACK, "-f", "bench.json"])?;
        }
        measure("delete", &["stack", "delete", STACK])?;
    }
    Ok(())
}

/// Renders a template in which the resources without dependencies have the type `type_name`.
/// Changing that type deletes each of them before creating its replacement.
fn template(shape: Shape, size: usize, type_name: &str) -> String {
    let resources = shape.edges(size).enumerate().map(|(n, edges)| {
        let names: Vec<String> = edges.iter().map(|edge| format!("r{edge}")).collect();
        let resource = if names.is_empty() {
            json!({
                "type": type_name,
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
