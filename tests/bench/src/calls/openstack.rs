//! Servers with their networks, subnets, ports and volumes in the fake OpenStack.

use std::{collections::BTreeMap, time::Duration};

use anneal_openstack_fake::{FakeOpenStack, JournalEntry, Options};
use tokio::runtime::Handle;

use super::{
    Flags, Measurement, TEMPLATE,
    cpu::CpuTimes,
    floor::{Demand, peak_concurrency},
    run_operation,
};
use crate::{
    openstack::{OBJECTS_PER_GROUP, template},
    testbed::Testbed,
};

/// The provider's limit on concurrent writes from an engine to a service.
const WRITES_PER_SERVICE: usize = 8;
/// Number of Neutron objects in each benchmark group: the network, the subnet and the port. Neutron
/// therefore receives more writes than any other service.
const NEUTRON_OBJECTS_PER_GROUP: usize = 3;
/// Number of objects in the longest dependency chain: network, subnet, port and server.
const DEPTH: usize = 4;

pub(super) fn run(flags: &Flags) -> Result<(), String> {
    let latency = Duration::from_millis(flags.pace);
    let options = Options {
        latency,
        ..Options::default()
    };
    let cloud = Handle::current().block_on(FakeOpenStack::start_with(options));
    let cloud = cloud.map_err(|error| format!("failed to start the fake OpenStack: {error}"))?;
    let variables = cloud.env().into_iter();
    let variables = variables.map(|(name, value)| (name.to_owned(), value));
    let capacity = flags.capacity_flag();
    let testbed = Testbed::with_flags(variables.collect(), &flags.members, &[&capacity])?;
    let groups = flags.objects().div_ceil(OBJECTS_PER_GROUP);
    testbed.write_file(TEMPLATE, &template(groups, "tiny", "m1.nano", false))?;
    // These figures determine the shortest possible duration. Count one write call per object, and
    // ignore reads and the time that a server takes to build.
    let engines = Demand {
        actions: groups * OBJECTS_PER_GROUP,
        depth: DEPTH,
        latency,
        concurrency: flags.total_capacity(),
        rate: None,
    };
    let neutron = Demand {
        actions: groups * NEUTRON_OBJECTS_PER_GROUP,
        concurrency: WRITES_PER_SERVICE * flags.members.count(),
        ..engines
    };
    let mut offset = 0;
    let mut requests: BTreeMap<String, usize> = BTreeMap::new();
    for operation in ["create", "delete"] {
        let before = CpuTimes::capture(&testbed, None);
        let wall = run_operation(&testbed, operation)?;
        let cpu = CpuTimes::capture(&testbed, None) - before;
        let calls = cloud.journal().split_off(offset);
        offset += calls.len();
        let is_neutron_write = |it: &&JournalEntry| it.service == "network" && it.method != "GET";
        let writes = calls.iter().filter(is_neutron_write);
        let measurement = Measurement {
            operation,
            objects: engines.actions,
            calls: calls.len(),
            wall,
            demand: std::cmp::max_by_key(engines, neutron, Demand::floor),
            peak: peak_concurrency(writes.map(|call| (call.time, call.time + latency))),
            cpu,
        };
        measurement.report()?;
        for call in calls {
            let kind = format!("{operation}, {} {}", call.service, call.method);
            *requests.entry(kind).or_default() += 1;
        }
    }
    println!("\nThe peak counts writes to Neutron. All requests:\n");
    for (kind, count) in requests {
        println!("- {kind}: {count}");
    }
    Ok(())
}
