//! Measures whether the cost of adding a member to a group depends on the size of the group.

use std::time::{Duration, Instant};

use clap::{Args, ValueEnum};
use serde_json::{Value, json};

use super::{
    markdown::{figure, head, row},
    testbed::{ClusterFlags, Testbed, at_least_one, up},
    usage::Cost,
};

const MEMBER: &str = "heat_template_version: 2021-04-16
parameters:
  name: {type: string}
resources:
  server: {type: OS::Heat::None, properties: {name: {get_param: name}}}
";

/// Options for `bench groups`.
#[derive(Args, Clone, Debug)]
pub struct Flags {
    /// Number of nested templates in the large group
    #[arg(long, default_value_t = 100_000, value_parser = at_least_one())]
    resources: usize,
    /// Number of nested templates in the small group
    #[arg(long, default_value_t = 20, value_parser = at_least_one())]
    baseline: usize,
    /// Number of members to add to each group with each method (update, patch or signal)
    #[arg(long, default_value_t = 9, value_parser = at_least_one())]
    times: usize,
    /// Kinds of group to measure
    #[arg(long, value_delimiter = ',', default_value = "plain,scaling")]
    kinds: Vec<Kind>,
    #[command(flatten)]
    members: ClusterFlags,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum Kind {
    /// A resource group that no output or other resource references
    Plain,
    /// A resource group whose list of members (`refs`) is used in a stack output
    Listed,
    /// A scaling group with a scaling policy
    Scaling,
    /// A scaling group whose list of members is used in a stack output
    ListedScaling,
}

#[derive(Clone, Copy, Debug)]
enum Method {
    Update,
    Patch,
    Signal,
}

impl Kind {
    fn methods(self) -> &'static [Method] {
        match self {
            Self::Plain | Self::Listed => &[Method::Update, Method::Patch],
            Self::Scaling | Self::ListedScaling => &[Method::Signal],
        }
    }

    fn resources(self, size: usize) -> Value {
        let member = json!({ "type": "member.yaml", "properties": { "name": "n%index%" } });
        match self {
            Self::Plain | Self::Listed => json!({ "group": {
                "type": "OS::Heat::ResourceGroup",
                "properties": { "count": size, "resource_def": member },
            } }),
            Self::Scaling | Self::ListedScaling => json!({
                "group": {
                    "type": "OS::Heat::AutoScalingGroup",
                    "properties": { "min_size": size, "max_size": u32::MAX, "resource": member },
                },
                "grow": { "type": "OS::Heat::ScalingPolicy", "properties": {
                    "auto_scaling_group_id": { "get_resource": "group" },
                    "adjustment_type": "change_in_capacity",
                    "scaling_adjustment": 1,
                } },
            }),
        }
    }

    fn template(self, size: usize) -> String {
        let mut template = json!({ "heat_template_version": "2021-04-16" });
        template["resources"] = self.resources(size);
        if let Self::Listed | Self::ListedScaling = self {
            template["outputs"] = json!({ "ids": { "value": { "get_attr": ["group", "refs"] } } });
        }
        template.to_string()
    }
}

/// Prints the median cost of adding a member to each group, and the ratios between the groups.
///
/// # Errors
///
/// Returns an error if a measurement fails or times out.
pub fn run(flags: &Flags) -> Result<(), String> {
    let costs = Cost::columns(flags.baseline, flags.resources);
    let mut columns = vec!["group", "change"];
    columns.extend(costs.iter().map(String::as_str).chain(["slowest, ms"]));
    println!("{}", head(&columns));
    flags
        .kinds
        .iter()
        .try_for_each(|kind| measure(*kind, flags))?;
    println!(
        "\nEach change adds a nested template to the group. CPU time is that of the members and the \
         CLI together, including the polls after a signal. Wall time runs from CLI startup until \
         the stack has converged. Both are the medians of {} samples.",
        flags.times
    );
    Ok(())
}

fn measure(kind: Kind, flags: &Flags) -> Result<(), String> {
    let testbed = Testbed::start(&flags.members)?;
    testbed.write_file("member.yaml", MEMBER)?;
    let mut stacks = [("small", flags.baseline), ("large", flags.resources)];
    for (name, size) in stacks {
        testbed.write_file("bench.json", &kind.template(size))?;
        testbed.timed_with_wait(&up(name, "bench.json"))?;
    }
    for &method in kind.methods() {
        let mut samples = [Vec::new(), Vec::new()];
        // Alternate between the stacks so that background load affects both equally.
        for _ in 0..flags.times {
            for ((name, size), costs) in stacks.iter_mut().zip(&mut samples) {
                *size += 1;
                let grow = || grow(&testbed, kind, method, name, *size);
                costs.push(Cost::measure(&testbed.cluster.members, grow)?);
                // Verify that the group has grown: `resource show` fails if the new member does not
                // exist.
                let added = format!("group/{}/server", *size - 1);
                testbed.timed(&["resource", "show", name, &added])?;
            }
        }
        let mut cells = vec![
            format!("{kind:?}").to_lowercase(),
            format!("{method:?}").to_lowercase(),
        ];
        cells.extend(Cost::compare(&samples));
        let slowest = samples[1].iter().map(|cost| cost.wall_ms).reduce(f64::max);
        cells.push(figure(slowest, 1));
        println!("{}", row(&cells));
    }
    Ok(())
}

/// Grows the group to `size` members, and returns the time until the stack has converged.
fn grow(
    testbed: &Testbed,
    kind: Kind,
    method: Method,
    stack: &str,
    size: usize,
) -> Result<Duration, String> {
    let (command, document) = match method {
        Method::Update => (up(stack, "bench.json"), kind.template(size)),
        Method::Patch => (
            ["stack", "patch", stack, "-f", "bench.json"],
            json!({ "resources": kind.resources(size) }).to_string(),
        ),
        Method::Signal => return signal(testbed, stack),
    };
    testbed.write_file("bench.json", &document)?;
    testbed.timed_with_wait(&command)
}

fn signal(testbed: &Testbed, stack: &str) -> Result<Duration, String> {
    let show = || testbed.json(&["stack", "show", stack]);
    let (before, start) = (show()?, Instant::now());
    testbed.timed(&["resource", "signal", stack, "grow"])?;
    testbed.poll_until(&format!("{stack} has grown"), start, || {
        let now = show()?;
        Ok((now["revision"] != before["revision"] && now["status"] == "converged").then_some(()))
    })?;
    Ok(start.elapsed())
}
