//! Benchmarks a stack with several dependency layers against the simulated cloud, which records the
//! start and end time of every request.

use std::{collections::BTreeMap, time::Duration};

use anneal_test_chaos::{
    chaos::content::{CloudConfig, CloudProtocol, Content, Item, template},
    checker::{Call, calls, duplicate_creates, out_of_order},
};
use anneal_test_harness::{
    Plugins,
    cloud::{Behaviour, CloudProcess, Record},
};
use tokio::runtime::Handle;

use super::{
    Flags, Measurement, Provider, STACK, TEMPLATE,
    cpu::CpuTimes,
    floor::{Demand, peak_concurrency},
    run_operation,
};
use crate::testbed::{ClusterFlags, Testbed};

/// Number of dependency layers. Each object references an object in the previous layer.
const LAYERS: usize = 5;
/// The benchmark's update step changes only every `CHANGE_STRIDE`th dependency chain of the stack.
const CHANGE_STRIDE: usize = 10;

/// A cluster and the simulated cloud.
pub(super) struct CloudTestbed {
    pub(super) testbed: Testbed,
    pub(super) cloud: CloudProcess,
    /// The test provider's plugin installation. `None` if the objects are `Anneal::Http` resources,
    /// which need no plugin.
    plugins: Option<Plugins>,
}

impl CloudTestbed {
    pub(super) fn start(
        members: &ClusterFlags,
        serve_flags: &[&str],
        is_hosted: bool,
    ) -> Result<Self, String> {
        let plugins = is_hosted.then(|| Plugins::with(anneal_test_harness::provider()));
        let plugins = plugins.transpose().map_err(|error| error.to_string())?;
        let variables = plugins.as_ref().map(Plugins::variables).unwrap_or_default();
        let testbed = Testbed::with_flags(variables, members, serve_flags)?;
        let binary = anneal_test_harness::binary().with_file_name("cloud");
        let cloud = CloudProcess::start(&binary, testbed.dir(), "127.0.0.1")?;
        Ok(Self {
            testbed,
            cloud,
            plugins,
        })
    }

    pub(super) fn set_latency(&self, pace_ms: u64) -> Result<(), String> {
        let behaviour = Behaviour {
            pace_ms,
            ..Behaviour::reliable()
        };
        Handle::current().block_on(self.cloud.set_behaviour(&behaviour))
    }

    pub(super) fn write_template(&self, objects: usize, version: u64) -> Result<(), String> {
        let config = CloudConfig {
            url: self.cloud.url().to_owned(),
            has_provider: self.plugins.is_some(),
        };
        let protocol = if config.has_provider {
            CloudProtocol::Hosted
        } else {
            CloudProtocol::Fenced
        };
        let source = template(&content(objects, version, protocol), STACK, &config);
        self.testbed.write_file(TEMPLATE, &source)
    }

    pub(super) fn cpu_times(&self) -> CpuTimes {
        let mut variables = self.plugins.iter().flat_map(Plugins::variables);
        let host_dir = variables.find(|(name, _)| name == "ANNEAL_HOST_DIR");
        CpuTimes::capture(&self.testbed, host_dir.map(|(_, dir)| dir).as_deref())
    }

    /// Returns the maximum calls per second for the benchmarked resource type. Only `Anneal::Http`
    /// can have a limit; types from Terraform plugins have none.
    fn rate_limit(&self) -> Result<Option<usize>, String> {
        if self.plugins.is_some() {
            return Ok(None);
        }
        let schema = self.testbed.json(&["provider", "schema", "Anneal::Http"])?;
        let rate = schema["limits"]["max_calls_per_second"].as_u64();
        Ok(rate.and_then(|rate| usize::try_from(rate).ok()))
    }
}

pub(super) fn run(flags: &Flags) -> Result<(), String> {
    let is_hosted = flags.provider == Provider::Hosted;
    let setup = CloudTestbed::start(&flags.members, &[&flags.capacity_flag()], is_hosted)?;
    setup.set_latency(flags.pace)?;
    let (objects, rate) = (flags.objects(), setup.rate_limit()?);
    let changed = (0..objects).filter(|at| is_changed(*at, objects)).count();
    // Each step is `(operation, actions, calls per action)`. An update through a Terraform plugin
    // takes two calls, because the object is read first.
    let steps = [
        ("create", objects, 1),
        ("update", changed, 1 + u64::from(is_hosted)),
        ("delete", objects, 1),
    ];
    let mut journal = Vec::new();
    for (version, (operation, actions, calls_per_action)) in (0..).zip(steps) {
        if operation != "delete" {
            setup.write_template(objects, version)?;
        }
        let before = setup.cpu_times();
        let wall = run_operation(&setup.testbed, operation)?;
        let cpu = setup.cpu_times() - before;
        let offset = journal.len();
        journal = setup.cloud.journal()?;
        let calls = calls(&journal[offset..]);
        let interval = |call: &Call| Some((call.in_us, call.out_us?));
        let demand = Demand {
            actions,
            depth: objects.div_ceil(chains(objects)),
            latency: Duration::from_millis(flags.pace * calls_per_action),
            concurrency: flags.total_capacity(),
            rate,
        };
        let measurement = Measurement {
            operation,
            objects: actions,
            calls: calls.len(),
            wall,
            demand,
            peak: peak_concurrency(calls.values().filter_map(interval)),
            cpu,
        };
        measurement.report()?;
    }
    check_journal(journal, objects)
}

/// Fails if an object was created twice, or created or deleted out of order.
fn check_journal(journal: Vec<Record>, objects: usize) -> Result<(), String> {
    // Split the journal by dependency chain and check each part separately, because the checks take
    // quadratic time in the number of records.
    let calls = calls(&journal);
    let mut by_chain: BTreeMap<Option<usize>, Vec<Record>> = BTreeMap::new();
    for record in journal {
        let call = calls.get(&record.call);
        let index = call.and_then(|call| call.name.strip_prefix('r')?.parse::<usize>().ok());
        let chain = index.map(|index| index % chains(objects));
        by_chain.entry(chain).or_default().push(record);
    }
    let mut violations = by_chain
        .values()
        .flat_map(|chain| [duplicate_creates(chain, &[]), out_of_order(chain, [], &[])].concat());
    violations.next().map_or(Ok(()), Err)
}

fn chains(objects: usize) -> usize {
    objects.div_ceil(LAYERS)
}

fn is_changed(index: usize, objects: usize) -> bool {
    (index % chains(objects)).is_multiple_of(CHANGE_STRIDE)
}

fn content(objects: usize, version: u64, dialect: CloudProtocol) -> Content {
    let name = |at: usize| format!("r{at}");
    let item = |at: usize| Item {
        value: if is_changed(at, objects) { version } else { 0 },
        needs: (at.checked_sub(chains(objects)).into_iter().map(name)).collect(),
        mutable: true,
        dialect,
    };
    (0..objects).map(|at| (name(at), item(at))).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use anneal_test_chaos::chaos::content::Patch;

    #[test]
    fn stack_is_valid_and_update_changes_every_tenth_object() {
        let [before, after] = [0, 1].map(|version| content(100, version, CloudProtocol::Fenced));
        assert_eq!(Patch::default().apply_to(&before), Some(before.clone()));
        let changed = before.iter().filter(|(name, item)| after[*name] != **item);
        assert_eq!(changed.count(), 10);
    }
}
