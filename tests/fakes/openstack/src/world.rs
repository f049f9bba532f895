//! State of the fake cloud, and its scheduled state transitions.

pub(crate) mod alarming;
pub(crate) mod balancer;
pub(crate) mod compute;
pub(crate) mod dns;
pub(crate) mod identity;
pub(crate) mod image;
pub(crate) mod key_manager;
pub(crate) mod network;
pub(crate) mod object_store;
pub(crate) mod seed;
pub(crate) mod volume;

use std::{
    collections::BTreeMap,
    fmt,
    time::{Duration, Instant},
};

use regex::Regex;
use serde_json::{Value, json};

use self::{
    balancer::Balancers, compute::Compute, identity::Identity, image::Images, network::Network,
    object_store::ObjectStore, volume::Volumes,
};
use crate::table::Table;

/// A deferred state transition.
type Transition = Box<dyn FnOnce(&mut World) + Send>;

/// The state of all services.
pub(crate) struct World {
    /// Base URL, such as `http://127.0.0.1:PORT`.
    pub(crate) url: String,
    /// Duration of each step of an asynchronous operation.
    pub(crate) tick: Duration,
    /// Name patterns of servers whose build ends in `ERROR`.
    pub(crate) failing_servers: Vec<Regex>,
    pub(crate) identity: Identity,
    pub(crate) network: Network,
    pub(crate) compute: Compute,
    pub(crate) volumes: Volumes,
    pub(crate) images: Images,
    pub(crate) balancers: Balancers,
    pub(crate) alarms: Table,
    /// Designate's zones and record sets.
    pub(crate) dns: Table,
    /// Barbican's secrets and containers.
    pub(crate) keys: Table,
    pub(crate) objects: ObjectStore,
    scheduled: BTreeMap<(Instant, u64), Transition>,
    sequence: u64,
}

impl World {
    pub(crate) fn new(url: String, tick: Duration) -> Self {
        let mut world = Self {
            url,
            tick,
            failing_servers: Vec::new(),
            identity: Identity::default(),
            network: Network::default(),
            compute: Compute::default(),
            volumes: Volumes::default(),
            images: Images::default(),
            balancers: Balancers::default(),
            alarms: Table::default(),
            dns: Table::default(),
            keys: Table::default(),
            objects: ObjectStore::default(),
            scheduled: BTreeMap::new(),
            sequence: 0,
        };
        seed::populate(&mut world);
        world
    }

    /// Schedules `change` to run after `ticks` ticks. The object that it modifies may be deleted
    /// before then, and the closure must handle that case.
    pub(crate) fn schedule(&mut self, ticks: u32, change: impl FnOnce(&mut Self) + Send + 'static) {
        self.sequence += 1;
        let at = Instant::now() + self.tick * ticks;
        self.scheduled.insert((at, self.sequence), Box::new(change));
    }

    /// Runs all scheduled transitions that are due.
    pub(crate) fn run_due_transitions(&mut self) {
        let now = Instant::now();
        while let Some(first) = self.scheduled.first_entry()
            && first.key().0 <= now
        {
            let change = first.remove();
            change(self);
        }
    }

    /// Returns all user-created objects, keyed by kind.
    pub(crate) fn inventory(&self) -> Value {
        let mut all = json!({});
        self.identity.inventory(&mut all);
        self.network.inventory(&mut all);
        compute::inventory(self, &mut all);
        self.volumes.inventory(&mut all);
        self.images.inventory(&mut all);
        self.balancers.inventory(&mut all);
        all["alarms"] = self.alarms.list();
        all["dns"] = self.dns.list();
        all["keys"] = self.keys.list();
        all["containers"] = self.objects.containers();
        all
    }
}

impl fmt::Debug for World {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("World")
            .field("url", &self.url)
            .finish_non_exhaustive()
    }
}
