//! Measures how close engines get to their concurrency and rate limits when calling an external
//! API. A run fails if the API sees more concurrent calls than the limit allows.

mod cpu;
pub mod drift;
mod floor;
mod openstack;
mod simulated;

use std::time::Duration;

use clap::{Args, ValueEnum};

use self::{cpu::CpuTimes, floor::Demand};
use super::{
    markdown::{head, row},
    testbed::{ClusterFlags, Testbed, at_least_one, up},
};

const STACK: &str = "calls";
const TEMPLATE: &str = "calls.json";
/// The default number of concurrent calls to a stack's plugin, all of which run on one engine.
const PLUGIN_CALLS: usize = 10;

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Provider {
    /// `Anneal::Http` and the simulated cloud (2,000 objects by default)
    Http,
    /// A Terraform provider plugin and the simulated cloud (20,000 objects by default)
    Hosted,
    /// The OpenStack types and the fake OpenStack (5,000 objects by default)
    Openstack,
}

/// Options for `bench calls`.
#[derive(Args, Clone, Debug)]
pub struct Flags {
    /// Provider that manages the objects
    #[arg(long, value_enum, default_value_t = Provider::Http)]
    provider: Provider,
    /// Number of objects in the stack
    #[arg(long, value_parser = at_least_one())]
    resources: Option<usize>,
    /// Simulated latency of each cloud call, in milliseconds
    #[arg(long, default_value_t = 100, value_parser = clap::value_parser!(u64).range(1..))]
    pace: u64,
    /// Maximum number of concurrent actions on each member
    #[arg(long, default_value_t = 64, value_parser = at_least_one())]
    capacity: usize,
    #[command(flatten)]
    members: ClusterFlags,
}

impl Flags {
    fn objects(&self) -> usize {
        self.resources.unwrap_or(match self.provider {
            Provider::Http => 2_000,
            Provider::Hosted => 20_000,
            Provider::Openstack => 5_000,
        })
    }

    fn capacity_flag(&self) -> String {
        format!("--capacity={}", self.capacity)
    }

    fn total_capacity(&self) -> usize {
        if self.provider == Provider::Hosted {
            self.capacity.min(PLUGIN_CALLS)
        } else {
            self.capacity * self.members.count()
        }
    }
}

/// Prints a table row for each operation.
///
/// # Errors
///
/// Returns an error if a measurement fails or times out, or if the calls violate a guarantee.
pub fn run(flags: &Flags) -> Result<(), String> {
    println!("{}", head(&Measurement::COLUMNS));
    match flags.provider {
        Provider::Http | Provider::Hosted => simulated::run(flags),
        Provider::Openstack => openstack::run(flags),
    }
}

/// Runs `operation` until the stack converges or is deleted, and returns the duration.
fn run_operation(testbed: &Testbed, operation: &str) -> Result<Duration, String> {
    if operation == "delete" {
        return testbed.timed_with_wait(&["stack", "delete", STACK]);
    }
    // Disable drift checks. Their reads are exempt from the engines' concurrency limit, so the
    // concurrency that the simulated cloud measures could appear to exceed that limit.
    let never = ["--observe-interval", "0"];
    testbed.timed_with_wait(&[&up(STACK, TEMPLATE)[..], &never].concat())
}

struct Measurement {
    operation: &'static str,
    objects: usize,
    calls: usize,
    wall: Duration,
    demand: Demand,
    /// The largest number of concurrent calls that the cloud saw.
    peak: usize,
    cpu: CpuTimes,
}

impl Measurement {
    const COLUMNS: [&str; 9] = [
        "operation",
        "objects",
        "calls",
        "wall s",
        "floor s",
        "floor set by",
        "wall / floor",
        "peak / allowed concurrency",
        "CPU s: members, supervisors, fakes",
    ];

    fn report(&self) -> Result<(), String> {
        let (floor, limit) = self.demand.floor();
        let (peak, allowed, cpu) = (self.peak, self.demand.concurrency, self.cpu);
        let cells = [
            self.operation.to_owned(),
            self.objects.to_string(),
            self.calls.to_string(),
            format!("{:.2}", self.wall.as_secs_f64()),
            format!("{:.2}", floor.as_secs_f64()),
            limit.to_owned(),
            format!("{:.2}", self.wall.div_duration_f64(floor)),
            format!("{peak} / {allowed}"),
            format!(
                "{:.1}, {:.1}, {:.1}",
                cpu.members, cpu.supervisors, cpu.fakes
            ),
        ];
        println!("{}", row(&cells));
        if peak <= allowed {
            Ok(())
        } else {
            Err(format!(
                "{peak} concurrent calls exceed the limit of {allowed}"
            ))
        }
    }
}
