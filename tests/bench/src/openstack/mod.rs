//! Benchmarks creating OpenStack networks, subnets, ports, servers and volumes.
//!
//! The baseline, called the *floor*, is the time that the same API calls take when sent directly.
//! Anneal runs and baseline runs alternate, so that background load affects both equally.

mod floor;
mod timings;

use std::{fs, path::PathBuf};

use clap::Args;
use serde::Serialize;
use serde_json::{Map, Value, json};
use tokio::runtime::Handle;

use super::{
    markdown::{figure, head, row},
    operation::STACK,
    testbed::{ClusterFlags, Testbed, at_least_one, up},
};
use anneal_openstack_fake::ServiceType;
use anneal_test_harness::openstack::OpenStack;
use floor::FloorRun;
use timings::{RunTimings, StepTiming};

/// CIDR of every subnet. Overlap is harmless because each subnet has its own network.
const CIDR: &str = "10.91.0.0/24";
/// Number of objects in each group that the benchmark creates: a network, a subnet, a port, a
/// server and a volume.
pub(super) const OBJECTS_PER_GROUP: usize = 5;
/// Performance target: Anneal's create time should be at most this multiple of the baseline.
const TARGET_RATIO: f64 = 1.2;

/// Options for `bench openstack`.
#[derive(Args, Clone, Debug)]
pub struct Flags {
    /// Number of object groups, each with a network, a subnet, a port, a server and a volume
    #[arg(long, default_value_t = 60, value_parser = at_least_one())]
    groups: usize,
    /// Use the fake OpenStack from the test suite instead of the cloud configured in the
    /// environment
    #[arg(long)]
    fake: bool,
    /// Concurrency levels to try for the baseline, which calls the API directly. The best run is
    /// reported
    #[arg(long, value_delimiter = ',', default_value = "8,16,32", value_parser = at_least_one())]
    at_a_time: Vec<usize>,
    /// Image to use for the servers
    #[arg(long, default_value = "tiny")]
    image: String,
    /// Flavor to use for the servers
    #[arg(long, default_value = "m1.nano")]
    flavor: String,
    #[command(flatten)]
    members: ClusterFlags,
    /// Write all measurements to this file as JSON
    #[arg(long, value_name = "FILE")]
    json: Option<PathBuf>,
}

/// All results of a benchmark run.
#[derive(Debug, Default, Serialize)]
struct OpenStackReport {
    objects: usize,
    members: usize,
    /// Timings of the baseline runs, which call the OpenStack API directly instead of through
    /// Anneal. Has one entry per concurrency level, in order.
    floor: Vec<RunTimings>,
    /// Timings of the Anneal runs. The two kinds of run alternate: `anneal[i]` was measured right
    /// after `floor[i]`.
    anneal: Vec<RunTimings>,
}

/// Prints a table row for each run, followed by the best timings.
///
/// # Errors
///
/// Returns an error if a measurement fails or times out.
pub fn run(flags: &Flags) -> Result<(), String> {
    let runtime = Handle::current();
    let cloud = runtime.block_on(async {
        if flags.fake {
            OpenStack::fake().await
        } else {
            OpenStack::from_environment().await
        }
    })?;
    let image = format!("images?name={}", flags.image);
    let image = runtime.block_on(find_id(
        &cloud,
        &ServiceType::Image,
        &image,
        "images",
        &flags.image,
    ))?;
    let flavor = runtime.block_on(find_id(
        &cloud,
        &ServiceType::Compute,
        "flavors",
        "flavors",
        &flags.flavor,
    ))?;
    let testbed = Testbed::with_variables(cloud.variables.clone(), &flags.members)?;
    let mut report = OpenStackReport {
        objects: flags.groups * OBJECTS_PER_GROUP,
        members: flags.members.count(),
        ..OpenStackReport::default()
    };
    println!(
        "{}",
        head(&[
            "run",
            "create s",
            "change of 1 s",
            "unchanged s",
            "delete s"
        ])
    );
    for &concurrency in &flags.at_a_time {
        let floor = FloorRun {
            cloud: &cloud,
            groups: flags.groups,
            concurrency,
            image: image.clone(),
            flavor: flavor.clone(),
            timeout: testbed.timeout,
        };
        let floor = runtime.block_on(floor.run())?;
        print_run(&format!("floor, concurrency {concurrency}"), &floor);
        report.floor.push(floor);
        let anneal = AnnealRun {
            flags,
            testbed: &testbed,
            cloud: &cloud,
        };
        let anneal = anneal.run()?;
        print_run("anneal", &anneal);
        report.anneal.push(anneal);
    }
    print_best(&report);
    match &flags.json {
        Some(path) => {
            let text = serde_json::to_string_pretty(&report).map_err(|error| error.to_string())?;
            fs::write(path, text + "\n").map_err(|error| format!("{}: {error}", path.display()))
        }
        None => Ok(()),
    }
}

/// Returns the ID of the object called `name`.
async fn find_id(
    cloud: &OpenStack,
    service: &ServiceType,
    path: &str,
    key: &str,
    name: &str,
) -> Result<String, String> {
    let listed = cloud.list(service, path, key).await?;
    let found = listed.iter().find(|object| object["name"] == *name);
    let id = found.and_then(|object| object["id"].as_str());
    id.map(str::to_owned)
        .ok_or_else(|| format!("{name} was not found among the cloud's {key}"))
}

/// A benchmark run that manages the objects through Anneal.
struct AnnealRun<'a> {
    flags: &'a Flags,
    testbed: &'a Testbed,
    cloud: &'a OpenStack,
}

impl AnnealRun<'_> {
    /// Creates the stack, changes one object, resubmits the same template, and deletes the stack.
    /// Attempts the deletion even if a step fails.
    fn run(&self) -> Result<RunTimings, String> {
        let steps = self.steps();
        if steps.is_err() {
            let wait = format!("--wait={}s", self.testbed.timeout.as_secs());
            let deleted = self
                .testbed
                .cluster
                .anneal()
                .run(&["stack", "delete", STACK, &wait]);
            if deleted.code != 0 {
                eprintln!(
                    "bench: failed to delete stack {STACK}, so its objects may still exist: {}",
                    deleted.err
                );
            }
        }
        steps
    }

    fn steps(&self) -> Result<RunTimings, String> {
        let submit = |changed| {
            self.testbed
                .write_file("bench.json", &self.template(changed))?;
            // Disable background drift checks. Otherwise their API calls would be counted as part
            // of the create, update or delete being measured.
            let never = ["--observe-interval", "0"];
            self.timed(&[&up(STACK, "bench.json")[..], &never].concat())
        };
        Ok(RunTimings {
            create: submit(false)?,
            change: submit(true)?,
            unchanged: Some(submit(true)?),
            delete: self.timed(&["stack", "delete", STACK])?,
        })
    }

    fn timed(&self, args: &[&str]) -> Result<StepTiming, String> {
        let before = self.calls();
        let timing = self.testbed.timed_with_wait(args)?;
        let calls = self
            .calls()
            .zip(before)
            .map(|(after, before)| after - before);
        Ok(StepTiming {
            seconds: timing.as_secs_f64(),
            calls,
        })
    }

    /// Returns the number of API calls so far, counted from the fake cloud's journal if available
    /// and from the members' logs otherwise. Returns `None` if the members do not log their calls.
    fn calls(&self) -> Option<usize> {
        if let Some(fake) = &self.cloud.fake {
            return Some(fake.journal().len());
        }
        let members = self.testbed.cluster.members.iter();
        let logged = members.map(|member| member.log().matches(LOGGED_CALL).count());
        Some(logged.sum()).filter(|calls| *calls > 0)
    }

    fn template(&self, changed: bool) -> String {
        let flags = self.flags;
        template(flags.groups, &flags.image, &flags.flavor, changed)
    }
}

/// Returns a template with `groups` sets of a network, a subnet, a port, a server and a volume. If
/// `changed` is set, a port is renamed.
pub(super) fn template(groups: usize, image: &str, flavor: &str, changed: bool) -> String {
    let mut resources = Map::new();
    let mut add = |name: String, kind: &str, properties: Value| {
        let resource = json!({ "type": format!("OS::{kind}"), "properties": properties });
        resources.insert(name, resource);
    };
    for number in 0..groups {
        let of = |kind_name: &str| json!({ "get_resource": format!("{kind_name}{number}") });
        let name = |kind_name: &str| format!("{kind_name}{number}");
        let subnet = json!({ "network": of("network"), "cidr": CIDR });
        let mut port =
            json!({ "network": of("network"), "fixed_ips": [{ "subnet": of("subnet") }] });
        if changed && number == 0 {
            port["name"] = "anneal-bench-changed".into();
        }
        let server = json!({
            "image": image, "flavor": flavor, "networks": [{ "port": of("port") }],
        });
        add(name("network"), "Neutron::Net", json!({}));
        add(name("subnet"), "Neutron::Subnet", subnet);
        add(name("port"), "Neutron::Port", port);
        add(name("server"), "Nova::Server", server);
        add(name("volume"), "Cinder::Volume", json!({ "size": 1 }));
    }
    json!({ "heat_template_version": "2021-04-16", "resources": resources }).to_string()
}

/// Message that the OpenStack client library logs for each API call.
const LOGGED_CALL: &str = "Sending request";

fn print_run(label: &str, steps: &RunTimings) {
    let seconds = steps
        .named_steps()
        .map(|(_, timing)| figure(timing.map(|timing| timing.seconds), 2));
    println!("{}", row(&[&[label.to_owned()][..], &seconds].concat()));
}

fn print_best(report: &OpenStackReport) {
    let (Some(anneal), Some(floor)) = (
        RunTimings::best(&report.anneal),
        RunTimings::best(&report.floor),
    ) else {
        return;
    };
    println!(
        "\nBest time for each step:\n\n{}",
        head(&[
            "operation",
            "objects",
            "anneal s",
            "floor s",
            "anneal / floor",
            "anneal's calls per object",
            "floor's calls per object",
        ])
    );
    for ((operation, anneal), (_, floor)) in
        anneal.named_steps().into_iter().zip(floor.named_steps())
    {
        let objects = match operation {
            "create" | "delete" => report.objects,
            "change of 1" => 1,
            _ => 0,
        };
        let calls_per_object = |timing: Option<StepTiming>| {
            let calls = timing?.calls? as f64;
            Some(calls / objects.max(1) as f64)
        };
        let ratio = anneal
            .zip(floor)
            .map(|(anneal, floor)| anneal.seconds / floor.seconds);
        println!(
            "{}",
            row(&[
                operation.to_owned(),
                objects.to_string(),
                figure(anneal.map(|timing| timing.seconds), 2),
                figure(floor.map(|timing| timing.seconds), 2),
                figure(ratio, 2),
                figure(calls_per_object(anneal), 2),
                figure(calls_per_object(floor), 2),
            ])
        );
    }
    let ratio = anneal.create.seconds / floor.create.seconds;
    let outcome = if ratio <= TARGET_RATIO {
        "held"
    } else {
        "missed"
    };
    println!(
        "\nTarget of at most {TARGET_RATIO} times the floor for a create: {outcome} (ratio \
     {ratio:.2})."
    );
    if let Some(calls) = anneal.unchanged.and_then(|timing| timing.calls) {
        let outcome = if calls == 0 { "held" } else { "missed" };
        println!("Target of no API calls for an unchanged update: {outcome} ({calls} calls).");
    }
}
