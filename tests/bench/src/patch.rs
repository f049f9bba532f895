//! Measures whether the time to patch a single resource depends on the stack size.

use clap::Args;

use super::{
    markdown::{figure, head, row},
    shape::{Change, Shape},
    stats::median,
    testbed::{ClusterFlags, Testbed, at_least_one, up},
};

/// Number of resources in the small baseline stack.
const SMALL_STACK_SIZE: usize = 100;

/// Options for `bench patch`.
#[derive(Args, Clone, Debug)]
pub struct Flags {
    /// Number of resources in the large stack
    #[arg(long, default_value_t = 100_000, value_parser = at_least_one())]
    resources: usize,
    /// Number of patches to apply to each stack
    #[arg(long, default_value_t = 21, value_parser = clap::value_parser!(u32).range(1..))]
    times: u32,
    #[command(flatten)]
    members: ClusterFlags,
}

/// Prints the median patch time for each stack and the ratio between them.
///
/// # Errors
///
/// Returns an error if a measurement fails or times out.
pub fn run(flags: &Flags) -> Result<(), String> {
    let testbed = Testbed::start(&flags.members)?;
    let stacks = [("small", SMALL_STACK_SIZE), ("large", flags.resources)];
    for (name, size) in stacks {
        testbed.write_file("bench.json", &Shape::Flat.template(size, Change::Nothing))?;
        testbed.timed_with_wait(&up(name, "bench.json"))?;
    }
    // Alternate between the stacks so that background load affects both equally.
    let mut millis = [Vec::new(), Vec::new()];
    let mut startup_ms = Vec::new();
    for time in 1..=flags.times {
        testbed.write_file("patch.json", &patch_document(0, time))?;
        startup_ms.push(testbed.timed(&["version"])?.as_secs_f64() * 1e3);
        for (at, (name, _)) in stacks.iter().enumerate() {
            let elapsed = testbed.timed_with_wait(&["stack", "patch", name, "-f", "patch.json"])?;
            millis[at].push(elapsed.as_secs_f64() * 1e3);
        }
    }
    println!(
        "{}",
        head(&["stack size", "single-resource patch, median ms", "ratio"])
    );
    let small = median(&millis[0]);
    for (at, (_, size)) in stacks.iter().enumerate() {
        let this = median(&millis[at]);
        let ratio = this.zip(small).map(|(this, small)| this / small);
        println!(
            "{}",
            row(&[size.to_string(), figure(this, 1), figure(ratio, 2)])
        );
    }
    println!(
        "\nTimes run from CLI startup until `--wait` returns, with {} samples per stack. CLI \
         startup alone accounts for {} ms.",
        flags.times,
        figure(median(&startup_ms), 1)
    );
    Ok(())
}

/// Returns a patch that changes a property of resource number `n`.
pub(super) fn patch_document(n: usize, value: u32) -> String {
    let value = u64::from(value) + 1;
    format!(
        "{{\"resources\": {{\"r{n}\": {{\"type\": \"OS::Heat::None\", \"properties\": {{\"value\": {value}}}}}}}}}"
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn patch_document_changes_resource_value() {
        let read: serde_json::Value = serde_json::from_str(&patch_document(7, 1)).expect("JSON");
        assert_eq!(read["resources"]["r7"]["properties"]["value"], 2);
    }
}
